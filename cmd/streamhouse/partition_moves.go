package main

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/ranges"
	"github.com/streamhouse/streamhouse/internal/units"
)

// maxTopicsShown limits the topics that a table lists for one move or step.
const maxTopicsShown = 3

// These types are the output of -o json. Their field names are stable.
type (
	moveJSON struct {
		ID          uint64             `json:"id"`
		State       client.MoveState   `json:"state"`
		FromShard   uint32             `json:"from_shard"`
		ToShard     uint32             `json:"to_shard"`
		Partitions  []partitionSetJSON `json:"partitions"`
		Slots       []uint32           `json:"slots"`
		Cause       string             `json:"cause"`
		Started     string             `json:"started"`
		Closed      string             `json:"closed,omitempty"`
		CopiedBytes int64              `json:"copied_bytes"`
		Message     string             `json:"message,omitempty"`
	}
	partitionSetJSON struct {
		Topic      string  `json:"topic"`
		Partitions []int32 `json:"partitions"`
	}
)

func newMovesJSON(moves []client.Move) []moveJSON {
	all := []moveJSON{}
	for i := range moves {
		mv := &moves[i]
		all = append(all, moveJSON{
			ID: mv.ID, State: mv.State, FromShard: mv.FromShard, ToShard: mv.ToShard, Partitions: newPartitionSetsJSON(mv.Partitions),
			Slots: append([]uint32{}, mv.Slots...), Cause: mv.Cause, Started: output.Time(mv.Started), Closed: optionalTime(mv.Closed),
			CopiedBytes: mv.CopiedBytes, Message: mv.Message,
		})
	}
	return all
}

func newPartitionSetsJSON(sets []client.PartitionSet) []partitionSetJSON {
	all := []partitionSetJSON{}
	for _, s := range sets {
		all = append(all, partitionSetJSON(s))
	}
	return all
}

func (a *app) partitionMoves() *cobra.Command {
	var (
		c        connection
		openOnly bool
	)
	cmd := &cobra.Command{
		Use:   "moves",
		Short: "List open and recent moves",
		Long: `List the open moves and the 128 most recently closed ones, newest first.

CAUSE is "operator" for a move that a user requested, "balancer" for one that evens out the
load, and "drain" for one that empties a shard. A move can also include slots, which hold
consumer groups and transactional ids. COPIED is the size of the records that were not in the
object store yet.`,
		Example: `  streamhouse partition moves
  streamhouse partition moves --open -o value           # IDs only`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			moves, err := admin.ListMoves(ctx)
			if err != nil {
				return err
			}
			if openOnly {
				moves = withoutClosedMoves(moves)
			}
			return a.writeMoves(c.format, moves, time.Now())
		}),
	}
	cmd.Flags().BoolVar(&openOnly, "open", false, "list only the open moves")
	return c.withFlags(cmd)
}

func withoutClosedMoves(moves []client.Move) []client.Move {
	return slices.DeleteFunc(moves, func(mv client.Move) bool { return mv.State != client.MoveOpen })
}

func moveID(mv client.Move) string { return strconv.FormatUint(mv.ID, 10) }

func (a *app) writeMoves(format output.Format, moves []client.Move, now time.Time) error {
	return output.Write(a.stdout, format, newMovesJSON(moves), a.moveRows(moves, now), mapStrings(moves, moveID))
}

func (a *app) moveRows(moves []client.Move, now time.Time) *output.Rows {
	rows := a.newTable("MOVE", "STATE", "FROM SHARD", "TO SHARD", "PARTITIONS", "CAUSE", "STARTED", "TOOK", "COPIED", "WHY CANCELED")
	for i := range moves {
		mv := &moves[i]
		state, took, copied := string(mv.State), "", ""
		if mv.State != client.MoveOpen {
			took = max(mv.Closed.Sub(mv.Started), 0).String() // the two times come from different clocks
		}
		switch mv.State {
		case client.MoveFinished:
			state, copied = a.style.Good(state), output.Bytes(mv.CopiedBytes)
		case client.MoveCanceled:
			state = a.style.Warn(state)
		case client.MoveOpen:
		}
		rows.Add(mv.ID, state, mv.FromShard, mv.ToShard, movedText(mv.Partitions, len(mv.Slots)), mv.Cause, units.FormatAge(now.Sub(mv.Started))+" ago", took, copied, mv.Message)
	}
	return rows
}

// movedText lists what moves, for example "orders 0-3, 2 slots".
func movedText(sets []client.PartitionSet, slots int) string {
	parts := mapStrings(sets[:min(len(sets), maxTopicsShown)], func(s client.PartitionSet) string { return s.Topic + " " + ranges.Format(s.Partitions, ",") })
	if len(sets) > maxTopicsShown {
		parts = append(parts, output.Count(len(sets)-maxTopicsShown, "more topic"))
	}
	if slots > 0 {
		parts = append(parts, output.Count(slots, "slot"))
	}
	return strings.Join(parts, ", ")
}
