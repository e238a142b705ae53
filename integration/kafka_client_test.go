package integration_test

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// newKafkaClient returns a Kafka client that uses the certificate of the harness's administrator. It is closed when the
// test ends.
func newKafkaClient(t *testing.T, addrs []string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(addrs...), kgo.DialTLSConfig(harness.ClientTLS()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }),
	}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// asKafkaUser returns the options of a client that has no certificate and logs in with SCRAM.
func asKafkaUser(user, password string, more ...kgo.Opt) []kgo.Opt {
	return append(more, kgo.DialTLSConfig(harness.TLSOf(nil)), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
}

// topicsByName limits a client to request versions that identify topics by name rather than by id. The helpers below
// require those versions.
func topicsByName() kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Produce), 11)
	versions.SetMaxKeyVersion(int16(kmsg.OffsetCommit), 9)
	versions.SetMaxKeyVersion(int16(kmsg.OffsetFetch), 7)
	return kgo.MaxVersions(versions)
}

// sequencedBatch returns an idempotent producer's batch of count records. Their values are their sequence numbers.
func sequencedBatch(producerID int64, sequence, count int32) []byte {
	records := make([]kmsg.Record, count)
	for i := range count {
		records[i] = kmsg.Record{Key: []byte("key"), Value: fmt.Append(nil, sequence+i)}
	}
	return encodeBatch(producerID, sequence, records...)
}

// encodeBatch returns an idempotent producer's batch of the given records.
func encodeBatch(producerID int64, sequence int32, records ...kmsg.Record) []byte {
	now, count := time.Now().UnixMilli(), int32(len(records))
	b := kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: count - 1, FirstTimestamp: now, MaxTimestamp: now,
		ProducerID: producerID, FirstSequence: sequence, NumRecords: count,
	}
	for i, r := range records {
		r.OffsetDelta = int32(i)
		r.Length = int32(len(r.AppendTo(nil)) - 1) // exclude the length field itself, which takes one byte because it is still 0
		b.Records = r.AppendTo(b.Records)
	}
	const lengthAt, crcAt = 8, 17
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[lengthAt:], uint32(len(raw)-lengthAt-4))
	binary.BigEndian.PutUint32(raw[crcAt:], crc32.Checksum(raw[crcAt+4:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// produceBatchTo sends one batch to partition 0 on a broker, without retries, and returns its base offset.
func produceBatchTo(ctx context.Context, broker kmsg.Requestor, topic string, batch []byte) (int64, error) {
	res, err := (&kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 10_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}}).RequestWith(ctx, broker)
	if err != nil {
		return 0, err
	}
	p := res.Topics[0].Partitions[0]
	return p.BaseOffset, kerr.ErrorForCode(p.ErrorCode)
}

func newProducerID(t *testing.T, cl *kgo.Client) int64 {
	t.Helper()
	res, err := kmsg.NewPtrInitProducerIDRequest().RequestWith(callContext(t), cl)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(res.ErrorCode))
	return res.ProducerID
}

// kafkaMember identifies the sender of a commit. Epoch is the member epoch or classic generation, or -1 if the sender
// is not a member of the group.
type kafkaMember struct {
	Group, ID string
	Epoch     int32
}

// commit commits one offset, with a leader epoch and metadata.
func (m kafkaMember) commit(ctx context.Context, cl *kgo.Client, topic string, partition int32, offset int64) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = m.Group, m.ID, m.Epoch
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
		{Partition: partition, Offset: offset, LeaderEpoch: 1, Metadata: new("by " + m.Group)},
	}}}
	res, err := req.RequestWith(ctx, cl)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.Topics[0].Partitions[0].ErrorCode)
}

// committedKafkaOffsets returns a group's committed offsets for a topic, keyed by partition.
func committedKafkaOffsets(t *testing.T, cl *kgo.Client, group, topic string) map[int32]int64 {
	t.Helper()
	offsets := make(map[int32]int64)
	harness.Eventually(t, syncTimeout, "the coordinator returns the offsets of "+group, func(ctx context.Context) error {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Group = group
		res, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		for _, rt := range res.Topics {
			for _, p := range rt.Partitions {
				if rt.Topic == topic && p.ErrorCode == 0 {
					offsets[p.Partition] = p.Offset
				}
			}
		}
		return kerr.ErrorForCode(res.ErrorCode)
	})
	return offsets
}

