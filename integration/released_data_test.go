package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

var addRelease = flag.String("add-release", "", "write testdata/released/COMMIT.zip with the binary of the release with this commit")

// archivedRaftAddr is the node's Raft address in the checked-in archives. `cluster recover` fails if anything listens
// there, so the port is below the range that the harness assigns to other tests.
const archivedRaftAddr = "127.0.0.1:11999"

// archivedSourceAddr is the address of the mirrors' source in the checked-in archives. A mirror's address cannot change.
const archivedSourceAddr = "127.0.0.1:11998"

// The current version reads the records and committed offsets from a data directory and a bucket that an earlier
// release wrote.
func TestReleasedDataIsReadable(t *testing.T) {
	t.Parallel()
	for _, r := range releases {
		t.Run(r.commit, func(t *testing.T) {
			t.Parallel()
			c := r.start(t, harness.Options{Plaintext: true, Nodes: 1, Flags: fastUploadFlags(nil)})
			n := c.Nodes[0]
			c.CreateTopic("orders", 2, map[string]string{"retention.ms": "-1"})
			lines := []byte("one\ntwo\nthree\nfour\n")
			run := func(program string, args ...string) string {
				t.Helper()
				return string(run(t, lines, program, append(args, "--addr", n.GRPCAddr)...))
			}
			run(n.Binary, "produce", "orders", "--partition", "1", "--acks", "durable")
			require.Equal(t, "one\ntwo\n", run(n.Binary, "consume", "orders", "--group", "billing", "--max", "2"))
			ledger := harness.NewLedger("load")
			c.CreateTopic("load", 2, map[string]string{"retention.ms": "-1"})
			c.ProduceN(ledger, harness.ProducerConfig{Name: "p", Partitions: 2}, 100)
			n.Kill()

			n.Binary = ""
			n.Start()
			c.WaitInSync(syncTimeout)
			ledger.Verify(t, n)
			require.Equal(t, "three\n", run(harness.Binary(t), "consume", "orders", "--group", "billing", "--max", "1"))
			_, text, err := runRecover(t, c, "--execute")
			require.Error(t, err)
			require.Contains(t, text, "a node of the cluster is still running")
			n.Kill()

			n.Wipe()
			_, _, err = runRecover(t, c, "--execute")
			require.NoError(t, err)
			n.Start()
			c.WaitInSync(syncTimeout)
			require.Equal(t, string(lines), run(harness.Binary(t), "consume", "orders"))
			require.Equal(t, string(lines), run(r.binary(t), "consume", "orders"), "the release's client must work with this version")
		})
	}
}

// The current version opens the data directory and the bucket of each release that served Kafka clients. It can also
// recover from the bucket alone.
//
// The checked-in archives are not affected by changes in the toolchain or in dependencies. However, they cannot be used
// to test duplicate detection, because a shard expires a producer's state after a day. The test therefore also runs the
// release's binary to write a fresh copy of the data.
func TestReleasedKafkaDataIsReadable(t *testing.T) {
	t.Parallel()
	for _, r := range releasesWith(release.servesKafka) {
		path := filepath.Join("testdata", "released", r.commit+".zip")
		if r.commit == *addRelease {
			require.NoFileExists(t, path, "the data of a release must never change")
			require.NoError(t, os.WriteFile(path, writeReleasedData(t, r, archivedRaftAddr, archivedSourceAddr), 0o600))
		}
		checkedIn, err := os.ReadFile(path)
		require.NoError(t, err)
		t.Run(r.commit+"/committed", func(t *testing.T) {
			t.Parallel()
			openReleasedData(t, r, checkedIn, false)
		})
		t.Run(r.commit+"/fresh", func(t *testing.T) {
			t.Parallel()
			openReleasedData(t, r, writeReleasedData(t, r, harness.FreeAddr(t), harness.FreeAddr(t)), true)
		})
		t.Run(r.commit+"/recovered", func(t *testing.T) {
			t.Parallel()
			recoverReleasedData(t, r, checkedIn)
		})
	}
}

