package scrub

import (
	"context"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

func TestSharedSealedObjectIsReadOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		pages := c.sealAll()
		require.Equal(t, Progress{Enabled: true, TotalSegments: 8}, c.s.Progress())
		c.s.round(t.Context())
		for _, name := range page.Copies(pages[1]) {
			require.Equal(t, 1, c.requests["GET "+name])
		}
		require.Zero(t, c.requests["HEAD "+c.objects[0]])
		c.s.startPasses()
		c.s.checkSealed(t.Context(), time.Now().Add(time.Hour))
		c.requireFindings(0)
		oneRead := c.requests["GET "+c.objects[4]]
		require.Positive(t, oneRead)
		for _, name := range c.objects[:4] {
			require.Equal(t, oneRead, c.requests["GET "+name])
			require.Equal(t, 2, c.requests["HEAD "+name])
		}
		require.Equal(t, Progress{Enabled: true, CoveredSegments: 8, TotalSegments: 8, LastPassEnd: time.Now()}, c.s.Progress())
	})
}

func TestUnknownProgressIsNotComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		require.Zero(t, c.s.Progress().Ratio(), "no pass has ended")
		c.seal(1, 0, 4)
		c.replica.leader = false
		c.scrubAll()
		require.Equal(t, Progress{Enabled: true}, c.s.Progress())
		c.replica.leader = true
		require.Equal(t, Progress{Enabled: true, TotalSegments: 4}, c.s.Progress(), "the shard was led elsewhere during the pass")
		c.scrubAll()
		c.seal(2, 0, 4)
		c.recheck()
		require.InDelta(t, 0.5, testutil.ToFloat64(c.s.metrics.progress), 0, "half was sealed after the pass")
		c.s.cfg.BytesPerSecond = 0
		require.Equal(t, Progress{TotalSegments: 8}, c.s.Progress())
	})
}

// Each sealed object takes 25 minutes, and the interval is an hour.
func TestPassYieldsToRoundsAndSurvivesRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.fail = func(op, name string) error {
			if op == "HEAD" && name != c.objects[4] {
				<-time.After(25 * time.Minute)
			}
			return nil
		}
		c.run(140 * time.Minute)
		require.Equal(t, 2, c.requests["HEAD "+c.objects[4]], "the second round must not wait for the pass")
		c.restart()
		require.Equal(t, Progress{Enabled: true, CoveredSegments: 3, TotalSegments: 8}, c.s.Progress())

		c.fail, c.replica.leader = nil, false
		c.run(2 * time.Minute)
		clear(c.requests)
		c.replica.leader = true
		c.run(2 * time.Minute)
		require.Equal(t, 1, c.requests["HEAD "+c.objects[2]], "only the second partition is left")
		require.Equal(t, 2, c.requests["HEAD "+c.objects[3]])
		require.Zero(t, c.requests["HEAD "+c.objects[4]], "no round is due")
		require.InDelta(t, 1, c.s.Progress().Ratio(), 0)
		first := c.s.Progress().LastPassEnd
		require.NotZero(t, first)
		c.run(time.Hour)
		require.True(t, c.s.Progress().LastPassEnd.After(first), "the next round starts another pass")
	})
}

func TestGrowingPartitionDoesNotHoldUpThePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.s.startPasses()
		require.NoError(t, c.s.advancePass(t.Context(), 0, time.Now().Add(time.Hour)))
		for i := range int64(3) {
			c.upload(fmt.Sprintf("C/g3/0/%d.seg", i), 50+10*i)
		}
		c.do(&metav1.OpenGeneration{Generation: 4})
		c.do(&metav1.OpenGeneration{Generation: 5})
		c.do(&metav1.SweepGenerations{End: 4})
		c.seal(1, 5, 7)
		c.restart()
		c.s.checkSealed(t.Context(), time.Now().Add(time.Hour))
		require.Equal(t, 1, c.requests["HEAD "+c.objects[0]], "the pass must go on to the second partition")
		require.Zero(t, c.requests["HEAD "+c.objects[5]])
		c.scrubAll()
		require.InDelta(t, 1, c.s.Progress().Ratio(), 0, "the next pass must cover the new segments")
	})
}

