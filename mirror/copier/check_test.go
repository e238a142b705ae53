package copier

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/record"
)

// copyAndChange copies records at the offsets 0 to 9 and a commit marker for the one at offset 8. It then changes the
// source's log, both under a running copier and before one starts.
func copyAndChange(t *testing.T, name string, change func(*fixture, *sourcetest.Log), then func(*fixture)) {
	t.Helper()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprintf("%s/restart=%t", name, restart), func(t *testing.T) {
			withFixture(t, options{}, func(f *fixture) {
				f.addTopic("a", 1)
				f.write("a", 8)
				f.logs.Edit("a", func(l *sourcetest.Log) {
					l.Write(7, f.record(1))
					l.Write(-1, f.record(1))
					l.Finish(7, 8, true)
				})
				n := f.start()
				if f.awaitCopy("a"); restart {
					n.stop()
				}
				if f.logs.Edit("a", func(l *sourcetest.Log) { change(f, l) }); restart {
					f.start()
				}
				then(f)
			})
		})
	}
}

func TestDetectsDivergence(t *testing.T) {
	for _, tc := range []struct {
		name     string
		truncate int64
		then     func(*fixture, *sourcetest.Log)
		message  string
	}{
		{"shorter", 5, func(*fixture, *sourcetest.Log) {}, "its log ends below offset 9"},
		{"without the marker", 10, func(*fixture, *sourcetest.Log) {}, "its log ends below offset 11"},
		{"equally long", 5, func(f *fixture, l *sourcetest.Log) { f.fill(6, 1)(l) }, "at offset 9, the records have different keys"},
		{"longer", 5, func(f *fixture, l *sourcetest.Log) { f.fill(20, 1)(l) }, "at offset 9"},
		{"record for the marker", 10, func(f *fixture, l *sourcetest.Log) { f.fill(2, 1)(l) }, "at offset 10, the source has a record"},
		{"aborted by a recovery", 10, func(_ *fixture, l *sourcetest.Log) { l.Finish(7, 8, false) }, "the transaction markers differ"},
		{"offset gap", 5, func(_ *fixture, l *sourcetest.Log) { l.SkipGap(fsm.OffsetGap) }, "at offset 9, the source has the offset gap"},
		{"offset gap for the marker", 10, func(_ *fixture, l *sourcetest.Log) { l.SkipGap(fsm.OffsetGap) }, "at offset 10, the source has the offset gap"},
		{"compacted since", 5, func(f *fixture, l *sourcetest.Log) {
			f.fill(20, 1)(l)
			l.Remove(6, 15)
		}, "at offset 5"},
	} {
		copyAndChange(t, tc.name, func(f *fixture, l *sourcetest.Log) {
			l.Truncate(tc.truncate)
			l.Start = 3
			tc.then(f, l)
		}, func(f *fixture) {
			for range 2 {
				f.awaitFault("a", fsm.FaultDiverged, tc.message)
				f.resume("a", nil)
			}
			p := f.partition("a", 0)
			require.Equal(f.t, []int64{0, 11}, []int64{p.LogStart, p.NextBase()})
		})
	}
}

func TestNewLeaderIsNoDivergence(t *testing.T) {
	for name, change := range map[string]func(*sourcetest.Log){
		"same log":               func(*sourcetest.Log) {},
		"lagging high watermark": func(l *sourcetest.Log) { l.Unreplicated = 6 },
		"newest ones compacted":  func(l *sourcetest.Log) { l.Remove(4, 10) },
		"all compacted":          func(l *sourcetest.Log) { l.Remove(0, 11) },
		"records deleted":        func(l *sourcetest.Log) { l.Start = 10 },
		"all deleted":            func(l *sourcetest.Log) { l.Start = 11 },
	} {
		copyAndChange(t, name, func(_ *fixture, l *sourcetest.Log) {
			l.LeaderEpoch++
			change(l)
		}, func(f *fixture) {
			advance(30 * time.Second)
			f.logs.Edit("a", func(l *sourcetest.Log) { l.Unreplicated = 0 })
			f.write("a", 1)
			f.awaitEnd("a")
		})
	}
}

func TestDetectsTheLossOfRecordsThatWereOnlyFetched(t *testing.T) {
	copyAndChange(t, "buffered", func(*fixture, *sourcetest.Log) {}, func(f *fixture) {
		advance(time.Second)
		f.write("a", 2)
		advance(time.Second)
		require.EqualValues(f.t, 11, f.partition("a", 0).NextBase())
		f.logs.Edit("a", func(l *sourcetest.Log) {
			l.Truncate(11)
			f.fill(5, 1)(l)
		})
		f.awaitFault("a", fsm.FaultDiverged, "at offset 12")
	})
}

