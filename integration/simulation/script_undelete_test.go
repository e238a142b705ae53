package simulation

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The scripts in this file use the clients and the checks of an undelete run, without its faults and its operators.

// runUndeleteScript runs a script that gets a topic with records.
func runUndeleteScript(t *testing.T, script func(context.Context, *undeleteRun, trash.Topic) error) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		plan := UndeletePlan{Window: 8 * time.Second}
		plan.Seed, plan.Shards, plan.PurgeWithin, plan.UploadInterval = 1, 2, time.Second, time.Second
		x := newUndeleteRun(plan, trace)
		x.stopOperators.Store(true)
		x.mover.paused.Store(true)
		return x.execute(dir, func(ctx context.Context) error {
			return x.withFaults(ctx, x.startClients, func() error {
				if err := pause.For(ctx, 2*time.Second); err != nil {
					return err
				}
				topics := topicsOf(x.c.Metadata())
				i := slices.IndexFunc(topics, func(t trash.Topic) bool { return t.Name == trash.Names[0] })
				return errors.Join(script(ctx, x, topics[i]), x.finish(ctx))
			})
		})
	})
}

// A leader rejects the write that a node with stale metadata forwards to a trashed partition.
func TestTrashAdmitsNoWrite(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		errs, r := []error{x.workload.Delete(ctx, topic.Name), pause.For(ctx, pollInterval)}, x.rand(1)
		for range 5 {
			errs = append(errs, x.probeTrash(ctx, r))
		}
		return errors.Join(errs...)
	})
}

// A stream that is open at a deletion ends once its node checks the topic again, and not only at the expiry.
func TestDeletionEndsOpenStreams(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		ctx, cancel := context.WithTimeout(ctx, x.plan.Window-time.Second)
		defer cancel()
		var readers clientGroup
		for _, nc := range x.clients {
			readers.wg.Go(func() {
				stream, err := nc.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: topic.Name, Follow: true})
				for err == nil {
					_, err = stream.Recv()
				}
				if errorReason(err) != "TOPIC_NOT_FOUND" {
					x.workload.Report(history.TrashRead, topic.ID, 0, "the deletion has not ended a stream on %s: %v", nc.node, err)
				}
			})
		}
		return errors.Join(pause.For(ctx, pollInterval), x.workload.Delete(ctx, topic.Name), readers.await())
	})
}

// A restore returns the records that awaited their upload at the deletion, even if the shards have swept since.
func TestRestoreReturnsRecordsThatWereNotUploaded(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		w := x.workload
		x.c.Bucket.Set(bucket.Behavior{Latency: cluster.HealthyBucket.Latency, Reject: 1})
		defer x.c.Bucket.Set(cluster.HealthyBucket)
		return errors.Join(w.Write(ctx, topic.Name, 0), w.Delete(ctx, topic.Name), pause.For(ctx, 2*time.Second),
			w.Restore(ctx, topic, topic.Name, false))
	})
}

// A producer whose transaction was open during a rename starts at sequence 0 under the new name, without a new epoch.
func TestRenamedTopicStoresTheNextTransaction(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		app := &undeleteTransactor{x: x, protocol: kafka.V1, r: x.rand(1), to: history.Partition{Topic: topic.Name}}
		defer app.close(ctx)
		open, next := new(trash.Transaction), new(trash.Transaction)
		return errors.Join(app.init(ctx), app.send(ctx, open), app.restoreAs(ctx, topic.Name+"-old"), app.commit(ctx, open),
			app.send(ctx, next), app.commit(ctx, next))
	})
}

// A restored topic reports higher leader epochs than the successor that it replaces, although only that one has moved.
func TestRestoreRaisesLeaderEpochs(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		w := x.workload
		errs := []error{w.Delete(ctx, topic.Name), w.CreateTopic(ctx, topic.Name)}
		for range 2 {
			view := x.c.Metadata()
			successor, _ := view.Topic(topic.Name)
			p, _ := view.Partition(successor.PartitionIDs[0])
			x.mover.start(ctx, fsm.Move{From: p.Shard, To: 1 - p.Shard, Partitions: []uint64{p.ID}})
			errs = append(errs, pause.For(ctx, pollInterval))
		}
		c := kafka.NewClient(x.kafkaConfig("script", x.rand(1)))
		defer c.Close(ctx)
		_, err := x.mover.fetchEpochs(ctx, c, 0, false)
		return errors.Join(append(errs, err, w.Restore(ctx, topic, topic.Name, true))...)
	})
}

// An expiry that was planned before a restore does not apply to the topic's next deletion.
func TestLateExpirySparesARestoredTopic(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		w := x.workload
		err := errors.Join(w.Delete(ctx, topic.Name), pause.For(ctx, x.plan.Window-pollInterval))
		planned := x.c.Metadata()
		defer x.expireAfter(ctx, planned, topic.ID, pollInterval)
		return errors.Join(err, w.Restore(ctx, topic, topic.Name, false), w.Delete(ctx, topic.Name))
	})
}

// The segments of a trashed topic stay live while their objects are purged of a topic that was deleted permanently.
func TestPurgeKeepsTrashedSegments(t *testing.T) {
	runUndeleteScript(t, func(ctx context.Context, x *undeleteRun, topic trash.Topic) error {
		w := x.workload
		errs := []error{w.Delete(ctx, topic.Name)}
		for _, other := range topicsOf(x.c.Metadata()) {
			if other.Name == trash.Names[1] {
				errs = append(errs, w.DeletePermanently(ctx, other))
			}
		}
		return errors.Join(append(errs, pause.For(ctx, x.plan.Window-pollInterval))...)
	})
}