// openReleasedData starts this version on a release's data directory and bucket, and checks that the release's clients
// can resume.
func openReleasedData(t *testing.T, r release, archive []byte, fresh bool) {
	t.Helper()
	c := newDataCluster(t, r)
	want := c.unpack(t, archive, true)
	c.start(t)
	waitFeatureLevel(t, c.Cluster)
	// Release 2072b31 did not show the topics of classic members.
	c.requireOutput(t, want.Output, "uploaded_end_offset", "segments", "segment_bytes", "topics")
	c.requireOutput(t, want.LocalOutput, "size_bytes", "bucket_bytes") // These change with the first upload.
	require.Equal(t, r.hasCordons(), c.Status().GetNodes()[0].GetCordoned())
	for _, s := range want.Sets {
		user := newKafkaClient(t, c.kafka, asKafkaUser(s.Name, s.Password, topicsByName())...)
		c.requireKafkaState(t, user, s)
		if fresh {
			offset, err := produceBatchTo(callContext(t), user.SeedBrokers()[0], s.Name, sequencedBatch(s.ProducerID, 4, 4))
			require.NoError(t, err)
			require.EqualValues(t, 4, offset, "the batch must be detected as a duplicate")
		}
		requireProducerContinues(t, user, s)
		if r.hasMoves() {
			c.requireSchemasAndTransactions(t, s)
		}

		heartbeat, err := (&kmsg.HeartbeatRequest{Group: s.Classic.Group, MemberID: s.Classic.ID, Generation: s.Classic.Epoch}).RequestWith(callContext(t), user)
		require.NoError(t, err)
		require.NoError(t, kerr.ErrorForCode(heartbeat.ErrorCode), "the classic member must not need a rebalance")
		for _, m := range []kafkaMember{s.Classic, s.Consumer} {
			require.NoError(t, m.commit(callContext(t), user, s.Name, 0, dataRecords), m.Group)
		}
		if r.hasQueues() {
			c.requireQueueContinues(t, s)
			c.requireMirrorContinues(t, s, client.MirrorMirroring)
		}
		if r.hasTrash() && fresh { // The trash of a checked-in archive has expired.
			c.requireTrashRestores(t, s)
		}
	}
}

// recoverReleasedData recovers a cluster from a release's bucket. The bucket contains neither passwords nor group
// members.
func recoverReleasedData(t *testing.T, r release, archive []byte) {
	t.Helper()
	c := newDataCluster(t, r)
	want := c.unpack(t, archive, false)
	// Without a gap, every offset equals the recorded one. TestReleasedDataIsReadable recovers with the gap.
	_, _, err := runRecover(t, c.Cluster, "--execute", "--offset-gap", "0")
	require.NoError(t, err)
	// The archive's deleted records are older than --purge-within, so a purge would change the segments at once. Compare
	// them first, and then check that the purge changes nothing else.
	c.node.SetFlag("merge-bytes-per-second", "0")
	c.start(t)
	waitFeatureLevel(t, c.Cluster)
	ignored := []string{"has_password", "members", "member_id", "state", "epoch", "partitions", "lag", "counts"}
	c.requireOutput(t, want.Output, ignored...)
	c.purge(t)
	c.requireOutput(t, want.Output, append(ignored, "segments", "segment_bytes")...)

	admin := client.NewAdmin(c.Client(client.Config{}))
	for _, s := range want.Sets {
		_, err := admin.SetPassword(callContext(t), s.Name, s.Password)
		require.NoError(t, err)
		user := newKafkaClient(t, c.kafka, asKafkaUser(s.Name, s.Password, topicsByName())...)
		c.requireKafkaState(t, user, s)
		requireProducerContinues(t, user, s)
		if r.hasMoves() {
			c.requireSchemasAndTransactions(t, s)
		}
		if r.hasQueues() {
			c.requireQueueRepeats(t, s)
			c.requireMirrorContinues(t, s, client.MirrorPaused)
		}
	}
}

// purge restarts the node with purges enabled, and waits until no object holds deleted records.
func (c *dataCluster) purge(t *testing.T) {
	t.Helper()
	c.node.Stop()
	c.node.SetFlag("merge-bytes-per-second", "")
	c.node.SetFlag("purge-within", "1s")
	c.start(t)
	admin := client.NewAdmin(c.Client(client.Config{}))
	harness.Eventually(t, syncTimeout, "the deleted records are purged", func(ctx context.Context) error {
		storage, err := admin.ClusterStorage(ctx)
		for _, shard := range storage.Shards {
			if shard.DeadBytes > 0 {
				return fmt.Errorf("shard %d has %d dead bytes", shard.Number, shard.DeadBytes)
			}
		}
		return err
	})
}

