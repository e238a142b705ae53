//nolint:thelper // The functions that get a fixture are tests, whose failures must report their own lines.
package queue

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

var (
	orderedWithCopies = configs{groupconfig.DeadLetterTopic: "dead", groupconfig.DeadLetterCopy: "true", groupconfig.Ordering: "key"}
	writeJobs         = access.ACL{User: access.Anonymous, Operation: access.Write, Type: access.Topics, Name: "jobs"}
)

func keyed(key, value string) record.Record {
	return record.Record{Key: []byte(key), Value: []byte(value)}
}

// copyLetter returns the letter of a job in partition 0 of "jobs".
func copyLetter(offset int64, job record.Record) record.Record {
	f := &deadletter.Failure{Origin: deadletter.Origin{Queue: "q", Topic: "jobs", Offset: offset}, Partitions: 2, Original: consumedRecord(&job)}
	return storedRecord(deadletter.Encode(f, deadletter.Format{Copy: true}))
}

// settleInTurn settles all jobs, and returns the sorted values of each round of deliveries.
func (f *fixture) settleInTurn(action streamhousev1.SettleAction) (rounds [][]string) {
	f.t.Helper()
	for got := f.drain(); len(got) > 0; got = f.drain() {
		var values []string
		for _, d := range got {
			values = append(values, string(d.GetRecord().GetValue()))
		}
		rounds = append(rounds, slices.Sorted(slices.Values(values)))
		for some := range slices.Chunk(got, 1000) {
			f.mustSettle(action, some)
		}
	}
	synctest.Wait()
	return rounds
}

func (f *fixture) addTopic(t *fsm.Topic) {
	f.t.Helper()
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, Subscribe: []*metav1.ShareOffset{{PartitionId: t.PartitionIDs[0]}}}))
}

// waitingLetters returns -1 if the count is unknown.
func (f *fixture) waitingLetters() int64 {
	synctest.Wait()
	dead, _ := f.Meta.View().Topic("dead")
	if n, known := f.CountLetters(f.t.Context(), f.Meta.View(), "q", dead); known {
		return n
	}
	return -1
}

// redriveUntilFailure returns how many jobs a redrive has delivered before it failed.
func (f *fixture) redriveUntilFailure(why reason.Reason) (requeued int64) {
	f.t.Helper()
	for token := ""; ; {
		res, err := f.redrivePage(token)
		if err != nil {
			brokertest.RequireReason(f.t, why, err)
			return requeued
		}
		requeued, token = requeued+res.GetRequeued(), res.GetNextPageToken()
		require.NotEmpty(f.t, token, "the redrive has succeeded")
	}
}

func TestRedriveWritesAJobWhoseOriginalIsGone(t *testing.T) {
	for _, policy := range []string{"delete", "compact"} {
		remotely(t, func(t *testing.T, f *fixture) {
			limit := configs{fsm.ConfigMaxMessageBytes: "1000"}
			f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: limit}))
			limit[fsm.ConfigCleanupPolicy] = policy
			f.createLetterTopic(1, limit)
			f.Meta.CreateQueue(t, "q", withCopies, "jobs")
			f.Meta.CreateQueue(t, "other", nil, "jobs")
			job := record.Record{TimestampMs: 5, Key: []byte{}, Headers: []record.Header{{Key: "h"}, {Key: "h", Value: []byte{}}, {Key: "__dlq.errors.group"}}}
			job.Value = bytes.Repeat([]byte("v"), 1000-payloadBytes(&job))
			f.storeRecords(f.ids[1], job)
			f.rejectAll()
			job.Headers = append(job.Headers, record.Header{Key: share.RedriveHeader, Value: []byte("q")})
			for end := range int64(2) { // The copy fails and expires too.
				f.deleteBefore(f.ids[1], end+1)
				res, err := f.redrivePage("")
				require.NoError(t, err)
				require.Equal(t, []int64{1, 1, 0}, []int64{res.GetRequeued(), res.GetCopied(), res.GetDeleted()})
				require.True(t, f.Shards[1].Durable[len(f.Shards[1].Durable)-1])
				got := f.drain()
				require.Len(t, got, 1)
				require.Equal(t, job, storedRecord(got[0].GetRecord()))
				f.mustSettle(reject, got)
				other, err := f.Receive(f.ctx(), &streamhousev1.ReceiveRequest{Queue: "other", MaxWaitMs: 1000})
				require.NoError(t, err)
				require.Empty(t, other.GetDeliveries())
			}
		})
	}
}

