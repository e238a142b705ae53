package consume

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// newSession returns a session whose consumer has the given partitions of the topic t, and commits to the group g.
func newSession(t *testing.T, cluster *clienttest.Cluster, parts []int32) *session {
	t.Helper()
	cl, err := client.New(client.Config{Addrs: []string{cluster.Start(t).Addr()}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, cl.Close()) })
	r := &session{
		job: &Job{Topic: "t", Group: "g"}, logf: t.Logf, client: cl, admin: client.NewAdmin(cl),
		sink:    lines.NewSink(output.Pipe{W: io.Discard}, output.Value, 0, true, nil),
		pending: make(map[client.TopicPartition]client.Record), committed: make(map[client.TopicPartition]int64),
		idleTimeout: time.Hour, lastRecords: time.Now(),
	}
	r.consumer, err = client.NewConsumer(cl, client.ConsumerConfig{Group: "g", Partitions: r.job.topicPartitions(parts), ManualCommit: true})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, r.consumer.Close(context.WithoutCancel(t.Context()))) })
	return r
}

// Listing, sorting or formatting the partitions allocates, so the allocations show such work without a clock.
func TestPollsDoNotListThePartitions(t *testing.T) {
	parts := make([]int32, 1000)
	for i := range parts {
		parts[i] = int32(i)
	}
	m := &member{session: newSession(t, clienttest.New(), parts), rebalanced: true}
	m.ends = sameOffset(parts, 1)
	for _, tp := range m.job.topicPartitions(parts[:999]) {
		require.NoError(t, m.consumer.Seek(tp, 1))
	}
	var done bool
	var checkErr, finishErr error
	require.Zero(t, testing.AllocsPerRun(100, func() {
		m.noteSkipping()
		checkErr = m.check(t.Context())
		done, finishErr = m.finished(t.Context())
	}))
	require.NoError(t, checkErr)
	require.NoError(t, finishErr)
	require.False(t, done)
	require.Len(t, m.unfinished, 1)
}

func TestCommitSkipsThePartitionsThatMoved(t *testing.T) {
	cluster := clienttest.New()
	owned := []int32{1, 4, 5, 8}
	r := newSession(t, cluster, owned)
	_, err := r.admin.CreateTopic(t.Context(), "t", 10, nil)
	require.NoError(t, err)
	p, err := client.NewProducer(r.client, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	for number := range int32(10) {
		rec := client.Record{Topic: "t", Partition: number}
		require.NoError(t, p.ProduceSync(t.Context(), &rec))
		r.pending[client.TopicPartition{Topic: "t", Partition: number}] = rec
	}
	require.NoError(t, p.Close(t.Context()))
	for n := 0; n < len(owned); {
		records, err := r.consumer.Poll(t.Context())
		require.NoError(t, err)
		for _, rec := range records {
			r.pending[client.TopicPartition{Topic: "t", Partition: rec.Partition}] = rec
			n++
		}
	}
	var notices []string
	r.logf = func(format string, args ...any) { notices = append(notices, fmt.Sprintf(format, args...)) }
	require.NoError(t, r.commit(t.Context()))
	require.Len(t, notices, 6)
	require.Len(t, r.committed, len(owned))
	for _, number := range owned {
		require.EqualValues(t, 1, cluster.Offset("g", "t", int(number)))
	}
}
