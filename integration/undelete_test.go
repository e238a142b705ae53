package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func listDeletedTopics(t *testing.T, c *harness.Cluster) (res *streamhousev1.ListDeletedTopicsResponse) {
	t.Helper()
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) (err error) {
		res, err = cl.ListDeletedTopics(ctx, &streamhousev1.ListDeletedTopicsRequest{})
		return err
	})
	return res
}

func undeleteTopic(t *testing.T, c *harness.Cluster, req *streamhousev1.UndeleteTopicRequest) (res *streamhousev1.UndeleteTopicResponse) {
	t.Helper()
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) (err error) {
		res, err = cl.UndeleteTopic(ctx, req)
		return err
	})
	return res
}

// countObjectsWith returns the number of segment objects that contain all of the given texts.
func countObjectsWith(ctx context.Context, c *harness.Cluster, texts ...string) (count int, _ error) {
	objects, err := c.Gateway.Objects(ctx, harness.Bucket, "")
	if err != nil {
		return 0, err
	}
	for name := range objects {
		if !strings.HasSuffix(name, harness.SegmentSuffix) {
			continue
		}
		data, err := c.Gateway.Get(ctx, harness.Bucket, name)
		if err != nil {
			return 0, err
		}
		if !slices.ContainsFunc(texts, func(text string) bool { return !bytes.Contains(data, []byte(text)) }) {
			count++
		}
	}
	return count, nil
}

// waitInBucket waits until an object contains text.
func waitInBucket(t *testing.T, c *harness.Cluster, text string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the bucket has "+text, func(ctx context.Context) error {
		count, err := countObjectsWith(ctx, c, text)
		if err == nil && count == 0 {
			err = fmt.Errorf("no object contains %q", text)
		}
		return err
	})
}

// waitNotInBucket waits until no object contains text.
func waitNotInBucket(t *testing.T, c *harness.Cluster, text string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, text+" leaves the bucket", func(ctx context.Context) error {
		count, err := countObjectsWith(ctx, c, text)
		if err == nil && count > 0 {
			err = fmt.Errorf("%d objects contain %q", count, text)
		}
		return err
	})
}

// shareObject writes to partition 0 of a ledger's topic and of another topic, until one object has records of both. The
// other topic gets records with the value marker. Both partitions must be on one shard.
func shareObject(t *testing.T, c *harness.Cluster, ledger *harness.Ledger, other, marker string) {
	t.Helper()
	attempts := 0
	harness.Eventually(t, syncTimeout, "the topics share an object", func(ctx context.Context) error {
		attempts++
		producer := fmt.Sprint("shared-", attempts)
		c.ProduceN(ledger, harness.ProducerConfig{Name: producer, Partitions: 1}, 1) //nolint:contextcheck // it has its own timeout
		if _, err := produce(ctx, c.Nodes[0], other, 0, marker, 0); err != nil {
			return err
		}
		c.WaitUploaded(other, syncTimeout) //nolint:contextcheck // it has its own timeout
		count, err := countObjectsWith(ctx, c, producer+"/", marker)
		if err == nil && count == 0 {
			err = fmt.Errorf("an upload has separated the records of attempt %d", attempts)
		}
		return err
	})
}

// restoredTopic is a topic with consumer groups and a queue, which a test deletes and restores repeatedly.
type restoredTopic struct {
	*harness.Cluster
	client *client.Client
	ledger *harness.Ledger
	// committed is the offset of the group "saved-0". See commitSaved.
	committed int64
}

const restoredPartitions = 2

// A deleted topic returns with its records, its groups' offsets and its queue, whatever has happened to the cluster in
// the meantime.
func TestUndeleteAfterFaults(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"shards": "2", "upload-interval": "200ms", "object-grace": "1s", "purge-within": "1s", "undelete-window": "1h",
	})})
	r := &restoredTopic{Cluster: c, client: c.Client(client.Config{}), ledger: harness.NewLedger("orders")}
	created := c.CreateTopic("orders", restoredPartitions, nil).GetPartitions()
	require.NotEqual(t, created[0].GetShard(), created[1].GetShard(), "the drained shard must have a partition")
	require.NoError(t, client.NewAdmin(r.client).CreateQueue(callContext(t), "mail", []string{"orders"}, nil))
	c.ProduceN(r.ledger, harness.ProducerConfig{Name: "first", Partitions: restoredPartitions}, 5)
	waitUploaded(t, c, "orders")

	// Each step continues with the topic that the previous one has restored.
	_ = t.Run("a kill of all nodes", r.testKill) && t.Run("the drain of a shard", r.testDrain) &&
		t.Run("a purge of a shared object", r.testPurge) && t.Run("cluster recover", r.testRecovery)
}

// deleteWithPendingRecords commits new offsets, and deletes the topic while the records of a new producer await their
// upload. Uploads fail until heal is called.
func (r *restoredTopic) deleteWithPendingRecords(t *testing.T, producer string) (heal func()) {
	t.Helper()
	r.committed++
	commitSaved(t, r.Cluster, client.NewAdmin(r.client), "orders", r.committed)
	heal = r.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: harness.SegmentSuffix, Hang: true})
	r.ProduceN(r.ledger, harness.ProducerConfig{Name: producer, Partitions: restoredPartitions}, 1)
	deleteTopic(t, r.Cluster, "orders")
	return heal
}