// requireKafkaState checks what a data set's user sees: credentials, ACLs, leader epochs, records and committed offsets.
func (c *dataCluster) requireKafkaState(t *testing.T, user *kgo.Client, s dataSet) {
	t.Helper()
	requireNoneDecreased(t, "the leader epoch", s.LeaderEpochs, leaderEpochs(t, user, s.Name))
	_, err := kafkaLeaders(callContext(t), user, s.Name+"-denied")
	require.ErrorIs(t, err, kerr.TopicAuthorizationFailed)
	_, err = client.NewAdmin(c.Client(client.Config{TLS: harness.TLSOf(nil), Token: s.Token})).DescribeTopic(callContext(t), s.Name)
	require.NoError(t, err, "the user's token must be valid")
	for group, offsets := range s.Offsets {
		require.Equal(t, offsets, committedKafkaOffsets(t, user, group, s.Name), group)
	}

	user.AddConsumePartitions(map[string]map[int32]kgo.Offset{s.Name: {0: kgo.NewOffset().AtStart()}})
	defer user.PurgeTopicsFromConsuming(s.Name)
	for next := int64(0); next < dataRecords; {
		fetches := user.PollFetches(callContext(t))
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			require.Equal(t, next, r.Offset)
			require.Equal(t, fmt.Sprint(next), string(r.Value))
			next++
		})
	}
}

// requireProducerContinues sends the next batch of a data set's idempotent producer.
func requireProducerContinues(t *testing.T, user *kgo.Client, s dataSet) {
	t.Helper()
	offset, err := produceBatchTo(callContext(t), user.SeedBrokers()[0], s.Name, sequencedBatch(s.ProducerID, dataRecords, 2))
	require.NoError(t, err)
	require.EqualValues(t, dataRecords, offset)
}

// requireOutput reruns the commands whose JSON output a release recorded. Every recorded field must still have the same
// value, unless its name is in ignored.
func (c *dataCluster) requireOutput(t *testing.T, recorded map[string][]any, ignored ...string) {
	t.Helper()
	require.NotEmpty(t, recorded)
	ignored = append(ignored, "lag_seconds", "oldest_due_age_seconds", "compaction", "clients") // These depend on the time.
	for command, want := range recorded {
		require.Empty(t, changedFields("", want, c.output(t, harness.Binary(t), command), ignored), command)
	}
}

// output runs a command with -o json and returns the values that it prints.
func (c *dataCluster) output(t *testing.T, binary, command string) []any {
	t.Helper()
	files := c.UserFiles()
	args := append(strings.Fields(command), "-o", "json", "--addr", c.node.GRPCAddr, "--tls-ca", files.CA, "--tls-cert", files.Cert, "--tls-key", files.Key)
	var values []any
	for dec := json.NewDecoder(bytes.NewReader(run(t, nil, binary, args...))); dec.More(); {
		var v any
		require.NoError(t, dec.Decode(&v), command)
		values = append(values, v)
	}
	require.NotEmpty(t, values, command)
	return values
}

// changedFields describes the fields of a JSON value that are missing or different now. New fields are allowed.
func changedFields(path string, before, now any, ignored []string) []string {
	var changed []string
	switch before := before.(type) {
	case map[string]any:
		fields, _ := now.(map[string]any)
		for name, v := range before {
			value := fields[name]
			if name == "lag" && value == nil { // Without a commit, the lag is unknown, and max_lag has the former figure.
				value = fields["max_lag"]
			}
			if !slices.Contains(ignored, name) {
				changed = append(changed, changedFields(path+"."+name, v, value, ignored)...)
			}
		}
	case []any:
		list, ok := now.([]any)
		if !ok || len(list) != len(before) {
			return []string{fmt.Sprintf("%s: got %v, want %v", path, now, before)}
		}
		for i, v := range before {
			changed = append(changed, changedFields(fmt.Sprintf("%s[%d]", path, i), v, list[i], ignored)...)
		}
	default:
		if before != now {
			return []string{fmt.Sprintf("%s: got %v, want %v", path, now, before)}
		}
	}
	return changed
}
