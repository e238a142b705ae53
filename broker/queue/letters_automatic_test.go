//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"context"
	"math"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

var retaining = configs{groupconfig.DeadLetterRetain: "true"}

// automaticLetters returns the partition with the automatic letters of a topic.
func (f *fixture) automaticLetters(topic string) *fsm.Partition {
	f.t.Helper()
	view := f.Meta.View()
	id, ok := view.PartitionID(fsm.LetterTopicName(topic), 0)
	require.True(f.t, ok)
	p, _ := view.Partition(id)
	return p
}

// readableLetters returns the values of the automatic letters of a topic that have not been deleted.
func (f *fixture) readableLetters(topic string) (values []string) {
	f.t.Helper()
	p := f.automaticLetters(topic)
	for from := p.LogStart; from < f.Shards[p.Shard].HighWatermark(p.ID); {
		res, err := f.ReadBatches(f.t.Context(), share.ReadRequest{PartitionID: p.ID, Offset: from, MaxBytes: countReadBytes})
		require.NoError(f.t, err)
		for _, b := range res.Batches {
			for r, err := range b.All() {
				require.NoError(f.t, err)
				values = append(values, string(r.Value))
			}
		}
		from = res.Next
	}
	return values
}

// helperStats describes the helper of a queue in a partition of a dead-letter topic.
func (f *fixture) helperStats(queue string, p *fsm.Partition) share.Stats {
	f.t.Helper()
	stats, err := f.Shards[p.Shard].Queues().Stats(f.t.Context(), share.Key{Group: share.RedriveGroup(queue), PartitionID: p.ID}, 0)
	require.NoError(f.t, err)
	return stats
}

// runKeeper runs the background work of the service for two minutes.
func (f *fixture) runKeeper() {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { f.Run(ctx) })
	f.advance(2 * time.Minute)
	cancel()
	wg.Wait()
}

// deleteJobs deletes the records of a partition below an offset, as a client or as retention does.
func (f *fixture) deleteJobs(id uint64, offset int64, requested bool) {
	f.t.Helper()
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: offset, Requested: requested}))
}

// failInTurn rejects the job a in partition 1, and then b and c in partition 0. Each letter is in a batch of its own.
func (f *fixture) failInTurn(config configs) {
	f.t.Helper()
	f.Meta.CreateQueue(f.t, "q", config, "jobs")
	for i, id := range []uint64{f.ids[1], f.ids[0], f.ids[0]} {
		f.Store(f.t, id, "abc"[i:i+1])
		f.rejectAll()
	}
}

func TestFailedJobsOfAPlainQueueBecomeAutomaticLetters(t *testing.T) {
	everywhere(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", nil, "jobs")
		f.enforce(readQueue, readTopic("jobs"))
		f.Store(t, f.ids[0], "a")
		f.Store(t, f.ids[1], "b")
		for delivery := range int32(5) {
			got := f.drain()
			require.Equal(t, []int32{delivery + 1, delivery + 1}, countsOf(got))
			f.mustSettle(release, got)
		}
		require.Empty(t, f.drain())
		require.ElementsMatch(t, []string{"a", "b"}, f.readableLetters("jobs"))
		require.Zero(t, f.stats(f.ids[0]).Drops)
		require.Equal(t, redriven{requeued: 2}, f.redriveFrom(""))
		require.Len(t, f.drain(), 2)

		write := &broker.Write{Topic: "__dead.jobs", Records: []record.Record{{Value: []byte("forged")}}}
		brokertest.RequireReason(t, reason.InvalidField, errorOf(f.broker.Write(f.operator(), write)))
	})
}

func TestFailedJobsAreDroppedOnRequest(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.failInTurn(configs{groupconfig.DeadLetterEnable: "false"})
		require.EqualValues(t, 2, f.stats(f.ids[0]).Drops.Failed)
		require.Equal(t, 1, f.Meta.View().NumShareGroups())
	})
}

func TestJobsStayDeadIfTheNameOfTheirTopicIsTooLong(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		long := f.Meta.CreateTopic(t, strings.Repeat("n", 249), 1, nil)
		f.Meta.CreateQueue(t, "q", nil, long.Name)
		f.Store(t, long.PartitionIDs[0], "a")
		f.rejectAll()
		stats := f.stats(long.PartitionIDs[0])
		require.EqualValues(t, 1, stats.Dead)
		require.Contains(t, stats.DeadLetterError, groupconfig.DeadLetterTopic)

		f.advance(time.Minute)
		saved, _ := f.Meta.View().ShareStart("q", long.PartitionIDs[0])
		require.False(t, saved.Retains, "the letter would expire with its original")
		f.deleteJobs(long.PartitionIDs[0], 1, false)
		f.advance(5 * time.Second)
		stats = f.stats(long.PartitionIDs[0])
		require.Equal(t, []int64{0, 1}, []int64{stats.Dead, stats.Drops.Deleted})
	})
}

