package groups

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

// addCopiedTopics adds topics that are copied up to their end at offset 10.
func (f *fixture) addCopiedTopics(topics ...string) {
	f.alter("m", func(s *metav1.MirrorSpec) { s.Topics = append(s.Topics, topics...) })
	for _, topic := range topics {
		f.setEnd(topic, 10)
		f.addTopic("m", topic)
		f.copyTo(topic, 10)
	}
}

func TestOffsetsWaitForTheOutputOfSkippedRecords(t *testing.T) {
	const first, second = "g-a-repartition", "g-b-repartition"
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.addCopiedTopics(first, second)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 2}})
		f.rounds(1)
		f.setEnd(first, 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 10}})
		f.rounds(1)
		// Each step processes and purges its input before the mirror has copied it.
		for _, step := range [][2]string{{first, second}, {second, "out"}} {
			f.setEnd(step[1], 20)
			f.setLog(step[0], 20, 20)
			f.copyTo(step[0], 20)
			f.rounds(2)
			require.Equal(t, positions{"in": 2}, f.stored("g"), "after the purge of %s", step[0])
		}
		f.copyTo("out", 20)
		f.rounds(1)
		require.Equal(t, positions{"in": 10}, f.stored("g"))
	})
}

func TestOffsetsWaitForTheOutputOfRecordsThatAnOperatorHasSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setEnd("in", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		f.setEnd("out", 20)
		resume := &metav1.ChangeMirror_Resume{Skip: true, SkipTo: map[int32]int64{0: 20}}
		f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Resume_{Resume: resume}}, "in")
		f.copyTo("in", 20)
		f.rounds(2)
		require.Equal(t, positions{"in": 0}, f.stored("g"))
	})
}

func TestApplicationsThatAlwaysPurgeFirstStillGetOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		var topics []string
		for i := range 10 {
			topics = append(topics, fmt.Sprintf("app%d-keys-repartition", i))
		}
		f.addCopiedTopics(topics...)
		for end := int64(11); end <= 20; end++ {
			for i, topic := range topics {
				f.setGroup(fmt.Sprint("app", i), fakeGroup{offsets: positions{topic: end - 1}})
				f.setLog(topic, end, end)
			}
			for _, topic := range topics {
				if end > 11 {
					f.copyTo(topic, end-1)
				}
			}
			f.rounds(1)
		}
		require.GreaterOrEqual(t, f.stored("app0")[topics[0]], int64(15))
	})
}

func TestOffsetsAreHeldUntilAnOperatorGivesUpTheirOutput(t *testing.T) {
	causes := map[string]func(*fixture){
		"paused":   func(f *fixture) { f.pause("out"); f.setEnd("out", 20) },
		"stopped":  func(f *fixture) { f.stop(fsm.FaultBadBatch, "out"); f.setEnd("out", 20) },
		"diverged": func(f *fixture) { f.stop(fsm.FaultDiverged, "out") },
		"deleted":  func(f *fixture) { f.source.DeleteTopic("out") },
		"recreated": func(f *fixture) {
			f.source.SetTopic("out", sourcetest.Topic{ID: topicID("new"), Partitions: []sourcetest.Partition{{HighWatermark: 1}}})
		},
	}
	remedies := map[string]func(*fixture){
		"promoted": func(f *fixture) { f.promote("out") },
		"excluded": func(f *fixture) {
			f.alter("m", func(s *metav1.MirrorSpec) { s.ExcludeTopics = []string{"out"} }, "out")
		},
	}
	for name, cause := range causes {
		for remedyName, remedy := range remedies {
			t.Run(name+"/"+remedyName, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFixture(t)
					f.setGroup("g", fakeGroup{offsets: positions{"in": 2}})
					f.rounds(1)
					cause(f)
					f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
					f.rounds(2)
					require.Equal(t, positions{"in": 2}, f.stored("g"))
					require.Regexp(t, "held back.*topic out.*promote that topic", missing(f.copier.Status()))
					remedy(f)
					f.rounds(1)
					require.Equal(t, positions{"in": 5}, f.stored("g"))
					require.Empty(t, missing(f.copier.Status()))
				})
			})
		}
	}
}

