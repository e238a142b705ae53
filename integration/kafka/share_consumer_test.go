package kafka_test

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/storage/record"
)

// The acknowledge types.
const (
	ackGap int8 = iota
	ackAccept
	ackRelease
	ackReject
	ackRenew
)

type ackRange = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch

func acks(first, last int64, types ...int8) ackRange {
	return ackRange{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

// deliveryRun is a scenario with one share group and one partition. The group and the topic have the same name.
type deliveryRun struct {
	transcript

	peer peer
	id   [16]byte
}

// newDeliveryRun creates a topic, and a share group that starts at its beginning. configs are pairs of names and values.
func newDeliveryRun(t *testing.T, p peer, configs ...string) *deliveryRun {
	t.Helper()
	d := &deliveryRun{transcript: transcript{session: newSession(t, p.addr, p.name, v2Versions)}, peer: p}
	d.id = topicID(t, d.leader(), p.name)
	for i := 0; i < len(configs); i += 2 {
		d.configure(configs[i], configs[i+1])
	}
	d.await("the share group", func() bool {
		res := request(t, d.groupCoordinator(), &kmsg.AlterShareGroupOffsetsRequest{GroupID: p.name, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: p.name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{}}},
		}}).(*kmsg.AlterShareGroupOffsetsResponse)
		return res.ErrorCode == 0 && res.Topics[0].Partitions[0].ErrorCode == 0
	})
	return d
}

// configure sets a config of the group, and waits until the partition's leader has it.
func (d *deliveryRun) configure(name, value string) {
	require.Zero(d.t, alterResource(kmsg.ConfigResourceTypeGroupConfig, "NAME", configOp{Name: name, Value: &value})(d.t, d.peer), name)
	d.await(name, func() bool {
		res := d.peer.request(d.t, d.leader(), &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
			{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: d.name, ConfigNames: []string{name}},
		}}).(*kmsg.DescribeConfigsResponse)
		return *res.Resources[0].Configs[0].Value == value
	})
}

// store writes one batch for each number of records.
func (d *deliveryRun) store(sizes ...int32) {
	for _, n := range sizes {
		r := produce(0, encodeBatch(n, func(b *batchDraft) { b.records[0].Headers = []kmsg.Header{{Key: "trace", Value: []byte("1")}} }))(d.name)
		r.SetVersion(9)
		_, code := d.send(d.leader, r)
		d.must(code)
	}
}

// shareConsumer has a share session on its own connection. It never joins the group.
type shareConsumer struct {
	*deliveryRun

	conn    net.Conn
	member  string
	version int16
	next    int32 // the epoch of the next request
}

// consumer connects to the partition's leader.
func (d *deliveryRun) consumer(member string) *shareConsumer {
	return &shareConsumer{deliveryRun: d, conn: handshake(d.t, d.leader()), member: member, version: 2}
}

type shareFetchOption func(*kmsg.ShareFetchRequest)

func upTo(n int32) shareFetchOption { return func(r *kmsg.ShareFetchRequest) { r.MaxRecords = n } }

func exactly(n int32) shareFetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode = n, 1 }
}

func inEpoch(epoch int32) shareFetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.ShareSessionEpoch = epoch }
}

// briefly is for a fetch that is expected to find no records.
func briefly(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 50 }

func noRecords(r *kmsg.ShareFetchRequest) {
	r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.MaxRecords = 0, 0, 0, 0
}

func carrying(a ackRange) shareFetchOption {
	return func(r *kmsg.ShareFetchRequest) {
		p := &r.Topics[0].Partitions[0]
		p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(a))
	}
}

func (c *shareConsumer) fetchResponse(options ...shareFetchOption) *kmsg.ShareFetchResponse {
	r := &kmsg.ShareFetchRequest{
		Version: c.version, GroupID: &c.name, MemberID: &c.member, ShareSessionEpoch: c.next,
		MaxWaitMillis: 20_000, MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 500, BatchSize: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: c.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	}
	for _, option := range options {
		option(r)
	}
	response, err := roundTrip(c.conn, r)
	require.NoError(c.t, err)
	res := response.(*kmsg.ShareFetchResponse)
	if res.ErrorCode == 0 {
		c.next = r.ShareSessionEpoch + 1
	}
	return res
}

// fetch returns the errors, the locked ranges with their delivery counts, and the number of records that were sent.
func (c *shareConsumer) fetch(options ...shareFetchOption) []string {
	res := c.fetchResponse(options...)
	out := []string{codeName(res.ErrorCode)}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 || p.AcknowledgeErrorCode != 0 {
				out = append(out, "fetch "+codeName(p.ErrorCode), "acknowledge "+codeName(p.AcknowledgeErrorCode))
			}
			for _, a := range p.AcquiredRecords {
				out = append(out, fmt.Sprintf("%d-%d#%d", a.FirstOffset, a.LastOffset, a.DeliveryCount))
			}
			if len(p.Records) > 0 {
				out = append(out, fmt.Sprint("of ", record.CountRecords(p.Records)))
			}
		}
	}
	return out
}

// poll fetches until it has records. Apache Kafka does not always wake a waiting fetch when a session ends.
func (c *shareConsumer) poll() (got []string) {
	c.await("records", func() bool {
		got = c.fetch(briefly)
		return strings.Contains(fmt.Sprint(got), "#")
	})
	return got
}

func (c *shareConsumer) acknowledge(ranges ...ackRange) []string {
	return c.acknowledgeWith(func(*kmsg.ShareAcknowledgeRequest) {}, ranges...)
}

func (c *shareConsumer) renew(ranges ...ackRange) []string {
	return c.acknowledgeWith(func(r *kmsg.ShareAcknowledgeRequest) { r.IsRenewAck = true }, ranges...)
}

func (c *shareConsumer) acknowledgeIn(epoch int32, ranges ...ackRange) []string {
	return c.acknowledgeWith(func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = epoch }, ranges...)
}

// acknowledgeWith returns the error of the request, the lock duration, and the error of each partition.
func (c *shareConsumer) acknowledgeWith(change func(*kmsg.ShareAcknowledgeRequest), ranges ...ackRange) []string {
	r := &kmsg.ShareAcknowledgeRequest{Version: c.version, GroupID: &c.name, MemberID: &c.member, ShareSessionEpoch: c.next}
	if len(ranges) > 0 {
		r.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: c.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: ranges}}}}
	}
	change(r)
	response, err := roundTrip(c.conn, r)
	require.NoError(c.t, err)
	res := response.(*kmsg.ShareAcknowledgeResponse)
	if res.ErrorCode == 0 {
		c.next = r.ShareSessionEpoch + 1
	}
	out := []string{codeName(res.ErrorCode), fmt.Sprint(res.AcquisitionLockTimeoutMillis, "ms")}
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			out = append(out, codeName(p.ErrorCode))
		}
	}
	return out
}
