package integration_test

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The data of a release is a zip archive that contains the node's data directory in data/, the objects in bucket/, and
// expected.json. If the release has mirrors, source/ contains the data directory and the objects of their source.

// releasedData is the content of expected.json.
type releasedData struct {
	Sets []dataSet
	// SourceAddr is the address at which the mirrors expect their source.
	SourceAddr string
	// Output holds what the release's commands printed, by command line. LocalOutput is the same, for commands whose
	// output includes records that were never uploaded.
	Output, LocalOutput map[string][]any
}

// dataSet contains one instance of each kind of state that a cluster stores. Name is the name of the data set's user
// and main topic, and the prefix of its other topics and groups.
type dataSet struct {
	Name, Password, Token string
	// ProducerID is the producer that wrote dataRecords records to partition 0 of the main topic.
	ProducerID int64
	// Classic and Consumer are members that were alive when the node was killed.
	Classic, Consumer kafkaMember
	LeaderEpochs      map[int32]int32
	// Offsets are the committed offsets in the main topic, by group.
	Offsets map[string]map[int32]int64
	// Committed lists the values of the committed transactions. It and Schemas are empty if the release has neither.
	Committed []string
	Schemas   []storedSchema
	// Receipt belongs to the job that a worker held when the node was killed. It is empty if the release has no queues.
	Receipt string
	// Excluded holds the patterns of the topics that the mirror excludes. It is empty if the release cannot alter mirrors.
	Excluded []string
}

const dataRecords = 12

// dataCluster is one node with TLS, enforced ACLs and a Kafka listener. It has a second shard if the release has moves.
type dataCluster struct {
	*harness.Cluster
	node  *harness.Node
	kafka []string
	// source is the cluster that the mirrors copy, or nil if the release has no mirrors.
	source     *dataCluster
	sourceLock net.PacketConn
}

func newDataCluster(t *testing.T, r release) *dataCluster {
	t.Helper()
	shards := "1"
	if r.hasMoves() {
		shards = "2"
	}
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: fastUploadFlags(map[string]string{
		"shards": shards, "group-offsets-retention": "87600h", // the maximum, so that the offsets in the checked-in archives do not expire
	})})
	data := &dataCluster{Cluster: c, node: c.Nodes[0], kafka: c.ListenKafka()}
	if r.hasQueues() {
		data.source = newDataSource(t, r)
	}
	return data
}

func (c *dataCluster) start(t *testing.T) {
	t.Helper()
	c.node.Start()
	c.WaitInSync(syncTimeout)
}

// writeReleasedData runs a release's binary and returns an archive of its data. The first data set is covered by the
// metadata and shard snapshots. The second exists only in log entries, which a later version must replay with the same
// results.
func writeReleasedData(t *testing.T, r release, raftAddr, sourceAddr string) []byte {
	t.Helper()
	c := newDataCluster(t, r)
	c.node.Binary, c.node.RaftAddr = r.binary(t), raftAddr
	c.node.SetFlag("checkpoint-bytes", "1KiB")
	if r.hasTrash() {
		c.setSealing(true)
	}
	c.startSource(t, sourceAddr)
	c.start(t)
	data := releasedData{
		Sets: []dataSet{c.writeDataSet(t, r, "snapshot")}, SourceAddr: sourceAddr, Output: make(map[string][]any), LocalOutput: make(map[string][]any),
	}
	if r.hasTrash() {
		c.waitSealed(t)
	}
	c.waitShardSnapshots(t)
	c.node.Stop()
	c.setSealing(false)

	c.node.SetFlag("checkpoint-bytes", "")
	c.start(t)
	// A node that enforces ACLs takes a metadata snapshot a few seconds after it starts. The next snapshot follows much
	// later.
	harness.Eventually(t, syncTimeout, "the node takes a metadata snapshot", func(context.Context) error {
		// Release 2072b31 logs the first message, and later releases log the second.
		log := c.node.Process().Log()
		if !strings.Contains(log, "metadata snapshot taken") && !strings.Contains(log, "took a metadata snapshot") {
			return errors.New("no snapshot logged yet")
		}
		return nil
	})
	snapshots := c.snapshots(t, "*")
	data.Sets = append(data.Sets, c.writeDataSet(t, r, "log"))
	c.waitSaved(t, data.Sets)

	commands := []string{"user list", "token list", "acl list", "quota list", "cluster security", "group list"}
	for _, s := range data.Sets {
		for _, topic := range []string{s.Name, s.Name + "-compacted", s.Name + "-truncated", s.Name + "-recreated"} {
			commands = append(commands, "topic describe "+topic, "consume "+topic+" --partition 0")
		}
		for group := range s.Offsets {
			commands = append(commands, "group describe "+group)
		}
		for _, schema := range s.Schemas {
			commands = append(commands, fmt.Sprintf("schema get %s --version %d", schema.Subject, schema.Stored.Version), "schema config "+schema.Subject)
		}
		if r.hasTrash() {
			commands = append(commands, "topic describe "+s.Name+"-history", "consume "+s.Name+"-history")
		}
		if r.hasQueues() {
			commands = append(commands, "queue describe "+s.Name+"-queue", "consume "+s.Name+"-dead", "consume "+s.Name+"-mirrored")
		}
	}
	for _, command := range commands {
		data.Output[command] = c.output(t, c.node.Binary, command)
	}

	c.Proxy.Down()
	c.CreateTopic("not-uploaded", 1, map[string]string{"retention.ms": "-1"})
	c.produceRecords(t, "not-uploaded", kgo.GzipCompression())
	for _, command := range []string{"topic list", "consume not-uploaded"} {
		data.LocalOutput[command] = c.output(t, c.node.Binary, command)
	}
	c.node.Kill()
	c.stopSource()
	require.Equal(t, snapshots, c.snapshots(t, "*"), "the second data set must not be in any snapshot")
	return c.pack(t, data)
}

