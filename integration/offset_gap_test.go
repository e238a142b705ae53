package integration_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A recovery loses records that consumers have read. They must get every new record, and no count includes the offset
// gap.
func TestConsumersSkipNoRecordAfterARecovery(t *testing.T) {
	t.Parallel()
	const topic, kept, lost, next = "ledger", 4, 3, 4 + fsm.OffsetGap
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{"upload-interval": "10m", "shards": "1"})})
	addrs, n := c.ListenKafka(), c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	id := c.CreateTopic(topic, 1, nil).GetUuid()
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.CreateQueue(callContext(t), "jobs", []string{topic}, map[string]string{groupconfig.AutoOffsetReset: "earliest"}))
	waitMetadataBackup(t, c)
	write := func(prefix string, count int, acks streamhousev1.Acks) (values []string) {
		for i := range count {
			values = append(values, fmt.Sprint(prefix, i))
			_, err := produce(callContext(t), n, topic, 0, values[i], acks)
			require.NoError(t, err)
		}
		return values
	}
	readerAt := func(offset int64, opts ...kgo.Opt) *kgo.Client {
		return newKafkaClient(t, addrs, append(opts, kgo.ConsumeResetOffset(kgo.NoResetOffset()),
			kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NoResetOffset().At(offset)}}))...)
	}
	poll := func(reader *kgo.Client, count int) (values []string) {
		for len(values) < count {
			fetches := reader.PollFetches(callContext(t))
			require.NoError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { values = append(values, string(r.Value)) })
		}
		return values
	}
	recoverCluster := func() recoverOutput {
		plan, _, err := runRecover(t, c, "--execute")
		require.NoError(t, err)
		require.Zero(t, plan.LostRecords)
		c.Start()
		c.WaitInSync(syncTimeout)
		return plan
	}
	write("kept", kept, streamhousev1.Acks_ACKS_DURABLE)
	write("lost", lost, streamhousev1.Acks_ACKS_QUORUM)
	running := readerAt(0)
	poll(running, kept+lost)
	running.PauseFetchTopics(topic) // It reconnects later than the producer.
	wipeAll(c)
	require.EqualValues(t, kept, recoverCluster().Records)

	idle, err := consume(callContext(t), n, topic, 0, kept+lost, 0)
	require.NoError(t, err, "an offset in the gap is valid before a record follows it")
	require.Empty(t, idle.GetRecords())
	require.EqualValues(t, kept, idle.GetHighWatermark())
	_, err = n.ProduceConditional(callContext(t), &streamhousev1.ProduceConditionalRequest{
		Topic: topic, Records: []*streamhousev1.Record{{}}, ExpectedOffset: kept + lost,
	})
	require.Equal(t, "OFFSET_CONFLICT", harness.Reason(err))

	want := write("new", 2*lost, streamhousev1.Acks_ACKS_DURABLE)
	running.ResumeFetchTopics(topic)
	require.Equal(t, want, poll(running, len(want)))
	requireResumes := func() {
		require.Equal(t, want, poll(readerAt(kept+lost), len(want)))
		require.Equal(t, want, poll(readerAt(kept+lost, kgo.FetchIsolationLevel(kgo.ReadCommitted())), len(want)))
		stored, err := consume(callContext(t), n, topic, 0, kept+lost, time.Second)
		require.NoError(t, err)
		require.EqualValues(t, next, stored.GetRecords()[0].GetOffset())
	}
	requireResumes()

	require.NoError(t, admin.CommitOffsets(callContext(t), "billing", topic, map[int32]client.Committed{0: {Offset: 1}}))
	g, err := admin.DescribeGroup(callContext(t), "billing")
	require.NoError(t, err)
	require.EqualValues(t, kept-1+len(want), g.Lag())
	last, err := admin.ListOffsets(callContext(t), topic, client.Last(int64(len(want)+1)))
	require.NoError(t, err)
	require.EqualValues(t, kept-1, last[0])
	_, err = admin.AlterTopic(callContext(t), topic, client.TopicChange{Set: map[string]string{fsm.ConfigRetentionMs: "3600000"}})
	require.ErrorContains(t, err, fmt.Sprintf("(%d in all)", kept+len(want)))
	awaitJobs := func(ready int, deleted int64) {
		harness.Eventually(t, syncTimeout, "the queue counts only its jobs", func(ctx context.Context) error {
			q, err := admin.DescribeQueue(ctx, "jobs")
			if err == nil && (q.Counts.Ready != int64(ready) || q.Dropped.Deleted != deleted) {
				err = fmt.Errorf("got %+v and %+v", q.Counts, q.Dropped)
			}
			return err
		})
	}
	awaitJobs(kept+len(want), 0)

	t.Log("the cluster is lost again, together with its backups")
	_, err = admin.TrimTopic(callContext(t), topic, [16]byte(id), map[int32]int64{0: next})
	require.NoError(t, err)
	awaitJobs(len(want), kept)
	requireResumes() // The offset is below the log start offset, but the reader has missed no record.
	wipeAll(c)
	deleteObjects(t, c, "/metadata/")
	require.LessOrEqual(t, recoverCluster().Records, int64(kept+len(want)))
	offset, err := produce(callContext(t), n, topic, 0, "newest", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err)
	require.EqualValues(t, next+len(want)+fsm.OffsetGap, offset)
}

// A volume snapshot that includes the bucket cannot tell that it is old. The manual's procedure gives it an offset gap.
func TestConsumersSkipNoRecordAfterAReturnToACopyOfTheWholeCluster(t *testing.T) {
	t.Parallel()
	const topic = "ledger"
	objects, copies := t.TempDir(), t.TempDir()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, ObjectDir: objects, Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	n := c.Nodes[0]
	c.CreateTopic(topic, 1, nil)
	write := func(value string) int64 {
		offset, err := produce(callContext(t), n, topic, 0, value, streamhousev1.Acks_ACKS_QUORUM)
		require.NoError(t, err)
		return offset
	}
	start := func() {
		c.Start()
		c.WaitInSync(syncTimeout)
	}
	copyDir := func(from, to string) {
		out, err := exec.CommandContext(t.Context(), "cp", "-a", from+"/.", to).CombinedOutput() // The S3 server needs the extended attributes.
		require.NoError(t, err, "%s", out)
	}
	volumes := map[string]string{n.Dir: filepath.Join(copies, "node"), filepath.Join(objects, harness.Bucket): filepath.Join(copies, "bucket")}
	write("copied")
	n.Stop()
	for dir, saved := range volumes {
		copyDir(dir, saved)
	}
	start()
	position := write("read, and then lost") + 1
	n.Kill()
	for dir, saved := range volumes {
		require.NoError(t, os.RemoveAll(dir))
		copyDir(saved, dir)
	}

	start()
	c.WaitUploaded(topic, syncTimeout)
	n.Stop()
	plan, _, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	require.EqualValues(t, 1, plan.Records)
	n.Wipe()
	start()
	write("new")
	res, err := consume(callContext(t), n, topic, 0, position, time.Second)
	require.NoError(t, err)
	require.Len(t, res.GetRecords(), 1)
	require.Equal(t, "new", string(res.GetRecords()[0].GetValue()))
}