func TestPromotionWithPlaceholdersNeedsTheOutputOrAnOperatorsConsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		begin := func(accept bool) {
			change := &metav1.ChangeMirror_BeginPromotion{DeadlineMs: 1, AcceptIncomplete: accept}
			f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_BeginPromotion_{BeginPromotion: change}}, "in")
		}
		f.pause("out")
		f.setEnd("out", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		begin(false)
		require.ErrorContains(t, f.final(), "--accept-incomplete")
		begin(true)
		require.NoError(t, f.final())
		require.Equal(t, positions{"in": 5}, f.stored("g"))
	})
}

func TestGroupIsPendingUntilItHasAllOfItsOffsets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.Contains(t, missing(f.copier.Status()), "unknown")
		f.setEnd("out", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		require.Equal(t, positions{"in": 0}, f.stored("g"))

		// The log start offset rises, and the group starts to read another topic, while the first round waits.
		id, _ := f.Meta.View().PartitionID("in", 0)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 3, Mirrored: true}))
		f.setEnd("out", 30)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 6, "out": 7}})
		f.rounds(1)
		require.Equal(t, positions{"in": 3, "out": 0}, f.stored("g"))
		f.copyTo("out", 20)
		synctest.Wait()
		require.Equal(t, positions{"in": 5, "out": 0}, f.stored("g"))
		f.rounds(1)
		client, err := f.copier.cfg.Pool.Get(f.copier.mirror)
		require.NoError(t, err)
		listed, err := List(t.Context(), f.Meta.View(), f.Router, client, f.copier.mirror)
		require.NoError(t, err)
		for _, s := range []Status{f.copier.Status(), listed} {
			require.Contains(t, format(s), "g pending")
			require.Contains(t, missing(s), "g: some of its offsets")
		}

		f.copyTo("out", 30)
		f.rounds(1)
		require.Equal(t, positions{"in": 6, "out": 7}, f.stored("g"))
		require.Equal(t, "g mirroring 0\n", format(f.copier.Status()))
	})
}

func TestAddedPartitionGetsAPlaceholderWithoutTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.setGroup("other", fakeGroup{offsets: positions{"out": 5}})
		f.rounds(1)
		f.source.SetDown(true)
		f.source.SetTopic("in", sourcetest.Topic{ID: topicID("in"), Partitions: []sourcetest.Partition{{HighWatermark: 10}, {}}})
		f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_SyncTopic_{SyncTopic: &metav1.ChangeMirror_SyncTopic{Partitions: 2}}}, "in")
		offsets := func(name string) (all []int64) {
			stored, err := f.coordinator(name).Offsets(t.Context(), name, nil)
			require.NoError(t, err)
			for _, o := range stored {
				all = append(all, o.Offset)
			}
			return all
		}
		f.rounds(1)
		require.Equal(t, []int64{5, 0}, offsets("g"))
		require.Equal(t, []int64{5}, offsets("other"))
		f.source.SetDown(false)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 6}})
		f.rounds(4)
		require.Equal(t, []int64{6, 0}, offsets("g"), "the placeholder stays until the group commits there")
		require.Empty(t, missing(f.copier.Status()))
	})
}

func TestPlaceholdersAreNotTakenOverWithoutTheSourceOrAnOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setEnd("out", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		f.source.SetDown(true)
		f.promote("in", "out")
		f.requireWaiting("")
		f.requireWaiting("promote --force")
		f.change("m", &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Promote_{Promote: &metav1.ChangeMirror_Promote{Force: true, ReleaseGroups: true}}})
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 0}, f.stored("g"))
	})
}

func (f *fixture) trimLimit(topic string) int64 {
	t, _ := f.Meta.View().Topic(topic)
	return f.Meta.View().TrimLimit(t, 0)
}