func TestGapStopsTheTopicUntilItIsSkipped(t *testing.T) {
	withFixture(t, options{keep: true}, func(f *fixture) {
		f.addTopic("a", 1)
		f.write("a", 3)
		f.start()
		f.awaitCopy("a")
		f.logs.Edit("a", func(l *sourcetest.Log) {
			f.fill(5, 1)(l)
			l.Start = 8
		})
		for _, skipTo := range []map[int32]int64{nil, {0: 7}, {0: 8}} {
			f.awaitFault("a", fsm.FaultGap, "offsets 3 to 7")
			f.resume("a", skipTo)
		}
		f.awaitCopy("a")
		f.write("a", 1)
		f.awaitCopy("a")
		require.Len(f.t, dataRecords(f.t, f.stored(f.partition("a", 0)), 0), 4)
	})
}

func TestSkipsGapsDuringTheFirstCopyAndInRepartitionTopics(t *testing.T) {
	withFixture(t, options{}, func(f *fixture) {
		f.start()
		for _, topic := range []string{"first", "app-repartition", "__dead.first", "later", "empty"} {
			f.addTopic(topic, 1)
			if advance(time.Second); topic != "empty" {
				f.write(topic, 3)
			}
			if f.awaitCopy(topic); topic != "first" {
				f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_NoteCaughtUp_{NoteCaughtUp: &metav1.ChangeMirror_NoteCaughtUp{}}}, topic)
			}
			f.logs.Edit(topic, func(l *sourcetest.Log) {
				f.fill(7, 1)(l)
				l.Start = 6
			})
		}
		f.awaitCopy("first")
		f.awaitCopy("app-repartition")
		f.awaitCopy("__dead.first")
		f.awaitFault("later", fsm.FaultGap, "offsets 3 to 5")
		require.Zero(f.t, f.partition("later", 0).LogStart)
		f.awaitFault("empty", fsm.FaultGap, "offsets 0 to 5")
		f.resume("empty", map[int32]int64{0: 6})
		f.awaitCopy("empty")
	})
}

func TestDetectsAReplacedSource(t *testing.T) {
	for _, tc := range []struct {
		name      string
		id        [16]byte
		clusterID string
		start     int64
		rate      int64
		batches   int
	}{
		{name: "topic with an ID", id: [16]byte{9}, batches: 9, start: 2},
		{name: "cluster", clusterID: "other", batches: 9, start: 2},
		{name: "shorter topic", batches: 1},
		{name: "longer and trimmed topic", batches: 9, start: 2},
		{name: "longer topic between slow fetches", batches: 9, rate: 20},
	} {
		t.Run(tc.name, func(t *testing.T) {
			withFixture(t, options{withoutIDs: tc.id == [16]byte{}, rate: tc.rate}, func(f *fixture) {
				f.addTopic("a", 1)
				f.write("a", 5)
				f.start()
				f.awaitCopy("a")
				want := fsm.FaultOrphaned
				if tc.clusterID != "" {
					f.server.SetClusterID(tc.clusterID)
				} else if f.withoutIDs {
					want = fsm.FaultDiverged
				}
				f.logs.Create("a", tc.id, 1)
				f.write("a", tc.batches)
				f.logs.Edit("a", func(l *sourcetest.Log) { l.Start = tc.start })
				f.awaitFault("a", want, "")
				p := f.partition("a", 0)
				require.Equal(f.t, []int64{0, 5}, []int64{p.LogStart, p.NextBase()})
			})
		})
	}
}

func TestCompactionHidesNoLoss(t *testing.T) {
	keyed := func(key string) record.Record {
		return record.Record{TimestampMs: 1, Key: []byte(key), Value: []byte("v")}
	}
	for name, tc := range map[string]struct {
		// The copy has the keys a to d. The source has then compacted the offsets 2 and 3, and has these keys after them.
		later   string
		idle    time.Duration
		message string
	}{
		"both are replaced":          {later: "x d c"},
		"the newest is lost":         {later: "c x", message: "at offset 3, the source has no record"},
		"an older one is lost":       {later: "d x", message: "at offset 2, the source has no record"},
		"the backlog is too long":    {later: strings.Repeat(strings.Repeat("x", 100<<10)+" ", 170)},
		"a tombstone may be removed": {later: "x", idle: 3 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, options{}, func(f *fixture) {
				write := func(l *sourcetest.Log, keys string) {
					for key := range strings.FieldsSeq(keys) {
						l.Write(-1, keyed(key))
					}
				}
				f.addTopic("compacted", 1, "delete.retention.ms=300000")
				f.logs.Edit("compacted", func(l *sourcetest.Log) { write(l, "a b c d") })
				n := f.start()
				f.awaitCopy("compacted")
				n.stop()
				advance(tc.idle)
				f.logs.Edit("compacted", func(l *sourcetest.Log) {
					l.Remove(2, 4)
					write(l, tc.later)
				})
				if f.start(); tc.message == "" {
					f.awaitEnd("compacted")
				} else {
					f.awaitFault("compacted", fsm.FaultDiverged, tc.message)
				}
			})
		})
	}
}
