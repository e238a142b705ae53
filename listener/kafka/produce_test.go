package kafka

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// produceBatch sends a batch to partition 0 of topic "t".
func produceBatch(t *testing.T, c net.Conn, version int16, batch []byte) kmsg.ProduceResponseTopicPartition {
	t.Helper()
	r := produceRequest("")
	r.Version, r.TimeoutMillis, r.Topics[0].Partitions[0].Records = version, 60_000, batch
	return roundTrip(t, c, r, &kmsg.ProduceResponse{}).Topics[0].Partitions[0]
}

func sequencedBatch(t *testing.T, sequence int32) []byte {
	t.Helper()
	return brokertest.RawBatch(t, record.BuilderConfig{ProducerID: 21, BaseSequence: sequence}, "a", "b")
}

func TestStoredBatchesHaveLeaderEpochZero(t *testing.T) {
	f := newPipeFixture(t) // at the newest feature level
	f.Meta.CreateTopic(t, "t", 1, nil)
	for i, sent := range []int32{-1, 9} {
		batch := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, "a")
		record.Batch(batch).SetLeaderEpoch(sent)
		require.Zero(t, produceBatch(t, f.connect(t, false), 9, batch).ErrorCode)
		var stored kmsg.RecordBatch
		var err error
		f.Shards[0].Set(func() { err = stored.ReadFrom(f.Shards[0].Appends[i][0].Data) })
		require.NoError(t, err)
		require.Zero(t, stored.PartitionLeaderEpoch)
	}
}

func TestProduceNeverSendsDuplicateSequence(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].RejectReasons[f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]] = reason.DuplicateSequence
	require.Equal(t, codeOutOfOrderSequence, produceBatch(t, f.dial(t), 9, sequencedBatch(t, 2)).ErrorCode)
}

// A batch that follows a batch with a retriable error must not create its producer's state. Otherwise the client would
// consider the first batch stored.
func TestPipelinedBatchCannotCreateProducerState(t *testing.T) {
	f := newFixture(t)
	f.Meta.SetFeatureLevel(t, fsm.FeatureLevelKafkaRules)
	id, s, c := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0], f.Shards[0], f.dial(t)
	s.Set(func() {
		s.AppendResults, s.RejectReasons[id] = []func() error{func() error { return context.DeadlineExceeded }}, reason.UnknownProducer
	})
	require.Equal(t, codeRequestTimedOut, produceBatch(t, c, 9, sequencedBatch(t, 10)).ErrorCode)
	require.Equal(t, codeNotLeader, produceBatch(t, c, 9, sequencedBatch(t, 12)).ErrorCode)
	require.Equal(t, codeNotLeader, produceBatch(t, c, 9, sequencedBatch(t, 14)).ErrorCode)
	s.Set(func() { clear(s.RejectReasons) })
	require.Zero(t, produceBatch(t, c, 9, sequencedBatch(t, 10)).ErrorCode)
	require.Zero(t, produceBatch(t, c, 9, sequencedBatch(t, 12)).ErrorCode)
	var rules []shard.Rules
	s.Set(func() {
		for _, batches := range s.Appends {
			rules = append(rules, batches[0].Rules)
		}
	})
	require.Equal(t, []shard.Rules{shard.KafkaPipelinedRules, shard.KafkaPipelinedRules, shard.KafkaRules, shard.KafkaRules}, rules)
}

func TestUnresolvedBatchesAreLimited(t *testing.T) {
	var u unresolvedBatches
	b := sequencedBatch(t, 0)
	for partition := range int32(maxUnresolved + 5) {
		u.track("t", partition, b)
	}
	require.LessOrEqual(t, len(u.next), maxUnresolved)
}

func TestStorageErrorCodeByVersion(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	f.Shards[0].BeforeAppend = func(context.Context) error { return shard.ErrDiskFull }
	require.Equal(t, codeNotLeader, produceBatch(t, f.dial(t), 3, sequencedBatch(t, 0)).ErrorCode)
	require.Equal(t, codeStorageError, produceBatch(t, f.dial(t), 4, sequencedBatch(t, 0)).ErrorCode)
}