// restore restores the topic, and checks everything that must return with it.
func (r *restoredTopic) restore(t *testing.T, replace bool) {
	t.Helper()
	res := undeleteTopic(t, r.Cluster, &streamhousev1.UndeleteTopicRequest{Name: "orders", Replace: replace})
	require.Equal(t, []string{"mail"}, res.GetQueues())
	r.WaitInSync(syncTimeout)
	r.ledger.Verify(t, r.Nodes...)
	for i := range int64(offsetGroups) {
		committed, err := client.NewAdmin(r.client).CommittedOffsets(callContext(t), fmt.Sprint("saved-", i), "orders")
		require.NoError(t, err)
		require.Equal(t, r.committed+i, committed[0].Offset, "saved-%d", i)
	}
	r.ProduceN(r.ledger, harness.ProducerConfig{Name: fmt.Sprint("restored-", r.ledger.Acked()), Partitions: restoredPartitions}, 1)
	waitQueueCounts(t, r.client, "mail", client.QueueCounts{Ready: r.ledger.Acked()})
}

func (r *restoredTopic) testKill(t *testing.T) {
	heal := r.deleteWithPendingRecords(t, "killed")
	r.KillAll()
	heal()
	r.Start()
	r.WaitInSync(syncTimeout)
	r.restore(t, false)
}

func (r *restoredTopic) testDrain(t *testing.T) {
	heal, admin := r.deleteWithPendingRecords(t, "drained"), client.NewAdmin(r.client)
	require.NoError(t, admin.SetShardCount(callContext(t), 1))
	harness.Eventually(t, syncTimeout, "a partition moves with its pending records", func(ctx context.Context) error {
		moves, err := admin.ListMoves(ctx)
		if err == nil && !slices.ContainsFunc(moves, func(m client.Move) bool {
			return len(m.Slots) == 0 && m.State == client.MoveFinished && m.CopiedBytes > 0
		}) {
			err = fmt.Errorf("the moves are %+v", moves)
		}
		return err
	})
	heal() // A shard retires only after the records that have left it are uploaded.
	setShardCount(t, r.Cluster, 0)
	for _, n := range r.Nodes {
		waitShardDirs(t, n, "0")
	}
	r.restore(t, false)
}

func (r *restoredTopic) testPurge(t *testing.T) {
	const marker = "a record of the neighbor"
	r.CreateTopic("neighbor", 1, nil)
	shareObject(t, r.Cluster, r.ledger, "neighbor", marker)
	r.deleteWithPendingRecords(t, "purged")()
	retryAdmin(t, r.Cluster, func(ctx context.Context, cl *harness.Client) error {
		_, err := cl.DeleteTopicPermanently(ctx, &streamhousev1.DeleteTopicPermanentlyRequest{Name: "neighbor"})
		return err
	})
	waitNotInBucket(t, r.Cluster, marker)
	r.restore(t, false) // The recovery then proves that the bucket alone has these records.
}

// testRecovery recovers from a backup that has the deleted topic, but not yet the topic that has taken its name.
func (r *restoredTopic) testRecovery(t *testing.T) {
	r.deleteWithPendingRecords(t, "recovered")()
	for partition := range restoredPartitions {
		waitInBucket(t, r.Cluster, fmt.Sprintf("recovered/%d/", partition))
	}
	waitMetadataBackup(t, r.Cluster)
	heal := r.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: "/metadata/", Status: http.StatusForbidden})
	r.CreateTopic("orders", 1, nil)
	successor := harness.NewLedger("orders")
	r.ProduceN(successor, harness.ProducerConfig{Name: "successor", Partitions: 1}, 1)
	waitUploaded(t, r.Cluster, "orders")
	wipeAll(r.Cluster)
	heal()

	plan, _, err := runRecover(t, r.Cluster, "--execute")
	require.NoError(t, err)
	require.Zero(t, plan.LostRecords)
	r.Start()
	r.WaitInSync(syncTimeout)
	successor.Verify(t, r.Nodes[0])
	r.restore(t, true)
	undeleteTopic(t, r.Cluster, &streamhousev1.UndeleteTopicRequest{Name: "orders", NewName: "successor"})
	successor.Topic = "successor"
	successor.Verify(t, r.Nodes[0])
}

// A window up to --purge-within does not delay the deadline for deleted records, neither in an object that holds only
// the deleted topic nor in one that must be purged. A busy machine can miss the deadline, so only the nightly run
// checks the time.
func TestUndeleteWindowKeepsTheDeadline(t *testing.T) {
	t.Parallel()
	const (
		marker   = "personal data that must not stay"
		deadline = 45 * time.Second
	)
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{
		"shards": "1", "undelete-window": "20s", "purge-within": "20s", "object-grace": "5s",
	})})
	c.CreateTopic("kept", 1, nil)
	c.CreateTopic("customers", 1, nil)
	kept := harness.NewLedger("kept")
	shareObject(t, c, kept, "customers", marker)
	_, err := produce(callContext(t), c.Nodes[0], "customers", 0, marker, streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)

	deleted := time.Now()
	deleteTopic(t, c, "customers")
	trash := listDeletedTopics(t, c).GetTopics()
	require.Len(t, trash, 1)
	expires := time.UnixMilli(trash[0].GetExpiresMs())
	require.WithinRange(t, expires.Add(-20*time.Second), deleted.Truncate(time.Millisecond), time.Now())
	waitNotInBucket(t, c, marker)
	took := time.Since(deleted)
	t.Logf("the records left the bucket %v after the deletion", took.Round(100*time.Millisecond))
	require.True(t, time.Now().After(expires), "the records must stay for the whole window")
	if harness.Nightly() {
		require.Less(t, took, deadline)
	}
	_, err = c.Nodes[0].UndeleteTopic(callContext(t), &streamhousev1.UndeleteTopicRequest{Name: "customers"})
	require.True(t, harness.IsCode(err, codes.NotFound, "TOPIC_NOT_FOUND"), harness.Describe(err))
	kept.Verify(t, c.Nodes...)
}
