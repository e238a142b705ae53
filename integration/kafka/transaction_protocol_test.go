package kafka_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// These cases either differ from Apache Kafka on purpose, or are too slow to run against it.
func TestTransactionProtocol(t *testing.T) {
	t.Parallel()
	_, addr := startSingleNode(t, nil)
	start := func(t *testing.T, name string, versions requestVersions) *session {
		t.Helper()
		s := newSession(t, addr, name, versions)
		s.must(s.init())
		return s
	}
	t.Run("RequireStable", func(t *testing.T) {
		s := start(t, "stable", v2Versions)
		s.must(s.commitOffset(7))
		offset, code := s.fetchOffset(false)
		require.Equal(t, []any{int64(-1), "NONE"}, []any{offset, code})
		_, code = s.fetchOffset(true)
		require.Equal(t, "UNSTABLE_OFFSET_COMMIT", code)
		batched := offsetFetch(true)(s.name).(*kmsg.OffsetFetchRequest)
		batched.Version, batched.RequireStable = 9, true
		partitions := request(t, addr, batched).(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions
		require.Equal(t, []string{"UNSTABLE_OFFSET_COMMIT", "NONE"}, []string{codeName(partitions[0].ErrorCode), codeName(partitions[1].ErrorCode)})
		s.must(s.end(true))
		require.EqualValues(t, 7, s.stableOffset())
	})
	t.Run("Flink resumes a commit in the first protocol", func(t *testing.T) {
		s := start(t, "resume", v2Versions)
		s.begin()
		resumed := *s
		resumed.versions = v1Versions
		s.must(s.end(true))
		s.must(resumed.end(true))
		require.Equal(t, "INVALID_TXN_STATE", resumed.end(false))
		s.begin()
		resumed = *s
		resumed.versions = v1Versions
		s.must(resumed.end(true))
		s.must(resumed.end(true))
		require.Equal(t, "CompleteCommit", s.describe().State)
	})
	t.Run("timeout", func(t *testing.T) {
		for name, versions := range map[string]requestVersions{"timeout-v1": v1Versions, "timeout-v2": v2Versions} {
			s := newSession(t, addr, name, versions)
			s.timeoutMs = 1
			s.must(s.init())
			s.must(s.addPartition())
			s.await("the timeout", func() bool { return s.describe().State == "CompleteAbort" })
			require.Equal(t, "INVALID_PRODUCER_EPOCH", s.write())
			require.Equal(t, "PRODUCER_FENCED", s.end(true))
			s.timeoutMs = 600_000
			s.must(s.initAs(s.producerID, s.epoch))
			require.NotZero(t, s.epoch)
		}
	})
	t.Run("WriteTxnMarkers", func(t *testing.T) {
		s := start(t, "markers", v1Versions)
		s.begin()
		s.must(s.addGroup())
		s.must(s.commitOffset(1))
		require.Equal(t, "INVALID_REQUEST", s.writeMarker(true))
		other := *s
		other.epoch++
		require.Equal(t, "INVALID_PRODUCER_EPOCH", other.writeMarker(false))
		require.Zero(t, s.transactionStart())
		s.must(s.writeMarker(false))
		require.EqualValues(t, -1, s.transactionStart())
		require.EqualValues(t, -1, s.stableOffset(), "the whole transaction must be aborted")
		require.Equal(t, "PRODUCER_FENCED", s.end(true))
		s.must(s.writeMarker(false))
	})
	t.Run("the first batch of an epoch starts at sequence 0", func(t *testing.T) {
		s := start(t, "sequence", v2Versions)
		require.Equal(t, "OUT_OF_ORDER_SEQUENCE_NUMBER", s.write(fromProducer(s.producerID, s.epoch, 1)))
		s.must(s.write())
	})
	t.Run("invalid names", func(t *testing.T) {
		s := start(t, "names", v1Versions)
		r := s.addGroupRequest().(*kmsg.AddOffsetsToTxnRequest)
		r.Group = "\xff"
		_, code := s.send(s.coordinator, r)
		require.Equal(t, "INVALID_GROUP_ID", code)
		s.name = "\xff"
		require.Equal(t, "INVALID_REQUEST", s.init())
		require.Equal(t, "INVALID_REQUEST", s.end(true))
	})
	t.Run("the longest id that the protocol can encode", func(t *testing.T) {
		s := start(t, "longest", v1Versions)
		s.name = strings.Repeat("x", 1<<15-1)
		s.must(s.init())
		s.must(s.addGroup())
		s.must(s.end(true))
	})
}
