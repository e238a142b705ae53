package combined_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
)

const (
	// objectGrace is also the undelete window.
	objectGrace = 30 * time.Second
	// kafkaProducer keeps running while its topics are deleted, recreated and replaced.
	kafkaProducer = "franz"
)

// undeletes runs the topics of package trash.
type undeletes struct {
	*trash.Workload
	cluster                               *cluster
	rand                                  *rand.Rand
	stopOperator, stopClients, stopWorker func()
}

// startUndeletes starts an operator, two writers, a consumer and a worker.
func startUndeletes(c *cluster, s settings) *undeletes {
	u := &undeletes{cluster: c, rand: rand.New(rand.NewPCG(s.seed, 2))}
	u.Workload = trash.New(trash.Config{
		Conn: c.anyConn, Window: objectGrace, Lease: time.Second, Lag: 10 * time.Second, Logf: func(string, ...any) {},
	})
	require.NoError(c.t, c.poll(u.Create))
	operator, clients := rand.New(rand.NewPCG(s.seed, 3)), rand.New(rand.NewPCG(s.seed, 4))
	u.stopOperator = c.loop(func(ctx context.Context) error {
		if operator.IntN(4) > 0 {
			return nil
		}
		return u.Operate(ctx, operator)
	})
	stopConsumer, stopProducer := c.loop(func(ctx context.Context) error {
		name := trash.Names[clients.IntN(len(trash.Names))]
		return errors.Join(u.Write(ctx, name, clients.Int32N(trash.Partitions)), u.Consume(ctx, name))
	}), u.startProducer()
	u.stopClients = func() {
		stopConsumer()
		stopProducer()
	}
	u.startWorker()
	return u
}

func (u *undeletes) startWorker() {
	u.stopWorker = u.cluster.loop(func(ctx context.Context) error { return u.Work(ctx, u.rand) })
}

// startProducer writes to all names with one idempotent producer. It uses request versions without topic ids, because
// franz-go otherwise refuses to write to another topic of the same name.
func (u *undeletes) startProducer() (stop func()) {
	c := u.cluster
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.kafkaAddrs[c.Nodes[0]]), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(interval), kgo.MaxVersions(kversion.V2_7_0()))
	require.NoError(c.t, err)
	c.t.Cleanup(cl.Close)
	number := int32(0)
	stopWrites := c.loop(func(ctx context.Context) error {
		number++
		for _, name := range trash.Names {
			w := u.Begin(kafkaProducer, name, number%trash.Partitions)
			record := &kgo.Record{Topic: name, Partition: w.Partition, Value: []byte(w.Value)}
			cl.Produce(context.WithoutCancel(ctx), record, func(r *kgo.Record, err error) { u.End(w, r.Offset, err) })
		}
		return nil
	})
	return func() {
		stopWrites()
		require.NoError(c.t, c.poll(cl.Flush))
	}
}

// finish restores all topics, and checks that they have their records. One topic must have expired by then.
func (u *undeletes) finish() {
	c := u.cluster
	u.stopOperator()
	require.NoError(c.t, u.RestoreAll(c.poll, kafkaProducer))
	u.stopClients()
	names, err := u.Finish(c.poll)
	require.NoError(c.t, err)
	u.stopWorker()
	for _, name := range names {
		c.awaitUploads(name)
	}
}

// deleteBeforeRecovery leaves a topic in the trash. The caller must wait for a metadata backup.
func (u *undeletes) deleteBeforeRecovery() {
	require.NoError(u.cluster.t, u.cluster.poll(func(ctx context.Context) error {
		if err := u.Delete(ctx, trash.Names[0]); harness.Reason(err) != "TOPIC_NOT_FOUND" { // otherwise an earlier attempt succeeded
			return err
		}
		return nil
	}))
}

// requireRestored restores the trash of the recovered cluster, and checks the whole workload.
func (u *undeletes) requireRestored() {
	c := u.cluster
	u.Recover(nil, nil)
	u.startWorker()
	defer u.stopWorker()
	require.NoError(c.t, u.RestoreAll(c.poll))
	_, err := u.Finish(c.poll)
	counts := u.Counts()
	c.t.Logf("trash:%s", formatCounts(counts))
	require.NoError(c.t, errors.Join(err, u.Check()))
	require.Positive(c.t, counts[trash.Restores], "restores")
	require.Positive(c.t, counts[trash.Expiries], "expiries")
}