func TestTrimLimitsKeepWhatCopiedGroupsNeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setLog("in", 2, 10)
		f.rounds(1)
		require.EqualValues(t, 2, f.trimLimit("in"), "no group matches")

		f.setGroup("abandoned", fakeGroup{offsets: positions{"in": 1}})
		f.setGroup("g", fakeGroup{offsets: positions{"in": 4}})
		f.rounds(1)
		f.setEnd("out", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 7}})
		f.setLog("in", 7, 10)
		f.rounds(2)
		require.EqualValues(t, 4, f.trimLimit("in"))
		before := f.Meta.View()
		f.rounds(1)
		require.True(t, before.SameTopics(f.Meta.View()), "an unchanged limit is not proposed")
		f.copyTo("out", 20)
		f.rounds(1)
		require.EqualValues(t, 7, f.trimLimit("in"))

		require.NoError(t, f.admit("g"))
		f.setLog("in", 9, 10)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 9}})
		f.rounds(1)
		require.EqualValues(t, 9, f.trimLimit("in"), "the group is no longer a copy")
	})
}

func TestTrimLimitsCoverTheGroupsOfOtherMirrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.createMirror("second", "more")
		f.alter("second", func(s *metav1.MirrorSpec) { s.Groups = []string{"none"} })
		f.setEnd("more", 10)
		f.addTopic("second", "more")
		f.copyTo("more", 10)
		second, _ := f.Meta.View().Mirror("second")
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { NewCopier(f.copier.cfg, second).Run(ctx) })

		f.setGroup("g", fakeGroup{offsets: positions{"more": 4}})
		f.rounds(1)
		f.setEnd("out", 20)
		f.setGroup("g", fakeGroup{offsets: positions{"more": 7}})
		f.setLog("more", 7, 10)
		f.rounds(2)
		require.EqualValues(t, 4, f.trimLimit("more"))
		f.copyTo("out", 20)
		f.rounds(2)
		require.EqualValues(t, 7, f.trimLimit("more"))
	})
}

func TestStandbyKeepsOffsetsThatTheSourceHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.alter("m", func(s *metav1.MirrorSpec) { s.Keep = true })
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		f.setGroup("g", fakeGroup{})
		f.rounds(2)
		require.Contains(t, format(f.copier.Status()), "this standby keeps them")
		f.promote("in")
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 5}, f.stored("g"))
	})
}

func TestOffsetInAPromotedTopicFallsOnlyForARunningGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		f.promote("in")
		f.setGroup("g", fakeGroup{offsets: positions{"in": 1}})
		f.rounds(1)
		require.Equal(t, positions{"in": 5}, f.stored("g"))
		f.setGroup("g", fakeGroup{offsets: positions{"in": 2}, members: 1})
		f.rounds(1)
		require.Equal(t, positions{"in": 2}, f.stored("g"))
	})
}

// The topic "pad" is an original here, and the source has a copy of it and of the groups that read it.
func TestCopiesOfAnOppositeMirrorAreNotTakenForActivity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.setEnd("pad", 10)
		require.NoError(t, f.admit("g"))
		f.setGroup("g", fakeGroup{offsets: positions{"pad": 2}})
		f.setGroup("local", fakeGroup{offsets: positions{"pad": 2}})
		f.rounds(1)
		require.NotRegexp(t, "delete|committed", format(f.copier.Status()))
		require.Empty(t, missing(f.copier.Status()))
		f.setGroup("local", fakeGroup{offsets: positions{"in": 2}})
		f.rounds(1)
		require.Contains(t, missing(f.copier.Status()), "local: it was already in use here")
	})
}

func TestGroupsFollowAnAlteredSpec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = nil, []string{".*"} })
		f.setGroup("g", fakeGroup{offsets: positions{"in": 5}})
		f.rounds(1)
		require.Empty(t, format(f.copier.Status()))
		f.alter("m", func(s *metav1.MirrorSpec) { s.Groups, s.ExcludeGroups = []string{".*"}, nil })
		require.Contains(t, missing(f.copier.Status()), "unknown")
		f.rounds(1)
		require.Equal(t, positions{"in": 5}, f.stored("g"))

		f.alter("m", func(s *metav1.MirrorSpec) { s.ExcludeGroups = []string{"g"} })
		f.setGroup("g", fakeGroup{offsets: positions{"in": 7}, members: 1})
		f.rounds(1)
		require.Empty(t, format(f.copier.Status()))
		require.NoError(t, f.admit("g"))
		require.Equal(t, positions{"in": 5}, f.stored("g"))
	})
}
