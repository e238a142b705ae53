package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// receiveBytes limits the records that are printed, which all come from one response.
const receiveBytes = 16 << 20

// settledText has the word for each action once the cluster has confirmed it.
var settledText = map[client.SettleAction]string{client.SettleAccept: "accepted", client.SettleRelease: "released", client.SettleReject: "rejected"}

type receiveFlags struct {
	connection

	limit, concurrency int
	wait               time.Duration
	// action is empty if the records stay locked.
	action client.SettleAction
}

func (a *app) queueReceive() *cobra.Command {
	var f receiveFlags
	cmd := &cobra.Command{
		Use:   "receive QUEUE [flags] [-- COMMAND [ARG...]]",
		Short: "Print records of a queue, or run a command for each",
		Long: `Without COMMAND, lock and print the records that one request returns. --accept, --release or
--reject settles them once they are printed. Otherwise they return when their locks expire.
Each time counts toward a record's delivery limit, so use "consume" if you only want to look.

With COMMAND, work on the queue until interrupted. COMMAND runs once for each delivery, with
the value on stdin. The exit code 0 accepts the record, and any other releases it. Its lock
is renewed meanwhile. Each attempt prints one line to stdout, and the output of COMMAND goes
to stderr.

If the lock is lost, or this process is killed or stays suspended, COMMAND and its descendants
get SIGTERM. SIGKILL follows after a fifteenth of the lock's duration, at most 2 seconds. The
same happens to the processes that a failed COMMAND leaves behind.

The environment of COMMAND has QUEUE_TOPIC, QUEUE_PARTITION, QUEUE_OFFSET and
QUEUE_DELIVERY_COUNT. QUEUE_KEY has the key, unless that exceeds 4 KiB or has a zero byte.
After an interrupt, running commands have 20 seconds to finish.`,
		Example: `  streamhouse queue receive mailer --max 10 --accept -o json
  streamhouse queue receive mailer --concurrency 8 -- ./send-mail
  streamhouse queue receive mailer --max 3 -- false     # three failed attempts`,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); dash == len(args) {
				return errors.New("missing COMMAND after --")
			} else if dash >= 0 {
				args = args[:dash]
			}
			return exactArgs("QUEUE")(cmd, args)
		},
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			queue, command := args[0], args[1:]
			if err := f.parse(cmd, len(command) > 0); err != nil {
				return err
			}
			return f.withClient(ctx, a, f.requestTimeout(), func(cl *client.Client) error {
				if len(command) > 0 {
					return a.runJobs(ctx, cl, &f, queue, command)
				}
				return a.printDeliveries(ctx, cl, &f, queue)
			})
		}),
	}
	f.flags(cmd, output.Table, maxRequestTimeout, "maximum time to wait for each request")
	fl := cmd.Flags()
	numberFlag(fl, &f.limit, "max", "n", 0, "receive at most this many records (default: 1, or no limit with COMMAND)")
	numberFlag(fl, &f.concurrency, "concurrency", "", 1, "number of commands that run at the same time")
	durationFlag(fl, &f.wait, "wait", 5*time.Second, "how long to wait for a record if there is no COMMAND")
	fl.Bool(string(client.SettleAccept), false, "accept the records, so that they are not delivered again")
	fl.Bool(string(client.SettleRelease), false, "release the records for another delivery")
	fl.Bool(string(client.SettleReject), false, "reject the records, so that they become dead letters or are dropped")
	cmd.MarkFlagsMutuallyExclusive("accept", "release", "reject")
	return cmd
}

func (f *receiveFlags) parse(cmd *cobra.Command, hasCommand bool) error {
	for action := range settledText {
		if on, _ := cmd.Flags().GetBool(string(action)); on {
			f.action = action
		}
	}
	switch changed := cmd.Flags().Changed; {
	case changed("max") && f.limit < 1:
		return usagef("--max %d: must be 1 or more", f.limit)
	case f.concurrency < 1:
		return usagef("--concurrency %d: must be 1 or more", f.concurrency)
	case f.wait < 0:
		return usagef("--wait %s: must not be negative", f.wait)
	case hasCommand && f.action != "":
		return usagef("--%s cannot be combined with COMMAND, whose exit code settles each record", f.action)
	case hasCommand && changed("wait"):
		return usagef("--wait cannot be combined with COMMAND")
	case !hasCommand && changed("concurrency"):
		return usagef("--concurrency requires COMMAND")
	}
	return nil
}

// workerName lets an operator find the process that holds a record.
func workerName() string {
	host, _ := os.Hostname() // The process ID alone is still useful.
	return fmt.Sprintf("%s-%d@%.64s", clientID, os.Getpid(), host)
}

func (a *app) printDeliveries(ctx context.Context, cl *client.Client, f *receiveFlags, queue string) error {
	opts := client.ReceiveOptions{MaxRecords: f.limit, MaxBytes: receiveBytes, MaxWait: f.wait, Worker: workerName()}
	for deadline := time.Now().Add(f.wait); opts.MaxWait >= 0; opts.MaxWait = time.Until(deadline) {
		deliveries, err := cl.Receive(ctx, queue, opts)
		if err != nil {
			return err
		}
		if len(deliveries) == 0 {
			continue
		}
		err = lines.WriteDeliveries(a.stdout, f.format, a.style, deliveries)
		if output.IsStdoutClosed(err) && f.action != "" {
			return fmt.Errorf("stdout was closed early, so %s could not be settled", output.Count(len(deliveries), "record"))
		}
		if err != nil {
			return err
		}
		if f.action == "" {
			a.logf("locked %s for %s; add --accept, --release or --reject to settle what you receive",
				output.Count(len(deliveries), "record"), units.FormatDuration(deliveries[0].LockDuration))
			return nil
		}
		return a.settleAll(context.WithoutCancel(ctx), cl, queue, deliveries, f.action)
	}
	a.logf("no record of queue %s is ready", groupNameText(queue))
	return nil
}

func (a *app) settleAll(ctx context.Context, cl *client.Client, queue string, deliveries []client.Delivery, action client.SettleAction) error {
	settlements := make([]client.Settlement, len(deliveries))
	for i, d := range deliveries {
		settlements[i] = client.Settlement{Receipt: d.Receipt, Action: action}
	}
	results, err := cl.Settle(ctx, queue, settlements...)
	settled := 0
	for _, r := range results {
		if r.Err == nil || r.MaybeApplied && errors.Is(r.Err, client.ErrAlreadySettled) {
			settled++
		} else {
			err = r.Err
		}
	}
	if err != nil {
		return fmt.Errorf("failed to %s %d of %s: %w", action, len(deliveries)-settled, output.Count(len(deliveries), "record"), err)
	}
	a.logf("%s %s", settledText[action], output.Count(settled, "record"))
	return nil
}