func (c *dataCluster) writeDataSet(t *testing.T, r release, name string) dataSet {
	t.Helper()
	s := dataSet{Name: name, Offsets: make(map[string]map[int32]int64)}
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.CreateUser(callContext(t), name, false))
	require.NoError(t, admin.AddACLs(callContext(t), allowACL(name, "read", "topic", name+"*"), allowACL(name, "write", "topic", name),
		allowACL(name, "read", "group", name+"-*"), denyACL(name, "all", "topic", name+"-denied")))
	require.NoError(t, admin.SetQuotas(callContext(t), client.Quota{User: name, Kind: "produce-bytes", PerSecond: 5 << 20},
		client.Quota{User: name, Kind: "partitions", PerSecond: 0.5}))
	var err error
	s.Password, err = admin.SetPassword(callContext(t), name, "")
	require.NoError(t, err)
	s.Token, _, err = admin.CreateToken(callContext(t), name, "test data", 0)
	require.NoError(t, err)
	if r.hasQueues() {
		c.createMirror(t, admin, name) // It copies while the rest is written.
	}
	c.writeTopics(t, admin, name)

	// Rejected batches are log entries too. If a replay accepted one, the offsets of all later records would shift.
	user := newKafkaClient(t, c.kafka, asKafkaUser(name, s.Password, topicsByName())...)
	s.ProducerID = newProducerID(t, user)
	for _, step := range []struct {
		batch    []byte
		rejected bool
	}{
		{batch: sequencedBatch(s.ProducerID, 0, 4)},
		{batch: sequencedBatch(s.ProducerID, 4, 4)},
		{batch: sequencedBatch(s.ProducerID, 4, 4)},                 // a duplicate
		{batch: sequencedBatch(s.ProducerID, 6, 4), rejected: true}, // overlaps the previous batch
		{batch: sequencedBatch(s.ProducerID, 9, 1), rejected: true}, // a gap
		{batch: sequencedBatch(s.ProducerID, 8, 4)},
	} {
		_, err := produceBatchTo(callContext(t), user.SeedBrokers()[0], name, step.batch)
		require.Equal(t, step.rejected, err != nil, "error: %v", err)
	}
	// An unknown producer does not start at sequence 0. A replay must have the same result as the release.
	_, err = produceBatchTo(callContext(t), newKafkaClient(t, c.kafka, topicsByName()).SeedBrokers()[0], name+"-recreated", sequencedBatch(newProducerID(t, user), 7, 2))
	require.Equal(t, r.featureLevel < fsm.FeatureLevelKafkaRules || r.featureLevel >= fsm.FeatureLevelSafeguards, err != nil, "error: %v", err)
	if r.hasMoves() {
		c.extendSessions(t, name+"-consumer")
		moveToNextShard(t, c.Cluster, name)
		writeSchemas(t, admin, &s)
		c.writeTransactions(t, &s)
	}

	s.Classic = joinClassicGroup(t, user, name+"-classic", name)
	s.Consumer = joinConsumerGroup(t, user, name+"-consumer", name)
	standalone := kafkaMember{Group: name + "-standalone", Epoch: -1}
	for i, m := range []kafkaMember{s.Classic, s.Consumer, standalone} {
		require.NoError(t, m.commit(callContext(t), user, name, 0, int64(5+i)))
	}
	// Releases handle these two commits differently, so the result is recorded instead of checked.
	_ = standalone.commit(callContext(t), user, name, 1, -2)
	_ = joinConsumerGroup(t, user, s.Consumer.Group, name).commit(callContext(t), user, name, 0, 1) // the other member owns this partition
	require.NoError(t, admin.CommitOffsets(callContext(t), name+"-grpc", name, map[int32]client.Committed{0: {Offset: 9, Metadata: "by gRPC"}}))
	for _, group := range []string{s.Classic.Group, s.Consumer.Group, standalone.Group, name + "-grpc"} {
		s.Offsets[group] = committedKafkaOffsets(t, user, group, name)
	}
	if r.hasQueues() {
		c.writeQueue(t, &s)
		c.splitMirror(t, admin, name)
	}
	if r.hasCordons() {
		require.NoError(t, admin.CordonNode(callContext(t), c.node.ID)) // The only node leads nevertheless.
		excludeFromMirror(t, admin, &s)
	}
	if r.hasTrash() {
		c.writeHistoryAndTrash(t, admin, name)
	}
	s.LeaderEpochs = leaderEpochs(t, user, name)
	return s
}

