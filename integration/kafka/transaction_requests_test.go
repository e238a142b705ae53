package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// requestVersions holds the version in which a transactional producer sends each request.
type requestVersions struct{ initProducerID, addPartitions, addOffsets, commitOffsets, end, produce int16 }

var (
	// oldestVersions predate PRODUCER_FENCED and TRANSACTION_ABORTABLE.
	oldestVersions = requestVersions{produce: 3}
	// v1Versions are the newest versions of the first transaction protocol, and v2Versions are those of the second.
	v1Versions = requestVersions{initProducerID: 5, addPartitions: 3, addOffsets: 4, commitOffsets: 4, end: 4, produce: 11}
	v2Versions = requestVersions{initProducerID: 5, addPartitions: 3, addOffsets: 4, commitOffsets: 5, end: 5, produce: 12}
)

// session is a transactional producer that sends individual requests, each on a new connection. Its transactional id,
// its topic and its consumer group have the same name. A copy of a session acts as an older instance of the producer.
type session struct {
	t          *testing.T
	addr, name string
	versions   requestVersions
	timeoutMs  int32
	producerID int64
	epoch      int16
	// sequence is the sequence number of the next record for partition 0.
	sequence int32
}

// newSession creates a topic with one partition, and returns a producer that is not initialized.
func newSession(t *testing.T, addr, name string, versions requestVersions) *session {
	t.Helper()
	s := &session{t: t, addr: addr, name: name, versions: versions, timeoutMs: 600_000, producerID: -1, epoch: -1}
	newTopic(t, addr, name, 1)
	s.await("the topic", func() bool {
		r := listOffsets(-1)(name)
		r.SetVersion(5)
		return request(t, s.leader(), r).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode == 0
	})
	return s
}

func (s *session) await(what string, done func() bool) {
	s.t.Helper()
	harness.Eventually(s.t, syncTimeout, what, func(context.Context) error {
		if !done() {
			return fmt.Errorf("%s is not ready for %s", what, s.name)
		}
		return nil
	})
}

// find returns the address of the coordinator of the given type.
func (s *session) find(kind int8) (addr string) {
	s.await("the coordinator", func() bool {
		res := request(s.t, s.addr, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: s.name, CoordinatorType: kind}).(*kmsg.FindCoordinatorResponse)
		addr = hostPort(res.Host, res.Port)
		return res.ErrorCode == 0
	})
	return addr
}

func (s *session) coordinator() string      { return s.find(1) }
func (s *session) groupCoordinator() string { return s.find(0) }

func (s *session) leader() (addr string) {
	s.await("the leader", func() bool {
		res := request(s.t, s.addr, &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}}).(*kmsg.MetadataResponse)
		for _, b := range res.Brokers {
			if p := res.Topics[0].Partitions; len(p) > 0 && b.NodeID == p[0].Leader {
				addr = hostPort(b.Host, b.Port)
			}
		}
		return addr != ""
	})
	return addr
}

// firstCode returns the first error code in a response.
func firstCode(res kmsg.Response) int16 {
	switch r := res.(type) {
	case *kmsg.InitProducerIDResponse:
		return r.ErrorCode
	case *kmsg.AddPartitionsToTxnResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		return r.ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.EndTxnResponse:
		return r.ErrorCode
	case *kmsg.ProduceResponse:
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetFetchResponse:
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.DescribeTransactionsResponse:
		return r.TransactionStates[0].ErrorCode
	case *kmsg.ListTransactionsResponse:
		return r.ErrorCode
	case *kmsg.WriteTxnMarkersResponse:
		return r.Markers[0].Topics[0].Partitions[0].ErrorCode
	default:
		panic(fmt.Sprintf("unexpected response %T", res))
	}
}

// codeName returns Kafka's name for an error code.
func codeName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kerr.TypedErrorForCode(code).Message
}

// temporaryCodes are the error codes after which a session retries.
var temporaryCodes = []int16{
	kerr.ConcurrentTransactions.Code, kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code, kerr.NotCoordinator.Code,
	kerr.NotEnoughReplicas.Code, kerr.NotLeaderForPartition.Code,
}

// send sends a request until its response is final, and returns the response and the name of its first error code.
func (s *session) send(to func() string, req kmsg.Request) (res kmsg.Response, code string) {
	s.t.Helper()
	s.await(kmsg.NameForKey(req.Key()), func() bool {
		res = request(s.t, to(), req)
		return !slices.Contains(temporaryCodes, firstCode(res))
	})
	return res, codeName(firstCode(res))
}

func (s *session) must(code string) {
	s.t.Helper()
	require.Equal(s.t, "NONE", code)
}

// init initializes the id as a new instance of the producer.
func (s *session) init() string { return s.initAs(-1, -1) }

func (s *session) initAs(producerID int64, epoch int16) string {
	res, code := s.send(s.coordinator, s.initRequest(producerID, epoch))
	if r := res.(*kmsg.InitProducerIDResponse); r.ErrorCode == 0 {
		s.producerID, s.epoch, s.sequence = r.ProducerID, r.ProducerEpoch, 0
	}
	return code
}

