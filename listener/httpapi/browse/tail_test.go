package browse

import (
	"context"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

func (f *fixture) tail(req TailRequest) *Tail {
	f.t.Helper()
	req.Source = all
	tail, err := f.Tail(f.t.Context(), req)
	require.NoError(f.t, err)
	return tail
}

func (f *fixture) next(tail *Tail) TailEvent {
	f.t.Helper()
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()
	event, err := tail.Next(ctx)
	require.NoError(f.t, err)
	return event
}

// Every event is read by a new tail, which resumes from the cursor of the previous one.
func TestTailLosesNothingAcrossResumes(t *testing.T) {
	for _, replicas := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 3, replicas)
			f.write(0, "old match")
			req := TailRequest{Filter: Filter{Text: "MATCH"}}
			req.Cursor = f.tail(req).Cursor()
			for i := range int32(9) {
				f.write(i%3, slices.Repeat([]string{"match", "other"}, 300)...)
			}
			var got []Record
			for len(got) < 9*300 {
				tail := f.tail(req)
				event := f.next(tail)
				require.Zero(t, event.Skipped)
				got, req.Cursor = append(got, event.Records...), tail.Cursor()
			}
			f.requireRecords(got, false, func(r record.Record) bool { return string(r.Value) == "match" })

			start := time.Now()
			time.AfterFunc(12*time.Second, func() { f.write(2, "late match") })
			require.Equal(t, "late match", values(f.next(f.tail(req)).Records))
			require.InDelta(t, 12, time.Since(start).Seconds(), 0.2)
		})
	}
}

func TestSampledTailCountsWhatItSkips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 2, true)
		tail := f.tail(TailRequest{MaxPerSecond: 10})
		start, sent, skipped := time.Now(), 0, int64(0)
		for round := range 50 {
			f.write(0, slices.Repeat([]string{"x"}, 99)...)
			f.write(1, strconv.Itoa(round))
			event := f.next(tail)
			require.Equal(t, strconv.Itoa(round), string(event.Records[len(event.Records)-1].Value), "the newest record comes last")
			sent, skipped = sent+len(event.Records), skipped+event.Skipped
		}
		require.EqualValues(t, 50*100, int64(sent)+skipped)
		require.InDelta(t, 10+10*time.Since(start).Seconds(), sent, 1)
	})
}

func TestSampledTailLocatesWhatItSkips(t *testing.T) {
	f := newFixture(t, 2, true)
	f.write(1, "old")
	tail := f.tail(TailRequest{MaxPerSecond: 2})
	f.write(1, "a", "b", "c", "d", "e")
	require.Equal(t, []UnreadRange{{Partition: 1, From: 1, To: 4}}, f.next(tail).Unread)
}

func TestTailReportsDeletedRecords(t *testing.T) {
	f := newFixture(t, 1, true)
	tails := []*Tail{f.tail(TailRequest{}), f.tail(TailRequest{MaxPerSecond: 10})}
	f.write(0, "a", "b", "c")
	f.trim(0, 2)
	for _, tail := range tails {
		event := f.next(tail)
		require.Equal(t, "c", values(event.Records))
		require.EqualValues(t, 2, event.Skipped)
	}
}

func TestIdleTailEnds(t *testing.T) {
	for want, end := range map[reason.Reason]func(f *fixture, revoke func()){
		reason.PermissionDenied: func(_ *fixture, revoke func()) { revoke() },
		reason.ShuttingDown:     func(f *fixture, _ func()) { f.broker.Reader().EndPolls() },
		reason.TopicNotFound:    func(f *fixture, _ func()) { f.Meta.RecreateTopic(f.t, "t", 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, 1, true)
			ctx, revoke := f.asReader()
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			tail, err := f.Tail(ctx, TailRequest{Source: all})
			require.NoError(t, err)
			time.AfterFunc(time.Second, func() { end(f, revoke) })
			_, err = tail.Next(ctx)
			brokertest.RequireReason(t, want, err)
		})
	}
}

func TestTailAdvancesItsCursorWithoutMatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, true)
		tail := f.tail(TailRequest{Filter: Filter{Text: "match"}})
		f.write(0, "other")
		require.Zero(t, f.next(tail))
		require.Equal(t, f.tail(TailRequest{}).Cursor(), tail.Cursor())
	})
}

func TestRoundOfTailDividesItsBytesAmongPartitions(t *testing.T) {
	const partitions, batchBytes = 4, 1 << 20
	f := newFixture(t, partitions, true)
	tail := f.tail(TailRequest{Filter: Filter{Key: []byte("none")}})
	for i := range int32(tailRoundBytes/batchBytes + partitions) {
		f.store(i%partitions, record.Record{Value: make([]byte, batchBytes)})
	}
	_, err := tail.round(t.Context())
	require.NoError(t, err)
	require.Equal(t, []int64{4, 4, 4, 4}, tail.offsets)
	require.True(t, tail.behind)
}