// With a short retention, the segments that a pass has read are soon replaced by ones that it has not.
func TestProgressCountsOnlyRetainedSegmentsThatWereRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 9)
		c.seal(1, 0, 4)
		c.seal(2, 0, 4)
		c.scrubAll()
		c.seal(1, 4, 8)
		c.seal(2, 4, 8)
		c.restart()
		require.InDelta(t, 0.5, c.s.Progress().Ratio(), 0)
		for id := range uint64(2) {
			c.do(&metav1.TrimPartition{PartitionId: id + 1, LogStartOffset: 40, TimeMs: 1})
		}
		require.EqualValues(t, 8, c.s.Progress().TotalSegments)
		require.Zero(t, c.s.Progress().CoveredSegments)
	})
}

// After an upgrade, a round starts with the whole history in memory.
func TestLongRoundLeavesNewlySealedAndLaterObjectsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.fail = func(string, string) error {
			c.fail = nil
			c.sealAll()
			c.do(&metav1.OpenGeneration{Generation: 4})
			c.upload("C/g4/0/new.seg", 50)
			<-time.After(viewLifetime)
			return nil
		}
		c.s.round(t.Context())
		for _, name := range []string{c.objects[1], c.objects[3], "C/g4/0/new.seg"} {
			require.Zero(t, c.requests["HEAD "+name], name)
		}
		require.Equal(t, 1, c.requests["HEAD "+c.objects[4]])
		require.Empty(t, c.s.lastChecked, "the round must have ended")
	})
}

func TestPassWaitsForStoreAndSkipsOnlyWhatKeepsFailing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.fail = func(string, string) error { return object.ErrUnavailable }
		for range 2 * maxAttempts {
			c.scrubAll()
		}
		c.fail = func(op, name string) error {
			if op == "GET" && name == c.objects[1] {
				return object.ErrThrottled
			}
			return nil
		}
		for range maxAttempts - 1 {
			c.scrubAll()
			require.EqualValues(t, 1, c.s.Progress().CoveredSegments)
		}
		c.scrubAll()
		require.Equal(t, Progress{Enabled: true, CoveredSegments: 7, TotalSegments: 8}, c.s.Progress())
		c.requireFindings(0)
	})
}

func TestObjectDeletedDuringPassIsNotReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.fail = func(_, name string) error {
			if name != c.objects[1] {
				return nil
			}
			c.do(&metav1.DeleteTopic{Name: "t", Uuid: []byte(topicUUID)})
			return object.ErrNotFound
		}
		c.scrubAll()
		require.Equal(t, 1, c.requests["HEAD "+c.objects[1]])
		c.requireFindings(0)
	})
}

// However a finding arises, it stays while a page lists the object, and its rechecks soon read no page.
func TestFindingOfSealedObjectStays(t *testing.T) {
	for name, find := range map[string]func(c *sealedCluster, name string){
		"by a pass":            func(c *sealedCluster, _ string) { c.sealAll(); c.scrubAll() },
		"by the audit":         func(c *sealedCluster, name string) { c.sealAll(); c.s.ReportSealed(name, 1, 10) },
		"before it was sealed": func(c *sealedCluster, _ string) { c.scrubAll(); c.sealAll() },
		"without a location":   func(c *sealedCluster, name string) { c.s.ReportCorrupt(name); c.sealAll() },
		"sealed during the round": func(c *sealedCluster, _ string) {
			c.fail = func(string, string) error { c.fail = nil; c.sealAll(); return nil }
			c.s.round(c.t.Context())
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSealedCluster(t, 5)
				restore := c.remove(c.objects[1])
				find(c, c.objects[1])
				require.False(t, c.View().ObjectKnown(c.objects[1]))
				c.s.cfg.Replicas = func() []LocalReplica { return nil }
				c.restart()
				require.Equal(t, name == "without a location", len(c.s.corruptObjects[c.objects[1]].Locations) == 0)
				for range 3 {
					c.recheck()
					c.requireFindings(1)
				}
				require.Zero(t, c.unseals, "the node has no log to repair from")
				c.s.corruptObjects[c.objects[1]].NotInLog = true
				clear(c.requests)
				c.recheck()
				require.Equal(t, map[string]int{"HEAD " + c.objects[1]: 1}, c.requests)
				restore()
				c.recheck()
				c.requireFindings(0)
			})
		})
	}
}