func (s *session) initRequest(producerID int64, epoch int16) kmsg.Request {
	return &kmsg.InitProducerIDRequest{
		Version: s.versions.initProducerID, TransactionalID: &s.name, TransactionTimeoutMillis: s.timeoutMs, ProducerID: producerID, ProducerEpoch: epoch,
	}
}

func (s *session) addPartitionsRequest(partitions ...int32) kmsg.Request {
	return &kmsg.AddPartitionsToTxnRequest{
		Version: s.versions.addPartitions, TransactionalID: s.name, ProducerID: s.producerID, ProducerEpoch: s.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.name, Partitions: partitions}},
	}
}

func (s *session) addPartition() (code string) {
	s.await("the coordinator's metadata", func() bool {
		_, code = s.send(s.coordinator, s.addPartitionsRequest(0))
		return code != kerr.UnknownTopicOrPartition.Message
	})
	return code
}

func (s *session) addGroupRequest() kmsg.Request {
	return &kmsg.AddOffsetsToTxnRequest{Version: s.versions.addOffsets, TransactionalID: s.name, ProducerID: s.producerID, ProducerEpoch: s.epoch, Group: s.name}
}

func (s *session) addGroup() string {
	_, code := s.send(s.coordinator, s.addGroupRequest())
	return code
}

// write writes one transactional record. The changes apply after the producer's fields are set.
func (s *session) write(changes ...func(*batchDraft)) string {
	changes = append([]func(*batchDraft){batchAttributes(0x10), fromProducer(s.producerID, s.epoch, s.sequence)}, changes...)
	r := produce(0, encodeBatch(1, changes...))(s.name).(*kmsg.ProduceRequest)
	r.Version, r.TransactionID = s.versions.produce, &s.name
	res, code := s.send(s.leader, r)
	if firstCode(res) == 0 {
		s.sequence++
	}
	return code
}

// begin starts a transaction with one record.
func (s *session) begin() {
	s.t.Helper()
	if s.versions != v2Versions {
		s.must(s.addPartition())
	}
	s.must(s.write())
}

func (s *session) commitOffsetRequest(offset int64) *kmsg.TxnOffsetCommitRequest {
	return &kmsg.TxnOffsetCommitRequest{
		Version: s.versions.commitOffsets, TransactionalID: s.name, Group: s.name, ProducerID: s.producerID, ProducerEpoch: s.epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: s.name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}},
	}
}

func (s *session) commitOffset(offset int64) (code string) {
	s.await("the group coordinator's metadata", func() bool {
		_, code = s.send(s.groupCoordinator, s.commitOffsetRequest(offset))
		return code != kerr.UnknownTopicOrPartition.Message
	})
	return code
}

// fetchOffset returns the group's offset and the name of the error code.
func (s *session) fetchOffset(requireStable bool) (offset int64, code string) {
	res, code := s.send(s.groupCoordinator, &kmsg.OffsetFetchRequest{
		Version: 7, Group: s.name, RequireStable: requireStable, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: s.name, Partitions: []int32{0}}},
	})
	return res.(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].Offset, code
}

// stableOffset waits until the group has no pending offset, and returns its offset.
func (s *session) stableOffset() (offset int64) {
	s.await("a stable offset", func() bool {
		var code string
		offset, code = s.fetchOffset(true)
		return code == "NONE"
	})
	return offset
}

func (s *session) endRequest(commit bool) kmsg.Request {
	return &kmsg.EndTxnRequest{Version: s.versions.end, TransactionalID: s.name, ProducerID: s.producerID, ProducerEpoch: s.epoch, Commit: commit}
}

// end ends the transaction, and continues with the epoch in the response if there is one.
func (s *session) end(commit bool) string {
	res, code := s.send(s.coordinator, s.endRequest(commit))
	if r := res.(*kmsg.EndTxnResponse); r.ErrorCode == 0 && s.versions == v2Versions {
		s.producerID, s.epoch, s.sequence = r.ProducerID, r.ProducerEpoch, 0
	}
	return code
}

// describe waits until the id has no transaction that is completing, and returns its description.
func (s *session) describe() (state kmsg.DescribeTransactionsResponseTransactionState) {
	s.await("the markers", func() bool {
		res, _ := s.send(s.coordinator, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{s.name}})
		state = res.(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
		return !slices.Contains([]string{"PrepareCommit", "PrepareAbort", "PrepareEpochFence"}, state.State)
	})
	return state
}

// transactionStart returns the offset at which the producer's open transaction starts in the partition, or -1.
func (s *session) transactionStart() int64 {
	producers := request(s.t, s.leader(), describeProducersOf(0)(s.name)).(*kmsg.DescribeProducersResponse).Topics[0].Partitions[0].ActiveProducers
	require.Len(s.t, producers, 1)
	return producers[0].CurrentTxnStartOffset
}

// writeMarker sends the request with which kafka-transactions aborts a transaction.
func (s *session) writeMarker(commit bool) string {
	_, code := s.send(s.leader, &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		ProducerID: s.producerID, ProducerEpoch: s.epoch, Committed: commit, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: s.name, Partitions: []int32{0}}},
	}}})
	return code
}
