package grpcserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func marshal(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	require.NoError(t, err)
	return data
}

// receive passes an encoded request through the codec and the guard, as a server does.
func receive(ctx context.Context, g *Guard, data []byte, into proto.Message) (release func(), err error) {
	if err := g.codec.Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, into); err != nil {
		return func() {}, err
	}
	return g.Admit(ctx, into)
}

func TestEmptyElementsAreRejectedBeforeTheyAreDecoded(t *testing.T) {
	g := NewGuard(Config{MaxRequestBytes: 16 << 20})
	for _, one := range []proto.Message{
		&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{{}}},
		&streamhousev1.ProduceBatchRequest{Records: []*streamhousev1.Record{{}}},
		&streamhousev1.ProduceRequest{Record: &streamhousev1.Record{Headers: []*streamhousev1.Header{{}}}},
		&streamhousev1.CommitTransactionRequest{Writes: []*streamhousev1.TransactionWrite{{}}},
		&streamhousev1.CreateQueueRequest{Topics: []string{""}},
		&nodev1.AppendRequest{Batches: []*nodev1.PartitionBatch{{}}},
		&nodev1.GetUsageRequest{PartitionIds: []uint64{0}},
	} {
		data := bytes.Repeat(marshal(t, one), 1<<20)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		release, err := receive(t.Context(), g, data, one.ProtoReflect().New().Interface())
		runtime.ReadMemStats(&after)
		release()
		require.ErrorContains(t, err, "too many elements", "%T", one)
		require.Equal(t, reason.RequestTooLarge, reason.Of(err).Reason)
		require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(len(data)), "%T", one)
	}
	require.Zero(t, g.Requests.Bytes())
}

func TestEncodedCommandsAreMeasured(t *testing.T) {
	g := NewGuard(Config{MaxRequestBytes: 16 << 20})
	heartbeat := &metav1.GroupCommand{Command: &metav1.GroupCommand_Heartbeat{}}
	for _, c := range []struct {
		command []byte
		wrap    func([]byte) proto.Message
	}{
		{marshal(t, heartbeat), func(b []byte) proto.Message { return &nodev1.RunGroupRequest{Command: b} }},
		{marshal(t, &metav1.Command{Command: &metav1.Command_CreateTopic{}}), func(b []byte) proto.Message {
			return &nodev1.ProposeMetadataRequest{Command: b}
		}},
	} {
		release, err := receive(t.Context(), g, marshal(t, c.wrap(append(bytes.Repeat(c.command, 1<<20), 0xff))), c.wrap(nil))
		release()
		require.ErrorContains(t, err, "too many elements")
		release, err = receive(t.Context(), g, marshal(t, c.wrap([]byte{0xff})), c.wrap(nil))
		release()
		require.NoError(t, err, "the handler reports a malformed command")
	}
}

func TestEntriesOfMovesAndCommitsAreMeasured(t *testing.T) {
	g := NewGuard(Config{MaxRequestBytes: 16 << 20})
	handOver := func(m *metav1.ShardMove) error {
		move := marshal(t, m)
		entry := append(binary.BigEndian.AppendUint32(nil, uint32(len(move))), move...)
		release, err := receive(t.Context(), g, marshal(t, &nodev1.HandOverRequest{Entry: entry}), &nodev1.HandOverRequest{})
		release()
		return err
	}
	run := []*metav1.ShardMoveRun{{}}
	require.NoError(t, handOver(&metav1.ShardMove{Runs: slices.Repeat(run, fsm.MaxMovePartitions)}))
	require.ErrorContains(t, handOver(&metav1.ShardMove{Runs: slices.Repeat(run, 1<<20)}), "too many elements")

	commit := marshal(t, &nodev1.RunTransactionRequest{Commit: make([]byte, 1<<20)})
	release, err := receive(t.Context(), g, commit, &nodev1.RunTransactionRequest{})
	defer release()
	require.NoError(t, err)
	require.EqualValues(t, commitRatio<<20, g.decoded.Bytes())
}

