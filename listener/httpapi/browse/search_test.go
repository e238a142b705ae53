package browse

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// search runs a search, and returns its matches and all reports of its progress, including the final one.
func (f *fixture) search(ctx context.Context, req SearchRequest) (found []Record, reports []Progress, err error) {
	req.Source = all
	s, err := f.Search(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	defer s.Close()
	err = s.Run(ctx, func(records []Record, p Progress) error {
		found, reports = append(found, records...), append(reports, p)
		return nil
	})
	return found, append(reports, s.Progress()), err
}

// FuzzSearch searches random topics, whose keys are not partitioned by any hash.
func FuzzSearch(f *testing.F) {
	for seed := range uint64(8) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		f := newRandomFixture(t, rand.New(rand.NewPCG(seed, 1)), false)
		for _, backward := range []bool{false, true} {
			req := SearchRequest{Position: Position{Backward: backward}, Filter: Filter{Key: []byte("k3")}, Limit: MaxRecords}
			found, reports, err := f.search(t.Context(), req)
			require.NoError(t, err)
			f.requireRecords(found, backward, func(r record.Record) bool { return string(r.Key) == "k3" })
			last := reports[len(reports)-1]
			require.Equal(t, last.Total, last.Scanned)
			require.Len(t, found, last.Matches)
			stored := 0
			for _, records := range f.stored {
				stored += len(records)
			}
			require.EqualValues(t, stored, last.Examined)

			req.Limit = len(found) + 1 // steps drop matches, and examine their records again
			_, reports, err = f.search(t.Context(), req)
			require.NoError(t, err)
			require.EqualValues(t, stored, reports[len(reports)-1].Examined)

			if req.Limit = len(found); req.Limit > 0 { // a low limit makes the steps end early
				found, _, err = f.search(t.Context(), req)
				require.NoError(t, err)
				f.requireRecords(found, backward, func(r record.Record) bool { return string(r.Key) == "k3" })
			}
		}
	})
}

func TestSearchStopsAtLimit(t *testing.T) {
	f := newFixture(t, 1, true)
	f.write(0, "a1", "b", "A2", "a3")
	found, _, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: true}, Filter: Filter{Text: "a"}, Limit: 2})
	require.NoError(t, err)
	require.Equal(t, "a3 A2", values(found))
}

// Otherwise, each window would download the records after it a second time.
func TestBackwardSearchDoesNotPrefetchWhatItHasScanned(t *testing.T) {
	f := newFixture(t, 1, true)
	for range 100 {
		f.write(0, "a")
	}
	f.Upload(t, f.partition(0).ID, 100)
	_, _, err := f.search(t.Context(), SearchRequest{Position: Position{Backward: true}, Filter: Filter{Text: "b"}, Limit: 1})
	require.NoError(t, err)
	require.Equal(t, []int64{100, 99, 90, 17}, f.history.ends)
}

func TestSearchIsThrottledAndReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		for range 8 {
			f.write(0, strings.Repeat("x", 600<<10))
		}
		ctx, _ := f.asReader(access.Quota{User: "ann", Kind: access.ConsumeBytes, PerSecond: 100 << 10})
		start := time.Now()
		_, reports, err := f.search(ctx, SearchRequest{Filter: Filter{Key: []byte("none")}, Limit: 1})
		require.NoError(t, err)
		took := time.Since(start)
		require.InDelta(t, 48, took.Seconds(), 12)
		require.InDelta(t, int(took/progressInterval), len(reports), 3)
		require.GreaterOrEqual(t, len(slices.CompactFunc(reports, func(a, b Progress) bool { return a.Bytes == b.Bytes })), 8, "the reports show each read")
	})
}

// fromHost returns the context of a caller without credentials.
func fromHost(ctx context.Context, host byte) context.Context {
	return auth.WithCall(ctx, auth.NewCaller(&net.TCPAddr{IP: net.IPv4(127, 0, 0, host)}, false, nil), auth.HTTPAPI+"SearchRecords")
}

func TestOneUserCannotTakeAllSearches(t *testing.T) {
	f := newFixture(t, 1, true)
	ann, _ := f.asReader()
	req := SearchRequest{Source: all, Limit: 1}
	for range MaxSearchesPerUser {
		s, err := f.Search(ann, req)
		require.NoError(t, err)
		t.Cleanup(s.Close)
	}
	_, _, err := f.search(ann, req)
	brokertest.RequireReason(t, reason.TooManyInflightBytes, err)
	_, _, err = f.search(auth.WithCall(t.Context(), auth.SocketCaller(), ""), req)
	require.NoError(t, err)
}

func TestSearchesAreLimitedAndStopWhenCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		f.write(0, "a")
		f.Upload(t, f.partition(0).ID, 1)
		f.History.Hangs = true
		ctx, cancel := context.WithCancel(t.Context())
		errs := make(chan error)
		for host := range byte(MaxSearches + 1) {
			go func() {
				_, _, err := f.search(fromHost(ctx, host), SearchRequest{Limit: 1})
				errs <- err
			}()
		}
		brokertest.RequireReason(t, reason.TooManyInflightBytes, <-errs)
		cancel()
		for range MaxSearches {
			require.ErrorIs(t, <-errs, context.Canceled)
		}

		_, _, err := f.search(t.Context(), SearchRequest{Limit: 1})
		brokertest.RequireReason(t, reason.DeadlineExceeded, err)
	})
}

func TestFilter(t *testing.T) {
	r := &record.Record{Key: []byte("Order-7"), Value: []byte("Größe: XL"), Headers: []record.Header{{Key: "null"}, {Key: "Via", Value: []byte("a=Proxy")}}}
	for _, f := range []Filter{
		{},
		{Key: []byte("Order-7")},
		{HeaderKey: "null"},
		{HeaderKey: "Via", HeaderValue: []byte("a=Proxy")},
		{Text: "oRDER"},
		{Text: "größe: xl"},
		{Text: "GRÖ"},
		{Text: "via"},
		{Text: "PROXY"},
	} {
		require.True(t, newMatcher(f).matches(r), "%+v", f)
	}
	for _, f := range []Filter{
		{Key: []byte("order-7")},
		{Key: []byte{}},
		{HeaderKey: "via"},
		{HeaderKey: "null", HeaderValue: []byte{}},
		{Text: "GRO"},
		{Text: "7Gr"},
		{Key: []byte("Order-7"), Text: "other"},
	} {
		require.False(t, newMatcher(f).matches(r), "%+v", f)
	}
}

func FuzzAppendLower(f *testing.F) {
	var everyByte []byte
	for c := range 256 {
		everyByte = append(everyByte, byte(c))
	}
	f.Add(everyByte)
	f.Add([]byte("@AZ[`az{\xc1\xda@AZ["))
	f.Fuzz(func(t *testing.T, b []byte) {
		want := append([]byte("X"), b...)
		for i, c := range b {
			if c < 0x80 {
				want[i+1] = bytes.ToLower([]byte{c})[0]
			}
		}
		require.Equal(t, want, appendLower([]byte("X"), b))
	})
}