func TestHelperPassesTheLettersOfOtherQueues(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "other", nil, "jobs")
		f.failInTurn(nil)
		f.runKeeper()
		letters := f.automaticLetters("jobs")
		require.EqualValues(t, 3, f.helperStats("other", letters).StartOffset)
		require.Zero(t, f.helperStats("q", letters).StartOffset)

		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "other", Id: 2, Delete: true}))
		f.Store(t, f.ids[0], "d")
		f.rejectAll()
		f.advance(time.Minute)
		require.EqualValues(t, 3, f.helperStats("other", letters).StartOffset, "the helper of a deleted queue would never be swept")
	})
}

func TestTrimErasesOnlyTheLettersOfItsRecords(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		f.deleteJobs(f.ids[0], 2, false)
		f.runKeeper()
		require.Equal(t, []string{"a", "b", "c"}, f.readableLetters("jobs"), "retention erases nothing")

		f.deleteJobs(f.ids[0], 1, true)
		f.runKeeper()
		require.Equal(t, []string{"a", "c"}, f.readableLetters("jobs"))
		require.EqualValues(t, 1, f.helperStats("q", f.automaticLetters("jobs")).Drops.OfLetters().Deleted)
		require.Equal(t, redriven{requeued: 2}, f.redriveFrom(""))

		f.deleteJobs(f.ids[0], 2, true)
		f.runKeeper()
		require.Empty(t, f.readableLetters("jobs"), "a letter is erased even after its redrive")
		require.EqualValues(t, 1, f.helperStats("q", f.automaticLetters("jobs")).Drops.OfLetters().Deleted)
	})
}

func TestRedriveFollowsTheLettersThatAnErasureMoves(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		started := redrive{queue: "q", ends: []redriveEnd{{f.automaticLetters("jobs").ID, 3}}}
		f.deleteJobs(f.ids[0], 1, true)
		f.runKeeper()
		f.Store(t, f.ids[0], "later")
		f.rejectAll()
		require.Equal(t, redriven{requeued: 2}, f.redriveFrom(started.nextToken()))
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
	})
}

func TestTrimByTimeKeepsTheLettersOfLaterRecords(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.CreateQueue(t, "q", retaining, "jobs")
		job := func(value string, ms int64) record.Record {
			return record.Record{Value: []byte(value), TimestampMs: ms}
		}
		f.storeRecords(f.ids[0], job("expired", 10), job("recent", 30), job("backfilled", 10), job("kept", 20), job("behind", 10))
		f.rejectAll()
		f.deleteJobs(f.ids[0], 2, false)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: f.ids[0], LogStartOffset: 3, Requested: true, BeforeMs: 20}))
		f.runKeeper()
		require.Equal(t, []string{"recent", "kept", "behind"}, f.readableLetters("jobs"))
	})
}

func TestRedriveDoesNotBringBackAnErasedJob(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		f.deleteJobs(f.ids[0], 1, true)
		require.Equal(t, redriven{requeued: 2, deleted: 1}, f.redriveFrom(""))
	})
}

func TestPurgeErasesTheEarlierLettersWithTheirOriginals(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		lower := &metav1.AlterTopic{Name: "jobs", SetConfig: configs{fsm.ConfigRetentionMs: "1000"}, TimeMs: time.Now().UnixMilli()}
		f.Meta.MustApply(t, fsm.NewCommand(lower))
		f.runKeeper()
		f.Store(t, f.ids[0], "later")
		f.rejectAll()
		f.deleteJobs(f.ids[0], 3, false)
		f.runKeeper()
		require.Equal(t, []string{"a", "later"}, f.readableLetters("jobs"))
	})
}

func TestOrdinaryRetentionErasesNoLetter(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		f.deleteJobs(f.ids[0], 2, false)
		for _, ms := range []string{"-1", "604800000", "3600000"} {
			alter := &metav1.AlterTopic{Name: "jobs", SetConfig: configs{fsm.ConfigRetentionMs: ms}, TimeMs: time.Now().UnixMilli()}
			f.Meta.MustApply(t, fsm.NewCommand(alter))
			f.runKeeper()
			require.Equal(t, []string{"a", "b", "c"}, f.readableLetters("jobs"), "with a retention of %s ms", ms)
		}
	})
}