func TestFindingOutlivesItsLocations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		pages := c.sealAll()
		c.s.cfg.Replicas = func() []LocalReplica { return nil }
		c.flipBit(c.objects[1])
		c.s.ReportSealed(c.objects[1], 1, 10)
		c.do(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 20, TimeMs: 1})
		restore := c.remove(pages[1])
		c.remove(page.Copies(pages[1])[1])
		c.recheck()
		require.Contains(t, c.s.corruptObjects, c.objects[1], "the lost page may list it")
		restore()
		c.recheck()
		c.recheck()
		require.Equal(t, []location{{2, 10}}, c.s.corruptObjects[c.objects[1]].Locations)
		c.do(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 20, TimeMs: 1})
		c.recheck()
		c.requireFindings(0)
	})
}

func TestSealedObjectIsUnsealedAndRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.remove(c.objects[1])
		calls := 0
		//nolint:contextcheck // The fixture uses the test's context.
		c.s.cfg.Rewrite = func(_ context.Context, _ uint32, name string, listed []*metav1.SegmentEntry) (int, error) {
			if calls++; calls == 1 { // The janitor is faster.
				c.seal(1, 1, 2)
				c.seal(2, 1, 2)
				return 0, nil
			}
			c.do(&metav1.ReplaceSegments{
				Object: name, Replacement: "C/g3/0/new.seg", ReplacementBytes: 1 << 20, Segments: listed, CheckedIndex: c.View().Index(),
			})
			return len(listed), nil
		}
		c.scrubAll()
		require.Equal(t, 1, c.timesLogged("object is corrupt or missing"))
		c.recheck()
		c.requireFindings(1)
		c.recheck()
		c.requireFindings(0)
		require.Equal(t, "C/g3/0/new.seg", c.listedAt(1, 10))
		require.Equal(t, "C/g3/0/new.seg", c.listedAt(2, 10))
		require.Zero(t, c.timesLogged("cannot fully repair"))
	})
}

func TestUnrepairableObjectIsUnsealedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.sealAll()
		c.flipBit(c.objects[1])
		c.scrubAll()
		c.recheck()
		require.Equal(t, 1, c.unseals)
		c.seal(1, 1, 2)
		for range 3 {
			c.restart()
			c.recheck()
		}
		require.Equal(t, 1, c.unseals)
		require.Equal(t, 1, c.timesLogged("cannot fully repair"))
		c.requireFindings(1)
	})
}

func TestLargeAuditLeavesCapacityForOtherFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		pages := c.sealAll()
		for i := range 100_000 {
			c.s.ReportSealed(fmt.Sprintf("C/g1/0/x%d.seg", i/2), 1, int64(i))
		}
		c.s.ReportCorrupt(c.objects[4])
		c.s.ReportCorrupt(pages[0])
		c.requireFindings(maxSealedFindings + 2)
	})
}

func TestPageWithOneCopyIsReplaced(t *testing.T) {
	for i := range 2 {
		for name, damage := range map[string]func(*sealedCluster, string){
			"corrupt": (*sealedCluster).flipBit, "missing": func(c *sealedCluster, name string) { c.remove(name) },
		} {
			t.Run(fmt.Sprint(name, " copy ", i), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newSealedCluster(t, 5)
					pages := c.sealAll()
					damage(c, page.Copies(pages[0])[i])
					damage(c, page.Copies(pages[1])[i])
					c.s.ReportCorrupt(pages[0])
					c.run(time.Second)
					require.NotEqual(t, pages[0], c.listedAt(1, 0), "a report must not wait for a recheck")
					require.Equal(t, pages[1], c.listedAt(2, 0))
					c.run(time.Hour + time.Second)
					require.NotEqual(t, pages[1], c.listedAt(2, 0), "a round must find the other page")
					c.requireFindings(0)
					require.False(t, c.View().ObjectListed(pages[0]))
					require.Len(t, c.s.cfg.Events.Events(), 2)
				})
			})
		}
	}
}