func TestRedriveNeverDeliversAnotherRecord(t *testing.T) {
	for _, tc := range []struct {
		config configs
		counts redriven
		want   [][]string
	}{{withCopies, redriven{requeued: 1}, [][]string{{"refund"}}}, {withLetters, redriven{deleted: 1}, nil}} {
		remotely(t, func(t *testing.T, f *fixture) {
			f.createLetterTopic(1, nil)
			f.Meta.CreateQueue(t, "q", tc.config, "jobs")
			f.Store(t, f.ids[0], "refund")
			f.rejectAll()
			jobs := f.Meta.RecreateTopic(t, "jobs", 1)
			f.addTopic(jobs)
			f.Store(t, jobs.PartitionIDs[0], "charge")
			require.Equal(t, [][]string{{"charge"}}, f.settleInTurn(accept))
			require.Equal(t, tc.counts, f.redriveFrom(""))
			require.Equal(t, tc.want, f.settleInTurn(accept))
		})
	}
}

func TestRedriveComparesLettersWithoutAnIdentity(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		younger := record.Record{TimestampMs: 200, Value: []byte("younger than its letter")}
		f.storeRecords(f.ids[0], keyed("k", "same"), keyed("k", "another"), younger, keyed("k", "not copied"), keyed("k", "of a new topic"))
		f.settleInTurn(accept)
		for offset, copied := range []record.Record{keyed("k", "same"), keyed("k", "lost"), {}, {}, {}} {
			l := letterOf(origin{"q", "jobs", 0, int64(offset)})
			if l.Key, l.Value = copied.Key, copied.Value; offset == 4 {
				l.TimestampMs = 0
			}
			f.storeRecords(dead, l)
		}
		res, err := f.redrivePage("")
		require.NoError(t, err)
		require.Equal(t, []int64{2, 2}, []int64{res.GetRequeued(), res.GetDeleted()})
		require.Regexp(t, "offset 1 .*lacks the headers.*--allow-incomplete", errorOf(f.redrivePage(res.GetNextPageToken())))
		require.Equal(t, []int64{0, 3}, offsetsOf(f.drain()))

		res, err = f.Redrive(f.ctx(), &streamhousev1.RedriveQueueRequest{Name: "q", AllowIncomplete: true})
		require.NoError(t, err)
		require.EqualValues(t, 1, res.GetCopied())
		require.Equal(t, []int64{5}, offsetsOf(f.drain()))
		require.Equal(t, "lost", string(f.recordsOf(f.ids[0])[5].Value))
	})
}

func TestRedriveKeepsTheOrderOfAKey(t *testing.T) {
	// Other records separate the letter of the deleted job from the later ones.
	for name, between := range map[string]int{"one lock": 1, "one page": redriveLockLetters, "two pages": redrivePageLetters, "interrupted": redrivePageLetters} {
		t.Run(name, func(t *testing.T) {
			remotely(t, func(t *testing.T, f *fixture) {
				dead := f.createLetterTopic(1, nil)[0]
				f.Meta.CreateQueue(t, "q", orderedWithCopies, "jobs")
				f.storeRecords(f.ids[0], keyed("a", "a1"))
				f.rejectAll()
				f.deleteBefore(f.ids[0], 1)
				f.Shards[0].Set(func() { clear(f.Shards[0].LocalLogStart) }) // The upload has truncated all partitions of the shard.
				unusable := record.Record{Headers: []record.Header{{Key: deadletter.HeaderQueue, Value: []byte("q")}}}
				f.storeRecords(dead, slices.Repeat([]record.Record{unusable}, between)...)
				f.storeRecords(f.ids[0], keyed("a", "a2"), keyed("b", "b1"), keyed("a", "a3"), keyed("b", "b2"))
				f.settleInTurn(reject)
				first, err := f.redrivePage("")
				require.NoError(t, err)
				switch name {
				case "interrupted":
					f.redriveFrom("")
				case "two pages":
					f.storeMany(f.ids[0], maxSearchOffsets)
					f.redriveFrom(first.GetNextPageToken())
				}
				f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 2, SetConfig: configs{groupconfig.MaxLocks: "100000"}}))
				rounds := f.settleInTurn(accept)
				rounds[0] = slices.DeleteFunc(rounds[0], func(value string) bool { return value == "job" })
				require.Equal(t, [][]string{{"a1", "b1"}, {"a2", "b2"}, {"a3"}}, rounds)
			})
		})
	}
}