// Each list is as long as the limits allow, and its elements are as short as a client or a node can make them.
func TestShortElementsAreAccepted(t *testing.T) {
	g := NewGuard(Config{MaxRequestBytes: 16 << 20})
	records := slices.Repeat([]*streamhousev1.Record{{Value: []byte("1")}}, 500_000)
	cursors, commit := &streamhousev1.ConsumePartitionsRequest{}, &streamhousev1.CommitOffsetRequest{}
	trim, tails := &streamhousev1.TrimTopicRequest{BeforeOffsets: make(map[int32]int64)}, &nodev1.AwaitTailsRequest{}
	offsets, probes, queues := &nodev1.CommitOffsetsRequest{}, &nodev1.ProbePartitionsRequest{}, &nodev1.GetQueuePartitionsRequest{}
	usage := &nodev1.GetUsageRequest{}
	for i := range int32(100_000) {
		id := uint64(i + 1)
		usage.PartitionIds = append(usage.PartitionIds, id)
		cursors.Open = append(cursors.Open, &streamhousev1.Cursor{Id: id, Topic: "t", Partition: i})
		cursors.CursorCredits = append(cursors.CursorCredits, &streamhousev1.CursorCredit{Id: id, Bytes: 1})
		if i < 10_000 {
			commit.Offsets = append(commit.Offsets, &streamhousev1.CommittedOffset{Partition: i})
		}
		trim.BeforeOffsets[i] = 0
		tails.Waits = append(tails.Waits, &nodev1.TailWait{PartitionId: id})
		offsets.Offsets = append(offsets.Offsets, &nodev1.GroupOffset{PartitionId: id})
		probes.Probes = append(probes.Probes, &nodev1.PartitionProbe{PartitionId: id})
		queues.Keys = append(queues.Keys, &nodev1.QueuePartitionKey{PartitionId: id})
	}
	for _, req := range []proto.Message{
		cursors, commit, trim, tails, offsets, probes, queues, usage, &streamhousev1.ProduceBatchRequest{Records: records},
		&streamhousev1.CommitTransactionRequest{Writes: []*streamhousev1.TransactionWrite{{Records: records}}},
	} {
		got := req.ProtoReflect().New().Interface()
		release, err := receive(t.Context(), g, marshal(t, req), got)
		require.NoError(t, err, "%T", req)
		if decoderOf(got) == nil {
			assert.True(t, proto.Equal(req, got), "%T", req)
		}
		release()
	}
}

// measure assumes that the codec leaves every list of records encoded.
func TestEveryListOfRecordsIsLeftEncoded(t *testing.T) {
	var found []protoreflect.Name
	for kind := range protoregistry.GlobalTypes.RangeMessages {
		if list, ok := kind.New().Interface().(RecordList); ok {
			found = append(found, kind.Descriptor().Name())
			require.Equal(t, kind.Descriptor().Fields().ByName("records").Number(), recordsField(list))
		}
	}
	require.ElementsMatch(t, []protoreflect.Name{"ProduceBatchRequest", "ProduceConditionalRequest", "TransactionWrite"}, found)
}

func TestDecodedRequestsCountTowardTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(Config{MaxInflightBytes: 1 << 20, MaxRequestBytes: 1 << 20})
		cursors := slices.Repeat([]*streamhousev1.Cursor{{Id: 1, Topic: "topic"}}, 10_000)
		data := marshal(t, &streamhousev1.ConsumePartitionsRequest{Open: cursors})
		releaseFirst, err := receive(t.Context(), g, data, &streamhousev1.ConsumePartitionsRequest{})
		require.NoError(t, err, "one request may exceed the limit")

		release, err := receive(t.Context(), g, nil, &streamhousev1.GroupHeartbeatRequest{})
		require.NoError(t, err, "a cheap request does not wait")
		release()

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var late streamhousev1.ConsumePartitionsRequest
		release, err = receive(ctx, g, data, &late)
		require.ErrorIs(t, err, ErrRequestLimit)
		require.Empty(t, late.GetOpen())
		release()

		time.AfterFunc(time.Minute, releaseFirst)
		var waiting streamhousev1.ConsumePartitionsRequest
		release, err = receive(t.Context(), g, data, &waiting)
		require.NoError(t, err)
		require.Len(t, waiting.GetOpen(), len(cursors))
		release()
		require.Zero(t, g.Requests.Bytes()+g.decoded.Bytes())
	})
}

func TestQueueOfTheLargestTopicCanBeForwarded(t *testing.T) {
	change := &metav1.ChangeShareGroup{Group: "q"}
	for id := range uint64(100_000) {
		change.Subscribe = append(change.Subscribe, &metav1.ShareOffset{PartitionId: id + 1})
	}
	req := marshal(t, &nodev1.ProposeMetadataRequest{Command: marshal(t, fsm.NewCommand(change))})
	release, err := receive(t.Context(), NewGuard(Config{MaxRequestBytes: 16 << 20}), req, &nodev1.ProposeMetadataRequest{})
	defer release()
	require.NoError(t, err)
}