// kafkaLeaders returns a broker's metadata for each partition of a topic. It returns an error if any partition has no
// leader.
func kafkaLeaders(ctx context.Context, broker kmsg.Requestor, topic string) (map[int32]kmsg.MetadataResponseTopicPartition, error) {
	res, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	partitions := make(map[int32]kmsg.MetadataResponseTopicPartition)
	for _, p := range res.Topics[0].Partitions {
		if p.Leader < 0 || p.LeaderEpoch < 0 {
			return nil, fmt.Errorf("partition %d has no leader", p.Partition)
		}
		partitions[p.Partition] = p
	}
	return partitions, kerr.ErrorForCode(res.Topics[0].ErrorCode)
}

// leaderEpochs waits until all of the client's seed brokers agree on a topic's leader epochs, and returns them by
// partition.
func leaderEpochs(t *testing.T, cl *kgo.Client, topic string) map[int32]int32 {
	t.Helper()
	epochs := make(map[int32]int32)
	harness.Eventually(t, syncTimeout, "the nodes agree on the leader epochs of "+topic, func(ctx context.Context) error {
		for i, broker := range cl.SeedBrokers() {
			partitions, err := kafkaLeaders(ctx, broker, topic)
			if err != nil {
				return err
			}
			for number, p := range partitions {
				if i > 0 && p.LeaderEpoch != epochs[number] {
					return fmt.Errorf("partition %d has the epochs %d and %d", number, epochs[number], p.LeaderEpoch)
				}
				epochs[number] = p.LeaderEpoch
			}
		}
		return nil
	})
	return epochs
}

// requireNoneDecreased fails if any partition's offset or epoch is missing or lower than before.
func requireNoneDecreased[N int32 | int64](t *testing.T, what string, before, now map[int32]N) {
	t.Helper()
	for partition, previous := range before {
		require.Contains(t, now, partition, what)
		require.GreaterOrEqual(t, now[partition], previous, "%s, partition %d", what, partition)
	}
}

// joinConsumerGroup adds a member to a KIP-848 group. The member sends no further heartbeats by itself.
func joinConsumerGroup(t *testing.T, cl *kgo.Client, group, topic string) kafkaMember {
	t.Helper()
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.RebalanceTimeoutMillis = group, rand.Text(), 300_000
	req.SubscribedTopicNames, req.Topics = []string{topic}, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	member := kafkaMember{Group: group, ID: req.MemberID}
	harness.Eventually(t, syncTimeout, "a member joins "+group, func(ctx context.Context) error {
		res, err := req.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		member.Epoch = res.MemberEpoch
		return kerr.ErrorForCode(res.ErrorCode)
	})
	return member
}

// joinClassicGroup creates a classic group with one member, which assigns partition 0 of a topic to itself.
func joinClassicGroup(t *testing.T, cl *kgo.Client, group, topic string) kafkaMember {
	t.Helper()
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{topic}}
	join := &kmsg.JoinGroupRequest{
		Group: group, SessionTimeoutMillis: 300_000, RebalanceTimeoutMillis: 10_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
	member := kafkaMember{Group: group}
	harness.Eventually(t, syncTimeout, "a member joins "+group, func(ctx context.Context) error {
		res, err := join.RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		join.MemberID, member.ID, member.Epoch = res.MemberID, res.MemberID, res.Generation
		return kerr.ErrorForCode(res.ErrorCode)
	})
	assignment := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0}}}}
	synced, err := (&kmsg.SyncGroupRequest{
		Group: group, Generation: member.Epoch, MemberID: member.ID, ProtocolType: new("consumer"), Protocol: new("range"),
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: member.ID, MemberAssignment: assignment.AppendTo(nil)}},
	}).RequestWith(callContext(t), cl)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(synced.ErrorCode))
	return member
}