func TestConcurrentRedrivesKeepTheOrderOfAKey(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", orderedWithCopies, "jobs")
		var letters []record.Record
		for i := range int64(4 * redriveLockLetters) {
			letters = append(letters, copyLetter(1e6+i, keyed("k", fmt.Sprintf("%04d", i))))
		}
		f.storeRecords(dead, letters...)
		slow := true
		f.Shards[0].BeforeAppend = func(ctx context.Context) error {
			if slow {
				slow = false
				return pause.For(ctx, time.Second)
			}
			return nil
		}
		var wg sync.WaitGroup
		for range 3 {
			wg.Go(func() { f.redriveFrom("") })
		}
		wg.Wait()
		copies := f.recordsOf(f.ids[0])
		require.Len(t, copies, len(letters))
		require.True(t, slices.IsSortedFunc(copies, func(a, b record.Record) int { return bytes.Compare(a.Value, b.Value) }))
	})
}

func TestCopiesFollowTheirKeysToOtherPartitions(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", orderedWithCopies, "jobs")
		for i := range 20 {
			job := keyed(fmt.Sprint(i), "v")
			f.storeRecords(f.ids[record.PartitionForKey(job.Key, 2)], job)
		}
		f.rejectAll()
		f.addTopic(f.Meta.RecreateTopic(t, "jobs", 3))
		require.Equal(t, redriven{requeued: 20}, f.redriveFrom(""))
		got := f.drain()
		require.Len(t, got, 20)
		for _, d := range got {
			require.Equal(t, record.PartitionForKey(d.GetRecord().GetKey(), 3), d.GetPartition())
		}
	})
}

func TestKeySetIsWidenedForAToken(t *testing.T) {
	jobOf := func(topic string, key int) *job {
		j := &job{Letter: deadletter.Letter{Origin: deadletter.Origin{Topic: topic}}}
		j.setKey(fmt.Append(nil, key))
		return j
	}
	s := keySet{}
	for key := range maxTokenKeys + 1 {
		s.add(jobOf("a", key))
	}
	require.False(t, s.has(jobOf("a", -1)))
	require.Len(t, s.condense(), 1)
	s = keySet{s.condense()[0]: true}
	require.True(t, s.has(jobOf("a", 7)))
	require.False(t, s.has(jobOf("b", 7)))
}

func TestUndeliverableLettersWaitWithoutHoldingUpOthers(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", orderedWithCopies, "jobs")
		const forged = redriveLockLetters + 100
		var letters []record.Record
		for i := range int64(forged) {
			letters = append(letters, copyLetter(100+i, keyed(fmt.Sprint(i), "forged")))
		}
		f.storeRecords(dead, letters...)
		f.storeRecords(f.ids[0], keyed("0", "behind a forged one"), keyed("free", "free"))
		f.rejectAll()
		f.enforce(readQueue, readTopic("jobs"), readTopic("dead"))
		require.EqualValues(t, 1, f.redriveUntilFailure(reason.PermissionDenied))
		require.Equal(t, [][]string{{"free"}}, f.settleInTurn(accept))
		require.EqualValues(t, forged+1, f.waitingLetters())
		f.storeRecords(dead, copyLetter(99, keyed("new", "forged")))
		require.EqualValues(t, forged+2, f.waitingLetters())

		f.grant(writeJobs)
		require.Equal(t, redriven{requeued: forged + 2}, f.redriveFrom(""))
		require.Equal(t, []string{"behind a forged one"}, f.settleInTurn(accept)[1])
		require.Zero(t, f.waitingLetters())
	})
}

func TestLettersWaitForTheTopicOfTheirJobs(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		f.createLetterTopic(1, nil)
		f.Meta.CreateQueue(t, "q", withCopies, "jobs")
		f.storeRecords(f.ids[1], keyed("a", "small"), keyed("b", strings.Repeat("large", 300)), keyed("c", "small"))
		f.rejectAll()
		uuid := f.Meta.DeleteTopic(t, "jobs").UUID
		require.Zero(t, f.redriveUntilFailure(reason.TopicNotFound))
		uuid[15]++
		limit := configs{fsm.ConfigMaxMessageBytes: "1000"}
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.CreateTopic{Name: "jobs", Uuid: uuid[:], Partitions: 2, Config: limit, TimeMs: time.Now().UnixMilli()}))
		require.Zero(t, f.redriveUntilFailure(reason.InvalidField))
		jobs, _ := f.Meta.View().Topic("jobs")
		f.addTopic(jobs)
		require.EqualValues(t, 2, f.redriveUntilFailure(reason.RecordTooLarge))
		require.EqualValues(t, 1, f.waitingLetters())
		f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "jobs", UnsetConfig: slices.Collect(maps.Keys(limit))}))
		require.Equal(t, redriven{requeued: 1}, f.redriveFrom(""))
		require.Len(t, f.drain(), 3)
	})
}