// extendSessions keeps the members of a KIP-848 group, which send no heartbeats, from expiring on a slow machine.
func (c *dataCluster) extendSessions(t *testing.T, group string) {
	t.Helper()
	res, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "consumer.session.timeout.ms", Value: new("1800000")}},
	}}}).RequestWith(callContext(t), newKafkaClient(t, c.kafka))
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(res.Resources[0].ErrorCode))
}

// writeTopics creates the topics of a data set, and fills all but the main one.
func (c *dataCluster) writeTopics(t *testing.T, admin *client.Admin, name string) {
	t.Helper()
	unlimitedRetention := map[string]string{"retention.ms": "-1"}
	c.CreateTopic(name, 1, unlimitedRetention)
	_, err := admin.AlterTopic(callContext(t), name, client.TopicChange{Partitions: 2, Set: map[string]string{"max.message.bytes": "300000"}})
	require.NoError(t, err)
	// Apache Kafka rejects the last two values. Release 2072b31 accepted them, so they must stay valid.
	// The lag of a century keeps the records of the checked-in archives from being compacted.
	c.CreateTopic(name+"-compacted", 1, map[string]string{
		"cleanup.policy": "compact", "min.compaction.lag.ms": "3153600000000", "compression.type": "zip", "min.insync.replicas": "0",
	})
	c.produceRecords(t, name+"-compacted", kgo.ZstdCompression())

	c.CreateTopic(name+"-recreated", 3, nil)
	c.produceRecords(t, name+"-recreated", kgo.SnappyCompression())
	require.NoError(t, admin.DeleteTopic(callContext(t), name+"-recreated"))
	c.CreateTopic(name+"-recreated", 1, unlimitedRetention)
	c.produceRecords(t, name+"-recreated", kgo.Lz4Compression())

	c.CreateTopic(name+"-truncated", 1, unlimitedRetention)
	for range 2 {
		c.produceRecords(t, name+"-truncated", kgo.NoCompression())
	}
	deleted, err := (&kmsg.DeleteRecordsRequest{TimeoutMillis: 10_000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: name + "-truncated", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 4}}}, // inside the second batch
	}}).RequestWith(callContext(t), newKafkaClient(t, c.kafka))
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(deleted.Topics[0].Partitions[0].ErrorCode))
}

// produceRecords writes a batch of three records with keys and headers to partition 0. The last one is a tombstone.
func (c *dataCluster) produceRecords(t *testing.T, topic string, codec kgo.CompressionCodec) {
	t.Helper()
	producer := newKafkaClient(t, c.kafka, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec))
	defer producer.Close()
	require.NoError(t, producer.ProduceSync(callContext(t),
		&kgo.Record{Key: []byte("a"), Value: bytes.Repeat([]byte(topic), 20), Headers: []kgo.RecordHeader{{Key: "trace", Value: []byte{0, 0xff}}}},
		&kgo.Record{Key: []byte("b"), Value: []byte{}},
		&kgo.Record{Key: []byte("a")},
	).FirstErr())
}

// snapshots returns the paths of the Raft snapshots under the subdirectories of the data directory whose names match
// pattern. A snapshot is named TERM-INDEX-TIME.
func (c *dataCluster) snapshots(t *testing.T, pattern string) []string {
	t.Helper()
	var found []string
	for _, depth := range []string{"*", "*/*"} {
		paths, err := filepath.Glob(filepath.Join(c.node.Dir, pattern, depth, "snapshots", "*[0-9]"))
		require.NoError(t, err)
		found = append(found, paths...)
	}
	return found
}