func TestLimitErasesNoLetterOfARecordThatItHasNotDeleted(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		alter := func(key, value string) {
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: configs{key: value}, TimeMs: time.Now().UnixMilli()}))
		}
		f.failInTurn(retaining)
		f.deleteJobs(f.ids[0], 1, false)
		alter(fsm.ConfigRetentionBytes, "1000000000000")
		f.runKeeper()
		require.Equal(t, []string{"a", "b", "c"}, f.readableLetters("jobs"))

		alter(fsm.ConfigRetentionMs, "90")
		alter(fsm.ConfigRetentionMs, "604800000")
		f.deleteJobs(f.ids[0], 2, false)
		f.deleteJobs(f.ids[1], 1, false)
		f.runKeeper()
		require.Equal(t, []string{"a", "c"}, f.readableLetters("jobs"), "only b was gone while the limit was lower")
	})
}

func TestCompactionErasesTheLettersOfReplacedRecords(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		id := f.CreateCompactedTopic(t, "table")
		f.Meta.CreateQueue(t, "q", retaining, "table")
		f.rejectAll()
		before := len(f.readableLetters("table"))
		f.Compact(t, id, "a", 1)
		f.runKeeper()
		dropped := f.helperStats("q", f.automaticLetters("table")).Drops.OfLetters().Deleted
		require.Positive(t, dropped)
		require.Len(t, f.readableLetters("table"), before-int(dropped))
		require.Equal(t, redriven{requeued: int64(before) - dropped}, f.redriveFrom(""))
	})
}

func TestExpiredOriginalIsNotTakenForACompactedOne(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		id := f.CreateCompactedTopic(t, "table")
		f.Meta.CreateQueue(t, "q", retaining, "table")
		f.rejectAll()
		before := f.readableLetters("table")
		f.Compact(t, id, "a", 1)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ExpireRecords{
			PartitionId: id, Offsets: offsetset.Below(math.MaxInt64).Encode(), ShareGeneration: f.Meta.View().ShareGeneration(),
		}))
		f.runKeeper()
		require.Equal(t, before, f.readableLetters("table"))
	})
}

func TestLettersExpireWithTheirOriginalsUnlessTheQueueRetainsThem(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(nil)
		f.deleteJobs(f.ids[1], 1, false)
		f.runKeeper()
		require.Equal(t, []string{"b", "c"}, f.readableLetters("jobs"))
		require.EqualValues(t, 1, f.helperStats("q", f.automaticLetters("jobs")).Drops.OfLetters().Deleted)
	})
}

func TestLettersOfAnUnknownQueueDoNotExpireWithTheirOriginals(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(nil)
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, Delete: true}))
		f.deleteJobs(f.ids[1], 1, false)
		f.runKeeper()
		require.Equal(t, []string{"a", "b", "c"}, f.readableLetters("jobs"))
	})
}

func TestLetterOfAJobThatMayHaveWaitedOutlivesItsOriginal(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: configs{fsm.ConfigRetentionMs: "180000"}}))
		f.failInTurn(configs{groupconfig.DelayEnable: "true"})
		f.deleteJobs(f.ids[1], 1, false)
		f.runKeeper()
		require.Equal(t, []string{"a", "b", "c"}, f.readableLetters("jobs"))
		f.advance(time.Minute)
		f.runKeeper()
		require.Equal(t, []string{"b", "c"}, f.readableLetters("jobs"), "the letter is older than the retention")
	})
}

func TestErasureMovesTheLettersOfAQueueThatARecoveryHasLost(t *testing.T) {
	onLeader(t, func(t *testing.T, f *fixture) {
		f.failInTurn(retaining)
		for _, group := range []string{"q", share.RedriveGroup("q")} {
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: group, Id: 2, Delete: true}))
		}
		f.deleteJobs(f.ids[0], 1, true)
		f.runKeeper()
		require.Equal(t, []string{"a", "c"}, f.readableLetters("jobs"))
	})
}

// oneHelper is a cluster with the capacity for a single redrive group.
type oneHelper struct{ *fixture }

func (o oneHelper) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	_, taken := o.Meta.View().ShareGroup(share.RedriveGroup("deleted"))
	if taken && cmd.GetChangeShareGroup().GetGroup() == share.RedriveGroup("q") {
		return nil, reason.New(reason.GroupFull, "too many groups")
	}
	return o.Meta.Propose(ctx, cmd)
}

func TestHelperOfADeletedQueueMakesRoomForAnother(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: share.RedriveGroup("deleted"), Id: 1}))
		f.cfg.Commands = oneHelper{f}
		f.failInTurn(nil)
		require.Equal(t, redriven{requeued: 3}, f.redriveFrom(""))
	})
}