func TestPagesAreRepairedInUnusualSetups(t *testing.T) {
	for name, change := range map[string]func(c *sealedCluster){
		"scrubbing is disabled": func(c *sealedCluster) { c.s.cfg.BytesPerSecond = 0 },
		"the topic is compacted": func(c *sealedCluster) {
			c.do(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigCleanupPolicy: "compact"}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSealedCluster(t, 5)
				pages := c.sealAll()
				change(c)
				for _, name := range []string{pages[0], pages[1], page.Copies(pages[1])[1]} {
					c.remove(name)
					c.s.ReportCorrupt(name)
				}
				c.run(time.Second)
				require.NotEqual(t, pages[0], c.listedAt(1, 0))
				require.Equal(t, 1, testutil.CollectAndCount(c.s.metrics.lost))
			})
		})
	}
}

func TestLostPageIsNamedUntilResolved(t *testing.T) {
	for name, resolve := range map[string]func(c *sealedCluster, restore func()){
		"restored": func(_ *sealedCluster, restore func()) { restore() },
		"trimmed": func(c *sealedCluster, _ func()) {
			c.do(&metav1.TrimPartition{PartitionId: 2, LogStartOffset: 40, TimeMs: 1})
		},
		"topic deleted": func(c *sealedCluster, _ func()) { c.do(&metav1.DeleteTopic{Name: "t", Uuid: []byte(topicUUID)}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSealedCluster(t, 5)
				lost := c.sealAll()[1]
				c.flipBit(lost)
				restore := c.remove(page.Copies(lost)[1])
				c.scrubAll()
				require.Equal(t, Progress{Enabled: true, CoveredSegments: 4, TotalSegments: 8}, c.s.Progress())
				c.recheck()
				c.restart()
				for _, storeErr := range []error{object.ErrUnavailable, nil, nil} {
					require.Equal(t, 1, testutil.CollectAndCount(c.s.metrics.lost))
					require.InDelta(t, 4, testutil.ToFloat64(c.s.metrics.lost.WithLabelValues("t", "1", "0-39", lost)), 0)
					c.fail = func(string, string) error { return storeErr }
					c.recheck()
				}
				require.Equal(t, 1, c.timesLogged("topic=t partition=1 offset_range=0-39 page="+lost))
				recorded := c.s.cfg.Events.Events()
				require.Len(t, recorded, 1)
				require.Regexp(t, "Offsets 0-39 of partition 1 of topic t .* "+lost, recorded[0].Message)
				resolve(c, restore)
				c.recheck()
				require.Zero(t, testutil.CollectAndCount(c.s.metrics.lost))
				c.requireFindings(0)
			})
		})
	}
}

func TestLostSeriesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pages = maxLostSeries + 5
		c := newSealedCluster(t, pages+1)
		for i := range int64(pages) {
			for _, name := range page.Copies(c.seal(1, i, i+1)) {
				c.remove(name)
				c.s.ReportCorrupt(name)
			}
		}
		c.run(time.Second)
		require.Equal(t, pages, c.timesLogged("both copies of a page are corrupt or missing; restore"))
		require.Equal(t, maxLostSeries, testutil.CollectAndCount(c.s.metrics.lost))
	})
}

func TestStateOfOlderReleaseIsLoaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSealedCluster(t, 5)
		c.s.save()
		const state = `{"version":1,"round_began":"2000-01-01T00:00:00Z","damaged_objects":["C/g1/0/001.seg"]}`
		require.NoError(t, os.WriteFile(c.s.cfg.StatePath, []byte(state), 0o600))
		c.restart()
		c.requireFindings(1)
		require.Equal(t, time.Hour, c.s.untilDue())
	})
}