// waitShardSnapshots appends to each shard's log until a snapshot covers everything that was written before the call.
func (c *dataCluster) waitShardSnapshots(t *testing.T) {
	t.Helper()
	shards := c.Status().GetShards()
	for partition, p := range c.CreateTopic("filler", int32(len(shards)), map[string]string{"retention.ms": "-1"}).GetPartitions() {
		commitIndex := shards[p.GetShard()].GetCommitIndex()
		harness.Eventually(t, syncTimeout, "the shard takes a snapshot", func(ctx context.Context) error {
			for _, path := range c.snapshots(t, fmt.Sprintf("shards/%d", p.GetShard())) {
				var term, index uint64
				if _, err := fmt.Sscanf(filepath.Base(path), "%d-%d-", &term, &index); err == nil && index >= commitIndex {
					return nil
				}
			}
			_, err := produce(ctx, c.node, "filler", int32(partition), "filler", streamhousev1.Acks_ACKS_DURABLE)
			return errors.Join(fmt.Errorf("no snapshot covers index %d", commitIndex), err)
		})
	}
}

// waitSaved waits until the bucket has the current records, committed offsets and metadata.
func (c *dataCluster) waitSaved(t *testing.T, sets []dataSet) {
	t.Helper()
	last := sets[len(sets)-1]
	waitUploaded(t, c.Cluster, last.Name)
	if c.source != nil {
		for _, suffix := range []string{"-jobs", "-dead", "-promoted"} {
			waitUploaded(t, c.Cluster, last.Name+suffix)
		}
	}
	for group := range last.Offsets {
		harness.Eventually(t, syncTimeout, "the commit of "+group+" is in the bucket", func(ctx context.Context) error {
			objects, err := c.Gateway.Objects(ctx, harness.Bucket, "")
			for key := range objects {
				if content, _ := c.Gateway.Get(ctx, harness.Bucket, key); strings.Contains(key, "/groups/") && bytes.Contains(content, []byte(group)) {
					return nil
				}
			}
			return errors.Join(errors.New("no object contains the commit"), err)
		})
	}
	waitMetadataBackup(t, c.Cluster)
}

func (c *dataCluster) pack(t *testing.T, data releasedData) []byte {
	t.Helper()
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	add := func(name string, content []byte, err error) {
		require.NoError(t, err)
		f, err := w.Create(name)
		require.NoError(t, err)
		_, err = f.Write(content)
		require.NoError(t, err)
	}
	expected, err := json.MarshalIndent(data, "", "  ")
	add("expected.json", expected, err)
	c.packFiles(t, "", add)
	if c.source != nil {
		c.source.packFiles(t, "source/", add)
	}
	require.NoError(t, w.Close())
	return archive.Bytes()
}

func (c *dataCluster) packFiles(t *testing.T, prefix string, add func(name string, content []byte, err error)) {
	t.Helper()
	dir := os.DirFS(c.node.Dir)
	require.NoError(t, fs.WalkDir(dir, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			content, err := fs.ReadFile(dir, path)
			add(prefix+"data/"+path, content, err)
		}
		return err
	}))
	objects, err := c.Gateway.Objects(t.Context(), harness.Bucket, "")
	require.NoError(t, err)
	for key := range objects {
		content, err := c.Gateway.Get(t.Context(), harness.Bucket, key)
		add(prefix+"bucket/"+key, content, err)
	}
}

// unpack fills the bucket from an archive. If withDisk is set, it also restores the node's data directory. It
// restores and starts the source of the mirrors in any case.
func (c *dataCluster) unpack(t *testing.T, archive []byte, withDisk bool) releasedData {
	t.Helper()
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	require.NoError(t, err)
	var data releasedData
	for _, f := range files.File {
		content, err := fs.ReadFile(files, f.Name)
		require.NoError(t, err)
		owner := c
		name, ofSource := strings.CutPrefix(f.Name, "source/")
		if ofSource {
			owner = c.source
		}
		switch top, name, _ := strings.Cut(name, "/"); {
		case top == "expected.json":
			require.NoError(t, json.Unmarshal(content, &data))
		case top == "bucket":
			require.NoError(t, owner.Gateway.Put(t.Context(), harness.Bucket, name, content))
		case withDisk || ofSource:
			path := filepath.Join(owner.node.Dir, name)
			require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
			require.NoError(t, os.WriteFile(path, content, 0o600))
		}
	}
	require.Len(t, data.Sets, 2)
	c.startSource(t, data.SourceAddr)
	return data
}
