package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/ranges"
)

// moveTimeout is longer than the time after which the cluster cancels a move, so that the command reports the outcome.
const moveTimeout = 2 * time.Minute

// partitionsUsage ends the usage line of the commands that take a topic and any number of its partitions.
const partitionsUsage = " TOPIC [PARTITION...]"

// pinJSON is the output of -o json for pin and unpin. Its field names are stable.
type pinJSON struct {
	Topic string `json:"topic"`
	// Partitions is empty if the command applied to all partitions.
	Partitions []int32 `json:"partitions"`
	Pinned     bool    `json:"pinned"`
}

func (a *app) partitionCommand() *cobra.Command {
	return withAlias("partitions", parentCommand("partition", "Move partitions between shards",
		`Move partitions to another shard, and so to other nodes. A move copies only the records that
are not in the object store yet, so its duration does not depend on a partition's size.`,
		`  streamhouse partition move orders 3 --to-node n4
  streamhouse partition pin orders 3
  streamhouse partition moves`,
		a.partitionMove(), a.partitionMoves(), a.partitionCancel(),
		a.pinCommand(true, cobra.Command{
			Use: "pin" + partitionsUsage, Short: "Keep the balancer from moving partitions",
			Long: `Keep the balancer from moving partitions to another shard. Without PARTITION, the command
pins all partitions that the topic has now. "topic describe" marks the pinned partitions.

A pinned partition still moves with "partition move", and when its shard is drained. The
leader of its shard can also change.`,
			Example: `  streamhouse partition pin orders 3
  streamhouse partition pin payments`,
		}),
		a.pinCommand(false, cobra.Command{
			Use: "unpin" + partitionsUsage, Short: "Let the balancer move partitions again",
			Long:    `Let the balancer move pinned partitions again. Without PARTITION, the command unpins all of them.`,
			Example: `  streamhouse partition unpin orders 3`,
		}),
	))
}

func (a *app) partitionMove() *cobra.Command {
	var (
		c       connection
		shard   int32
		node    string
		noWait  bool
		numbers []int32
	)
	cmd := &cobra.Command{
		Use:   "move" + partitionsUsage,
		Short: "Move partitions to another shard",
		Long: `Move partitions of a topic to another shard, and wait until they have arrived. PARTITION is a
number or a range such as 0-3. Without PARTITION, all partitions move. --to-node selects the
shard with the fewest partitions among those that the node leads.

Producers and consumers pause briefly and then follow the partition. If a move cannot finish,
the cluster cancels it, the partition stays where it was, and the command exits with status 1.

The balancer may move the partitions again later. To prevent that, use "partition pin".`,
		Example: `  streamhouse partition move orders 3 --to-shard 5
  streamhouse partition move orders 0-3 7 --to-node n4
  streamhouse partition move orders --to-shard 5 --no-wait`,
		Args: topicAndPartitions(&numbers),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			to, target := client.ToNode(node), "node "+node
			switch toShard := cmd.Flags().Changed("to-shard"); {
			case toShard == (node != ""):
				return usagef("specify either --to-shard or --to-node")
			case shard < 0:
				return usagef("--to-shard %d: must not be negative", shard)
			case toShard:
				to, target = client.ToShard(uint32(shard)), fmt.Sprintf("shard %d", shard)
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				moves, err := admin.MovePartitions(ctx, args[0], to, numbers...)
				switch {
				case err != nil:
					return err
				case len(moves) == 0:
					return a.printResult(c.format, []moveJSON{}, "the partitions are already on %s; nothing changed", target)
				case !noWait:
					moves, err = awaitMoves(ctx, admin, moves)
				}
				return errors.Join(a.writeMoves(c.format, moves, time.Now()), err)
			})
		}),
	}
	numberFlag(cmd.Flags(), &shard, "to-shard", "", 0, "move the partitions to shard `N`")
	cmd.Flags().StringVar(&node, "to-node", "", "move the partitions to a shard that this `node` leads")
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return as soon as the moves have started")
	c.flags(cmd, output.Table, moveTimeout, "maximum time to wait for the moves")
	return cmd
}

func awaitMoves(ctx context.Context, admin *client.Admin, moves []client.Move) ([]client.Move, error) {
	moves, err := admin.AwaitMoves(ctx, moves)
	if errors.Is(err, context.DeadlineExceeded) {
		err = errors.New("timed out waiting for the moves, which continue in the background; see streamhouse partition moves")
	}
	return moves, err
}

func (a *app) partitionCancel() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "cancel ID",
		Short: "Cancel an open move",
		Long: `Cancel an open move, so that its partitions stay in their shard. "partition moves" shows the
IDs. The command fails if the move has already finished.`,
		Example: `  streamhouse partition cancel 17`,
		Args:    exactArgs("ID"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return usagef("ID %q: must be a number", args[0])
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				if err := admin.CancelMove(ctx, id); err != nil {
					return err
				}
				return a.printResult(c.format, map[string]uint64{"canceled": id}, "canceled move %d", id)
			})
		}),
	})
}

// pinCommand completes base to the command that pins or unpins partitions.
func (a *app) pinCommand(pinned bool, base cobra.Command) *cobra.Command {
	var (
		c       connection
		numbers []int32
	)
	verb := base.Name() + "ned"
	base.Args = topicAndPartitions(&numbers)
	base.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if err := admin.PinPartitions(ctx, args[0], pinned, numbers...); err != nil {
			return err
		}
		which := "all partitions"
		if len(numbers) > 0 {
			which = output.Plural(len(numbers), "partition") + " " + ranges.Format(numbers, ",")
		}
		return a.printResult(c.format, pinJSON{args[0], append([]int32{}, numbers...), pinned}, "%s %s of %s", verb, which, args[0])
	})
	return c.withFlags(&base)
}

// topicAndPartitions requires a topic, and parses the remaining arguments into numbers.
func topicAndPartitions(numbers *[]int32) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) (err error) {
		if len(args) == 0 {
			return exactArgs("TOPIC")(cmd, args)
		}
		*numbers, err = parsePartitions(args[1:])
		return err
	}
}

// parsePartitions parses numbers and ranges such as "0-3,7", the form in which the commands print them. The result is
// sorted and has no duplicates.
func parsePartitions(args []string) ([]int32, error) {
	var selected []bool
	for _, arg := range args {
		for item := range strings.SplitSeq(arg, ",") {
			firstText, lastText, isRange := strings.Cut(item, "-")
			if !isRange {
				lastText = firstText
			}
			first, firstErr := strconv.Atoi(firstText)
			last, lastErr := strconv.Atoi(lastText)
			if firstErr != nil || lastErr != nil || first > last || last >= fsm.MaxPartitions {
				return nil, fmt.Errorf("PARTITION %q: must be a number below %d, or a range such as 0-3", item, fsm.MaxPartitions)
			}
			selected = append(selected, make([]bool, max(last+1-len(selected), 0))...)
			for number := first; number <= last; number++ {
				selected[number] = true
			}
		}
	}
	var numbers []int32
	for number, ok := range selected {
		if ok {
			numbers = append(numbers, int32(number))
		}
	}
	return numbers, nil
}
