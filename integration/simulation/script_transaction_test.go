package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// runTransactionScript runs a script on the cluster of a transaction run. A worker then processes the remaining inputs,
// and all partitions are read back.
func runTransactionScript(t *testing.T, uploadInterval time.Duration, script func(ctx context.Context, x *transactionRun) error) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		x := newTransactionRun(TransactionPlan{Plan: Plan{Seed: 1, PurgeWithin: time.Hour}, UploadInterval: uploadInterval}, trace)
		x.writers = new(clientGroup)
		return x.execute(dir, func(ctx context.Context) error {
			if err := script(ctx, x); err != nil {
				return fmt.Errorf("the script was aborted: %w", err)
			}
			var workers clientGroup
			workers.run("worker", func() error { return x.kafkaWorker(kafka.V2)(ctx, "worker", x.rand(1)) })
			err := x.catchUp(ctx)
			x.stop.Store(true)
			if err := errors.Join(err, workers.await()); err != nil {
				return err
			}
			return x.verifyTransactions(ctx)
		})
	})
}

// open begins a transaction and writes one record to a partition.
func (k *kafkaInstance) open(ctx context.Context, p history.Partition) (*kafkaTransaction, error) {
	t := k.begin()
	return t, t.send(ctx, []history.Write{{Partition: p, Key: "k", Value: t.name}})
}

var errNotCommitted = errors.New("a commit failed without a fault")

// A commit in the first protocol version is delayed, and arrives during the next transaction, which its client then
// aborts (KAFKA-17754).
func TestDelayedEndTxnDoesNotCommitNextTransaction(t *testing.T) {
	runTransactionScript(t, time.Second, func(ctx context.Context, x *transactionRun) error {
		k := x.newKafkaInstance(ctx, "v1", kafka.V1, x.rand(2))
		defer k.Close(ctx)
		first, err := k.open(ctx, orders[0])
		if err != nil {
			return err
		}
		deliver := k.DelayNext()
		if !first.commit(ctx) {
			return errNotCommitted
		}
		second, err := k.open(ctx, orders[0])
		if err != nil {
			return err
		}
		deliver(ctx)
		second.abort(ctx, errAborted)
		return nil
	})
}

// All nodes are lost as soon as the offsets of a transaction are backed up. Its outputs must be in the bucket by then,
// although their upload interval ends later than that of the offsets.
func TestRecoveryDoesNotSkipInput(t *testing.T) {
	const uploadInterval = 3 * time.Second
	runTransactionScript(t, uploadInterval, func(ctx context.Context, x *transactionRun) error {
		k := x.newKafkaInstance(ctx, "v2", kafka.V2, x.rand(2))
		defer k.Close(ctx)
		input, err := k.open(ctx, orders[0])
		if err != nil || !input.commit(ctx) {
			return errors.Join(err, errNotCommitted)
		}
		if err := pause.For(ctx, uploadInterval+objectGrace); err != nil { // the input and the topics are now in the bucket
			return err
		}
		output, in := k.begin(), history.Record{Value: input.name}
		outsider := kafka.NewMember(k.Client, x.group(), ordersTopic, int32(len(orders)))
		err = errors.Join(output.send(ctx, []history.Write{invoice(output.name, in)}), k.SendOffsets(ctx, outsider, map[int32]int64{0: 1}))
		if err != nil || !output.commit(ctx) {
			return errors.Join(err, errNotCommitted)
		}
		if err := x.awaitGroupBackup(ctx); err != nil {
			return err
		}
		if err := newNemesis(x.sim).crashAll(disk.LoseNone); err != nil {
			return err
		}
		return x.recoverFromBucket(ctx, uploadedEnds(x.c.Metadata()))
	})
}

// awaitGroupBackup waits until the bucket has a backup of committed offsets.
func (x *transactionRun) awaitGroupBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for {
		names, err := x.c.Bucket.Names(ctx, "")
		if err != nil || slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, "groups/") }) {
			return err
		}
		if err := pause.For(ctx, 2*time.Millisecond); err != nil {
			return fmt.Errorf("wait for a backup of the offsets: %w", err)
		}
	}
}
