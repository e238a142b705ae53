package kafka

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLastFailedLookupClosesConnection(t *testing.T) {
	f := newFixture(t)
	for _, s := range f.Shards {
		s.Set(func() { s.LeaderID = "" })
	}
	c := f.dial(t)
	roundTrip(t, c, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "librdkafka", ClientSoftwareVersion: "2"}, &kmsg.ApiVersionsResponse{})
	find := &kmsg.FindCoordinatorRequest{Version: 2, CoordinatorKey: "billing"}
	for range 2 {
		require.Equal(t, codeCoordinatorNotAvailable, roundTrip(t, c, find, &kmsg.FindCoordinatorResponse{}).ErrorCode)
	}
	_, err := c.Write(encodeRequest(find, 1))
	require.NoError(t, err)
	_, err = c.Read(make([]byte, 1))
	require.ErrorIs(t, err, io.EOF)
	require.InDelta(t, 1, testutil.ToFloat64(f.lookupConnections), 0)
}

func TestOtherLookupsKeepConnection(t *testing.T) {
	recent := &kmsg.ApiVersionsRequest{Version: 3}
	for name, tt := range map[string]struct {
		earlier []kmsg.Request
		find    kmsg.FindCoordinatorRequest
		code    int16
	}{
		"successful":       {[]kmsg.Request{recent}, kmsg.FindCoordinatorRequest{Version: 2}, 0},
		"consumer":         {[]kmsg.Request{recent, &kmsg.FetchRequest{}}, kmsg.FindCoordinatorRequest{Version: 2}, codeCoordinatorNotAvailable},
		"transactional id": {[]kmsg.Request{recent}, kmsg.FindCoordinatorRequest{Version: 2, CoordinatorType: transactionKey}, codeCoordinatorNotAvailable},
		"KafkaJS":          {[]kmsg.Request{&kmsg.ApiVersionsRequest{Version: 2}}, kmsg.FindCoordinatorRequest{Version: 2}, codeCoordinatorNotAvailable},
		"Java":             {[]kmsg.Request{recent}, kmsg.FindCoordinatorRequest{Version: 3}, codeCoordinatorNotAvailable},
	} {
		var f failedLookups
		for _, req := range tt.earlier {
			require.NoError(t, f.observe(req, req.ResponseKind()), name)
		}
		for range 2 * librdkafkaLookupAttempts {
			require.NoError(t, f.observe(&tt.find, &kmsg.FindCoordinatorResponse{ErrorCode: tt.code}), name)
		}
	}
}

func TestSilenceAfterAddOffsetsClosesConnection(t *testing.T) {
	recent, add, end := &kmsg.ApiVersionsRequest{Version: 3}, &kmsg.AddOffsetsToTxnRequest{}, &kmsg.EndTxnRequest{}
	for name, tt := range map[string]struct {
		requests []kmsg.Request
		closes   bool
	}{
		"stuck":                       {[]kmsg.Request{recent, add}, true},
		"stuck while writes continue": {[]kmsg.Request{recent, add, end, add, &kmsg.AddPartitionsToTxnRequest{}}, true},
		"committed":                   {[]kmsg.Request{recent, add, add, end}, false},
		"KafkaJS":                     {[]kmsg.Request{&kmsg.ApiVersionsRequest{Version: 2}, add}, false},
		"Java":                        {[]kmsg.Request{recent, &kmsg.AddOffsetsToTxnRequest{Version: 3}}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			closed, start := make(chan time.Time, len(tt.requests)), time.Now()
			f := failedLookups{closeConn: func() { closed <- time.Now() }, closed: newLookupConnectionCounter(nil)}
			for _, req := range tt.requests {
				require.NoError(t, f.observe(req, req.ResponseKind()), name)
			}
			select {
			case at := <-closed:
				require.True(t, tt.closes, name)
				require.Equal(t, sendOffsetsTimeout, at.Sub(start), name)
				require.InDelta(t, 1, testutil.ToFloat64(f.closed), 0, name)
			case <-time.After(time.Hour):
				require.False(t, tt.closes, name)
			}
		})
	}
}