func TestMessageTooLargeReportsLimit(t *testing.T) {
	for limit, want := range map[string]string{
		"70000":    "the topic's max.message.bytes of 70000",
		"30000000": "the node's --max-record-bytes of 8388608, which overrides the topic's max.message.bytes of 30000000",
	} {
		f := newFixture(t)
		f.Meta.CreateTopic(t, "t", 1, map[string]string{"max.message.bytes": limit})
		value := strings.Repeat("x", 9<<20)
		res := produceBatch(t, f.dial(t), 9, brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, value))
		require.Equal(t, codeMessageTooLarge, res.ErrorCode)
		require.Contains(t, *res.ErrorMessage, want)
		compressed := brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1, Compression: record.Zstd}, value)
		require.Zero(t, produceBatch(t, f.dial(t), 9, compressed).ErrorCode)
	}
}

func TestInitProducerID(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	initProducer := func(id int64, epoch int16) *kmsg.InitProducerIDResponse {
		return roundTrip(t, f.dial(t), &kmsg.InitProducerIDRequest{Version: 4, ProducerID: id, ProducerEpoch: epoch}, &kmsg.InitProducerIDResponse{})
	}
	f.Meta.Down = fmt.Errorf("%w: no quorum", metadata.ErrNoLeader)
	require.Equal(t, codeCoordinatorLoading, initProducer(-1, -1).ErrorCode)
	f.Meta.Down = nil

	seen := make(map[int64]bool)
	for _, id := range []int64{-1, 1, 1 << 50} {
		res := initProducer(id, int16(min(id, 3)))
		require.Zero(t, res.ErrorCode)
		require.Zero(t, res.ProducerEpoch)
		require.False(t, seen[res.ProducerID], "every id is new")
		seen[res.ProducerID] = true
	}

	allow := func(acl access.ACL) {
		acl.User, acl.Host = access.Anonymous, "*"
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: &metav1.ChangeAccess{
			Mode: string(access.Enforce), AddAcls: access.ACLsToProto([]access.ACL{acl}),
		}}})
	}
	allow(access.ACL{Type: access.Topics, Name: "t", Operation: access.Read})
	require.Equal(t, codeClusterAuthorization, initProducer(-1, -1).ErrorCode)
	allow(access.ACL{Type: access.Topics, Name: "t", Operation: access.Write})
	require.Zero(t, initProducer(-1, -1).ErrorCode)
}

func TestDescribeProducers(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	require.Zero(t, produceBatch(t, f.dial(t), 9, sequencedBatch(t, 6)).ErrorCode)
	r := &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{
		{Topic: "t", Partitions: []int32{0, 1, 0, 2, -3}}, {Topic: "a b", Partitions: []int32{0}},
	}}
	res := roundTrip(t, f.dial(t), r, &kmsg.DescribeProducersResponse{})
	var codes []int16
	for _, topic := range res.Topics {
		for _, p := range topic.Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	require.Equal(t, []int16{codeUnknownTopicOrPartition, codeUnknownTopicOrPartition, 0, 0, codeInvalidTopic}, codes)
	got := res.Topics[0].Partitions[2].ActiveProducers
	require.Len(t, got, 1)
	require.Equal(t, []int64{21, 7, -1}, []int64{got[0].ProducerID, int64(got[0].LastSequence), got[0].CurrentTxnStartOffset})
	require.Empty(t, res.Topics[0].Partitions[3].ActiveProducers)
}

// Null and empty keys and values stay distinct, so a consumer can recognize a tombstone. Only compaction may create a
// sparse batch.
func TestTombstonesAreStoredAndSparseBatchesRejected(t *testing.T) {
	f := newPipeFixture(t)
	f.Meta.CreateTopic(t, "t", 1, nil)
	conn := f.connect(t, false)
	want := []record.Record{{Key: []byte("k")}, {Offset: 1, Key: []byte{}, Value: []byte{}}, {Offset: 2, Value: []byte("v")}}
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: record.Gzip})
	for _, r := range want {
		bl.Append(r)
	}
	batch, err := bl.Build()
	require.NoError(t, err)
	sparse, err := batch.Filter(func(r record.Record) bool { return r.Offset != 1 })
	require.NoError(t, err)
	require.NotZero(t, produceBatch(t, conn, 9, sparse).ErrorCode)
	require.Zero(t, produceBatch(t, conn, 9, batch).ErrorCode)
	var got []record.Record
	for r, err := range record.Batch(fetchOne(t, conn, fetchRequest("t", 0, 0)).RecordBatches).All() {
		require.NoError(t, err)
		got = append(got, r)
	}
	require.Equal(t, want, got)
}
