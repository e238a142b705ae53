package history

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const deleteRetention = time.Minute

var compacted = Cleanup{Compacted: true, DeleteRetention: deleteRetention}

// advanceClock advances the virtual clock of a synctest bubble.
func advanceClock(d time.Duration) { <-time.After(d) }

// newCleanedLog returns a log with the acknowledged records 0:a=1, 1:b=1, 2:a=2, 3:b (a tombstone) and 4:c=1.
func newCleanedLog(h *History, cleanup Cleanup) *CleanedLog {
	h.AddCleanedLog(p0, cleanup)
	l := h.CleanedLog(p0)
	for _, text := range []string{"a=1", "b=1", "a=2", "b", "c=1"} {
		appendAcked(l, false, text)
	}
	return l
}

func appendAcked(l *CleanedLog, durable bool, text string) {
	key, value, _ := strings.Cut(text, "=")
	op := l.Append(durable, KeyedRecord{Key: key, Value: value})
	op.OK(op.base)
}

// pageOf returns a response with the written records at the given offsets.
func pageOf(l *CleanedLog, from, next int64, offsets ...int64) Page {
	p := Page{Node: "n1", From: from, Next: next, HighWatermark: int64(len(l.records))}
	for _, offset := range offsets {
		p.Records = append(p.Records, l.records[offset].KeyedRecord)
	}
	return p
}

func violationKinds(h *History) (kinds []Kind) {
	for _, v := range h.Check() {
		kinds = append(kinds, v.Kind)
	}
	return kinds
}

func TestCleanedLog(t *testing.T) {
	scan := func(offsets ...int64) func(*CleanedLog) {
		return func(l *CleanedLog) { l.FinalScan().Received(pageOf(l, 0, 5, offsets...)) }
	}
	later := func(f func(*CleanedLog)) func(*CleanedLog) {
		return func(l *CleanedLog) { advanceClock(deleteRetention); f(l) }
	}
	startsAt2 := func(l *CleanedLog) {
		p := pageOf(l, 2, 5, 2, 3, 4)
		p.LogStart = 2
		l.Scan().Received(p)
	}
	missesTombstone := func(took time.Duration) func(*CleanedLog) {
		return later(func(l *CleanedLog) {
			s := l.Scan()
			s.Received(pageOf(l, 0, 2, 0, 1))
			advanceClock(took)
			s.Received(pageOf(l, 2, 5, 2, 4))
		})
	}
	replacedWhileSuspended := func(resumed bool) func(*CleanedLog) {
		return func(l *CleanedLog) {
			resume := l.SuspendCompaction()
			appendAcked(l, false, "c=2")
			if resumed {
				resume()
			}
			l.Scan().Received(pageOf(l, 0, 6, 2, 3, 5))
		}
	}
	for name, tc := range map[string]struct {
		cleanup Cleanup
		run     func(*CleanedLog)
		want    []Kind
	}{
		"nothing is removed":               {compacted, scan(0, 1, 2, 3, 4), nil},
		"replaced records are removed":     {compacted, scan(2, 3, 4), nil},
		"an expired tombstone is removed":  {compacted, later(scan(2, 4)), nil},
		"a young tombstone is removed":     {compacted, scan(2, 4), []Kind{Lost}},
		"a current value is removed":       {compacted, later(scan(3, 4)), []Kind{Lost}},
		"the last record is removed":       {compacted, scan(2, 3), []Kind{Lost}},
		"a plain topic is compacted":       {Cleanup{}, scan(1, 2, 3, 4), []Kind{Lost}},
		"compaction is off":                {compacted, replacedWhileSuspended(false), []Kind{Lost}},
		"compaction is on again":           {compacted, replacedWhileSuspended(true), nil},
		"expired records are removed":      {Cleanup{Retention: deleteRetention}, later(startsAt2), nil},
		"young records are removed":        {Cleanup{Retention: deleteRetention}, startsAt2, []Kind{Lost}},
		"records without retention expire": {compacted, later(startsAt2), []Kind{Lost}},
		"a fast reader misses a tombstone": {compacted, missesTombstone(deleteRetention), []Kind{Stale}},
		"a slow reader misses a tombstone": {compacted, missesTombstone(deleteRetention + time.Second), nil},
		"records are out of order":         {compacted, scan(2, 1, 3, 4), []Kind{Reordered}},
		"a record is removed before its replacement is written": {compacted, func(l *CleanedLog) {
			l.Scan().Received(pageOf(l, 0, 5, 3, 4))
			appendAcked(l, false, "a=3")
		}, []Kind{Lost}},
		"a value changes": {compacted, func(l *CleanedLog) {
			p := pageOf(l, 0, 5, 2, 3, 4)
			p.Records[0].Value = "1"
			l.Scan().Received(p)
		}, []Kind{Changed}},
		"a retry gets new offsets": {compacted, func(l *CleanedLog) { l.Append(false, KeyedRecord{Key: "d"}).OK(6) }, []Kind{Changed}},
		"a record was never written": {compacted, func(l *CleanedLog) {
			l.Scan().Received(Page{From: 5, Next: 6, HighWatermark: 6, Records: []KeyedRecord{{Offset: 5, Key: "d"}}})
		}, []Kind{Phantom}},
		"a response skips the end":  {compacted, func(l *CleanedLog) { l.Scan().Received(pageOf(l, 5, 7)) }, []Kind{Gap}},
		"the end is empty":          {compacted, func(l *CleanedLog) { l.Scan().Received(pageOf(l, 5, 5)) }, nil},
		"a response is stuck":       {compacted, func(l *CleanedLog) { l.Scan().Received(pageOf(l, 0, 0)) }, []Kind{Stuck}},
		"a gap ends a response":     {compacted, func(l *CleanedLog) { l.Scan().Received(pageOf(l, 0, 2)) }, []Kind{Stuck}},
		"the final scan ends early": {compacted, func(l *CleanedLog) { l.FinalScan().Received(pageOf(l, 0, 4, 2, 3)) }, []Kind{Lost}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := New()
				tc.run(newCleanedLog(h, tc.cleanup))
				require.Equal(t, tc.want, violationKinds(h))
			})
		})
	}
}

func TestRemovedTombstonesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := New()
		l := newCleanedLog(h, compacted)
		advanceClock(deleteRetention)
		for range 2 {
			l.Scan().Received(pageOf(l, 0, 5, 2, 4))
		}
		require.Empty(t, h.Check())
		require.Equal(t, 1, h.RemovedTombstones())
	})
}

func TestInventory(t *testing.T) {
	for name, tc := range map[string]struct {
		listed, stored []string
		want           []Kind
	}{
		"the unlisted object is deleted":   {[]string{"a"}, []string{"a", "new"}, nil},
		"the unlisted object is committed": {[]string{"a", "b"}, []string{"a", "b"}, nil},
		"the unlisted object stays":        {[]string{"a"}, []string{"a", "b"}, []Kind{ObjectLeaked}},
		"the listed object is deleted":     {[]string{"a"}, nil, []Kind{ObjectMissing}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := New()
				h.UnlistedLimit = time.Minute
				h.Inventory([]string{"a"}, []string{"a", "b"})
				advanceClock(h.UnlistedLimit + time.Second)
				h.Inventory(tc.listed, tc.stored)
				require.Equal(t, tc.want, violationKinds(h))
			})
		})
	}
}

func TestRecoveryKeepsUploadedAndDurableRecords(t *testing.T) {
	for name, tc := range map[string]struct {
		durable       bool
		uploaded, end int64
		want          []Kind
	}{
		"a record was not uploaded": {false, 5, 5, nil},
		"an upload is lost":         {false, 6, 5, []Kind{Lost}},
		"a durable record is lost":  {true, 5, 5, []Kind{Lost}},
		"a durable record is kept":  {true, 6, 6, nil},
	} {
		t.Run(name, func(t *testing.T) {
			h := New()
			appendAcked(newCleanedLog(h, compacted), tc.durable, "a=3")
			h.Recover(Recovery{Uploaded: map[Partition]int64{p0: tc.uploaded}, Ends: map[Partition]int64{p0: tc.end}})
			require.Equal(t, tc.want, violationKinds(h))
		})
	}
}

func TestLostRecordExplainsNoGap(t *testing.T) {
	h := New()
	appendAcked(newCleanedLog(h, compacted), false, "a=3")
	h = h.Recover(Recovery{Ends: map[Partition]int64{p0: 5}})
	l := h.CleanedLog(p0)
	l.FinalScan().Received(pageOf(l, 0, 5, 3, 4))
	require.Equal(t, []Kind{Lost}, violationKinds(h))
}

func TestRecoveredHistoryInheritsWrites(t *testing.T) {
	for name, tc := range map[string]struct {
		values []string
		want   Kind
	}{
		"the offset of a lost record is reused": {[]string{"a", "b", "new"}, ""},
		"a recovered record changes":            {[]string{"a", "new"}, Changed},
		"a lost record reappears":               {[]string{"a", "b", "new", "lost"}, Phantom},
	} {
		t.Run(name, func(t *testing.T) {
			h := New()
			recordProduce(h, "p", 0, "a")
			h.Produce("p", p0, "b").Unknown(errFail)
			recordRead(h, "n1", 1, 2, "b")
			recordProduce(h, "p", 2, "lost")
			h = h.Recover(Recovery{Ends: map[Partition]int64{p0: 2}})
			h.Produce("q", p0, "new").OKWithoutOffsets()
			h.ReadBack("n1", p0, 0, int64(len(tc.values)), recs(0, tc.values...))
			if tc.want == "" {
				require.Empty(t, h.Check())
			} else {
				require.Contains(t, violationKinds(h), tc.want)
			}
		})
	}
}
