package kafka

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// shareFixture has the queue "q", which consumes the topic "jobs" of two partitions.
type shareFixture struct {
	*pipeFixture

	t     *testing.T
	topic *fsm.Topic
}

func newShareFixture(t *testing.T, config map[string]string) *shareFixture {
	t.Helper()
	f := &shareFixture{pipeFixture: newPipeFixture(t), t: t}
	f.ServeQueues(f.queues)
	f.topic = f.Meta.CreateTopic(t, "jobs", 2, nil)
	f.Meta.CreateQueue(t, "q", config, "jobs")
	return f
}

// store writes one batch to partition 0.
func (f *shareFixture) store(values ...string) {
	f.StoreBatch(f.t, f.topic.PartitionIDs[0], brokertest.RawBatch(f.t, record.BuilderConfig{ProducerID: -1}, values...))
}

// shareClient is a member with its own connection. Its requests name partition 0.
type shareClient struct {
	net.Conn

	f      *shareFixture
	member string
	epoch  int32 // of the next request
}

func (f *shareFixture) client(member string) *shareClient {
	return &shareClient{Conn: f.connect(f.t, false), f: f, member: member}
}

func (c *shareClient) disconnect() {
	require.NoError(c.f.t, c.Close())
	advance(c.f.t, 2*watchAfter)
}

type shareOption func(*kmsg.ShareFetchRequest)

func waitingMs(ms int32) shareOption { return func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = ms } }

func atEpoch(epoch int32) shareOption {
	return func(r *kmsg.ShareFetchRequest) { r.ShareSessionEpoch = epoch }
}

func acking(first, last int64, action share.Action) shareOption {
	return func(r *kmsg.ShareFetchRequest) {
		p := &r.Topics[0].Partitions[0]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches,
			kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{FirstOffset: first, LastOffset: last, AcknowledgeTypes: []int8{int8(action)}})
	}
}

// listing replaces the partitions of a request by n partitions from first on.
func listing(first, n int32) shareOption {
	return func(r *kmsg.ShareFetchRequest) {
		r.Topics[0].Partitions = make([]kmsg.ShareFetchRequestTopicPartition, n)
		for i := range n {
			r.Topics[0].Partitions[i].Partition = first + i
		}
	}
}

func withoutRecords(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.MaxBytes, r.MaxWaitMillis = 0, 0, 0 }

// send sends a ShareFetch request without reading its response.
func (c *shareClient) send(options ...shareOption) {
	r := &kmsg.ShareFetchRequest{
		Version: 2, GroupID: new("q"), MemberID: &c.member, ShareSessionEpoch: c.epoch, MaxWaitMillis: 500, MaxBytes: 50 << 20, MaxRecords: 500, BatchSize: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: c.f.topic.UUID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	}
	for _, option := range options {
		option(r)
	}
	c.epoch = r.ShareSessionEpoch + 1
	sendRequest(c.f.t, c, r)
	synctest.Wait()
}

func (c *shareClient) receive() *kmsg.ShareFetchResponse {
	return readResponse(c.f.t, c, 1, &kmsg.ShareFetchResponse{Version: 2})
}

func (c *shareClient) fetch(options ...shareOption) *kmsg.ShareFetchResponse {
	c.send(options...)
	return c.receive()
}

// acquire sends a fetch that must succeed, and returns its locked ranges as FIRST-LAST#DELIVERIES.
func (c *shareClient) acquire(options ...shareOption) string {
	return lockedRanges(c.f.t, c.fetch(options...))
}

func lockedRanges(t *testing.T, res *kmsg.ShareFetchResponse) string {
	t.Helper()
	require.Zero(t, res.ErrorCode)
	var ranges []string
	for _, topic := range res.Topics {
		for _, p := range topic.Partitions {
			require.Zero(t, p.ErrorCode)
			require.Zero(t, p.AcknowledgeErrorCode, stringOrEmpty(p.AcknowledgeErrorMessage))
			for _, a := range p.AcquiredRecords {
				ranges = append(ranges, fmt.Sprintf("%d-%d#%d", a.FirstOffset, a.LastOffset, a.DeliveryCount))
			}
		}
	}
	return strings.Join(ranges, " ")
}

// accept sends a ShareAcknowledge request for one record.
func (c *shareClient) accept(offset int64) *kmsg.ShareAcknowledgeResponse {
	batches := []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{{FirstOffset: offset, LastOffset: offset, AcknowledgeTypes: []int8{int8(share.Accept)}}}
	r := &kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: new("q"), MemberID: &c.member, ShareSessionEpoch: c.epoch, Topics: []kmsg.ShareAcknowledgeRequestTopic{
		{TopicID: c.f.topic.UUID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}}},
	}}
	c.epoch++
	return roundTrip(c.f.t, c, r, &kmsg.ShareAcknowledgeResponse{})
}