func TestCopiesNeedTheFeatureLevelAndAWritableTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := brokertest.NewCluster(t, false)
		jobs := c.Meta.CreateTopic(t, "jobs", 1, nil)
		c.Meta.SetFeatureLevel(t, fsm.FeatureLevelQueueAccounting-1)
		brokertest.RequireReason(t, reason.FeatureLevelTooLow, checkCopies(c.Meta.View(), jobs))
	})
	remotely(t, func(t *testing.T, f *fixture) {
		f.CreateMirroredTopic(t, "standby")
		dead := f.createLetterTopic(1, nil)[0]
		f.Meta.CreateQueue(t, "q", withCopies, "standby")
		withCopy := letterOf(origin{"q", "standby", 0, 1})
		withCopy.Value = []byte("job")
		f.storeRecords(dead, letterOf(origin{"q", "standby", 0, 0}), withCopy)
		require.Zero(t, f.redriveUntilFailure(reason.TopicMirrored))
		require.EqualValues(t, 2, f.waitingLetters())
	})
}

func TestMarkOfACopySurvivesRewrites(t *testing.T) {
	b := record.Batch(brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1, ProducerEpoch: share.RedriveEpoch, KeepEpoch: true}, "a", "b", "c"))
	_, err := b.Check(record.Limits{})
	require.NoError(t, err)
	compacted, err := b.Filter(func(r record.Record) bool { return r.Offset != 1 })
	require.NoError(t, err)
	trimmed, err := b.TrimBefore(1)
	require.NoError(t, err)
	dense, _, err := compacted.AppendDense(nil, 0, 1<<20)
	require.NoError(t, err)
	runs, err := record.Split(dense)
	require.NoError(t, err)
	for _, b := range append(runs, b, compacted, trimmed) {
		require.Equal(t, []int64{-1, share.RedriveEpoch, -1}, []int64{b.ProducerID(), int64(b.ProducerEpoch()), int64(b.BaseSequence())})
	}
}

func TestCountHasOnlyTheJobsOfTheQueue(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.killRecords(2)
		f.storeRecords(dead[0], f.recordsOf(dead[0])[0])
		f.storeRecords(dead[0], letterOf(origin{"other", "jobs", 0, 0}), record.Record{Value: []byte("no letter")})
		f.Script(t, dead[1], "7 c7")
		require.EqualValues(t, 4, f.waitingLetters())
		require.Equal(t, redriven{requeued: 4, skipped: 1}, f.redriveFrom(""))
		require.Zero(t, f.waitingLetters())
		f.rejectAll()
		require.EqualValues(t, 4, f.waitingLetters())
		f.deleteBefore(dead[0], int64(len(f.recordsOf(dead[0]))))
		require.EqualValues(t, 2, f.waitingLetters())
	})
}

func TestCountIsUnknownUntilItHasReadAllLetters(t *testing.T) {
	remotely(t, func(t *testing.T, f *fixture) {
		dead := f.killRecords(1)
		f.Upload(t, dead[0], 1)
		f.History.Fail("one", reason.New(reason.ObjectStoreUnavailable, "503"))
		require.EqualValues(t, -1, f.waitingLetters())
		f.History.Fail("one", nil)
		require.EqualValues(t, 2, f.waitingLetters())
		f.History.Fail("one", reason.New(reason.ObjectStoreUnavailable, "503"))
		require.EqualValues(t, 2, f.waitingLetters(), "nothing is read twice")
	})
}

func TestTalliesStayWithinTheirLimit(t *testing.T) {
	var c tallies
	for id := range uint64(maxTalliedJobs/tallyCost + 5) {
		c.put(share.Key{PartitionID: id}, &tally{})
	}
	require.Len(t, c.byKey, maxTalliedJobs/tallyCost)
}
