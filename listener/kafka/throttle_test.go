package kafka

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestFetchQuotaAppliesAcrossConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.createBacklog(t)
		const rate, seconds = 150_000, 20
		f.setQuota(t, access.ConsumeBytes, rate)
		total := 0
		for range seconds * 4 {
			c := f.connect(t, false)
			res := roundTrip(t, c, fetchRequest("backlog", 0, 0, 1), &kmsg.FetchResponse{})
			require.NoError(t, c.Close())
			size := 0
			for _, p := range res.Topics[0].Partitions {
				require.Zero(t, p.ErrorCode)
				size += len(p.RecordBatches)
			}
			require.LessOrEqual(t, size, 2*rate)
			require.Positive(t, res.ThrottleMillis)
			total += size
			advance(t, time.Second/4)
		}
		require.InDelta(t, rate*seconds, total, 3*rate)
	})
}

// If several fetches are waiting and a new record puts the user over quota, only one of the fetches returns the record.
func TestFetchQuotaAppliesToWaitingFetches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
		f.setQuota(t, access.ConsumeBytes, 20_000)
		r := fetchRequest("t", 0, 0)
		r.MaxWaitMillis = 30_000
		conns := make([]net.Conn, 20)
		for i := range conns {
			conns[i] = f.connect(t, false)
			sendRequest(t, conns[i], r)
		}
		synctest.Wait()
		f.Store(t, id, strings.Repeat("x", 50_000))
		served := 0
		for _, c := range conns {
			served += min(len(readResponse(t, c, 1, &kmsg.FetchResponse{Version: 12}).Topics[0].Partitions[0].RecordBatches), 1)
		}
		require.Equal(t, 1, served)
	})
}

func TestProduceQuotaAppliesAcrossConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.Meta.CreateTopic(t, "t", 1, nil)
		f.setQuota(t, access.ProduceBytes, 30_000)
		r, started := produceRequest(strings.Repeat("x", 90_000)), time.Now()
		require.Positive(t, roundTrip(t, f.connect(t, false), r, &kmsg.ProduceResponse{}).ThrottleMillis)
		// Connections that arrive together are admitted one after the other.
		finished := make(chan time.Duration)
		for range 5 {
			c := f.connect(t, false)
			go func() {
				_, _ = c.Write(encodeRequest(r, 1))
				_, _ = c.Read(make([]byte, 1))
				finished <- time.Since(started)
			}()
		}
		for i := range 5 {
			require.InDelta(t, 2+3*i, (<-finished).Seconds(), 0.2)
		}
	})
}

func TestRequestQuotaAppliesAcrossConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		f.setQuota(t, access.Requests, 4)
		started := time.Now()
		for range 45 {
			roundTrip(t, f.connect(t, false), kmsg.NewPtrMetadataRequest(), &kmsg.MetadataResponse{})
		}
		require.InDelta(t, 10, time.Since(started).Seconds(), 0.5)
	})
}

// Versions that support THROTTLING_QUOTA_EXCEEDED get that code and a throttle time. Older versions are served and then
// throttled.
func TestMutationQuotaByVersion(t *testing.T) {
	type mutation func(t *testing.T, c net.Conn, version int16, topic string) (code int16, throttleMillis int32)
	for name, c := range map[string]struct {
		strictSince int16
		existing    uint32 // initial partition count of the topics
		mutate      mutation
	}{
		"CreateTopics": {6, 0, func(t *testing.T, c net.Conn, version int16, topic string) (int16, int32) {
			t.Helper()
			r := &kmsg.CreateTopicsRequest{Version: version, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: topic, NumPartitions: 12, ReplicationFactor: -1}}}
			res := roundTrip(t, c, r, &kmsg.CreateTopicsResponse{})
			return res.Topics[0].ErrorCode, res.ThrottleMillis
		}},
		"DeleteTopics": {5, 12, func(t *testing.T, c net.Conn, version int16, topic string) (int16, int32) {
			t.Helper()
			res := roundTrip(t, c, &kmsg.DeleteTopicsRequest{Version: version, TopicNames: []string{topic}}, &kmsg.DeleteTopicsResponse{})
			return res.Topics[0].ErrorCode, res.ThrottleMillis
		}},
		"CreatePartitions": {3, 1, func(t *testing.T, c net.Conn, version int16, topic string) (int16, int32) {
			t.Helper()
			r := &kmsg.CreatePartitionsRequest{Version: version, TimeoutMillis: 5000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 13}}}
			res := roundTrip(t, c, r, &kmsg.CreatePartitionsResponse{})
			return res.Topics[0].ErrorCode, res.ThrottleMillis
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newPipeFixture(t)
				for i := 0; i < 4 && c.existing > 0; i++ {
					f.Meta.CreateTopic(t, fmt.Sprint("t", i), c.existing, nil)
				}
				f.setQuota(t, access.Partitions, 2)
				conn, started := f.connect(t, false), time.Now()
				expect := func(version int16, topic string, code int16, throttleMillis int32, at time.Duration) {
					t.Helper()
					gotCode, gotThrottle := c.mutate(t, conn, version, topic)
					require.Equal(t, []any{code, throttleMillis, at}, []any{gotCode, gotThrottle, time.Since(started)})
				}
				expect(c.strictSince, "t0", 0, 0, 0)
				expect(c.strictSince, "t1", codeQuotaExceeded, 5000, 0)
				expect(c.strictSince, "t1", 0, 0, 5*time.Second)
				expect(c.strictSince-1, "t2", 0, 12_000, 5*time.Second)
				expect(c.strictSince-1, "t3", 0, 6000, 17*time.Second)
			})
		})
	}
}
