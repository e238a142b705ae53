package history

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// queueFixture is a queue over the records 0:a and 1:b, which have the same key. Each operation takes a millisecond.
type queueFixture struct {
	*Queue
	log     []Record
	state   PartitionSample
	session *ShareSession
	stored  []Letter
}

func newQueueFixture() *queueFixture {
	f := &queueFixture{state: PartitionSample{Oldest: 1, Newest: 1}, Queue: NewQueues().Add(QueueRules{
		Name: "q", Lock: time.Second, Limit: 3, MaxBackoff: time.Minute, Committed: true, Delays: true, HasDeadLetters: true,
	})}
	f.h.Committing(f.send("a"), f.send("b"))
	return f
}

func (f *queueFixture) send(value string) *Job {
	j := &Job{Write: Write{Partition: p0, Key: "k", Value: value}}
	f.h.Send(j)
	f.log = append(f.log, Record{int64(len(f.log)), value})
	return j
}

func (f *queueFixture) sample() Sample {
	advanceClock(time.Millisecond)
	return Sample{p0: f.state}
}

func (f *queueFixture) request() *Receive { return f.Receive("w", f.session, f.sample()) }

func (f *queueFixture) deliver(offset, count int) *Delivery {
	d := &Delivery{Partition: p0, Record: f.log[offset], Count: count}
	f.request().OK(f.sample(), d)
	return d
}

// finish delivers a record for the first time, and settles it.
func (f *queueFixture) finish(offset int, action Action) { f.deliver(offset, 1).Settle(action, 0).OK() }

func (f *queueFixture) storeLetter() {
	advanceClock(time.Millisecond)
	f.stored = append(f.stored, Letter{Partition: p0, Record: f.log[0], Position: int64(len(f.stored)), Written: time.Now()})
}

// useAutomaticLetters gives the queue automatic letters, and makes its first job an acknowledged and removable one.
func (f *queueFixture) useAutomaticLetters(compacted bool) {
	j := f.h.jobs["a"]
	f.Automatic, j.Removable, j.Compacted = true, true, compacted
	f.h.Acknowledged(0, j)
}

func (f *queueFixture) reset(offset int64) {
	f.Resetting(p0, offset, f.sample())
	f.state.Oldest, f.state.Newest = 2, 2
}

// drain accepts the given offsets, and ends the history.
func (f *queueFixture) drain(offsets ...int) {
	for _, offset := range offsets {
		f.finish(offset, Accept)
	}
	f.h.ReadBack(p0, f.log)
	f.Drained(f.sample(), f.stored)
}

// Each case is valid if it runs the steps that it passes to valid, and breaks one invariant if it omits them.
func TestQueueInvariants(t *testing.T) {
	type steps = func(func())
	for name, tc := range map[string]struct {
		want Kind
		run  func(f *queueFixture, valid steps)
	}{
		"a record is never delivered": {Skipped, func(f *queueFixture, valid steps) {
			valid(func() { f.deliver(0, 1).Settle(Accept, 0) })
			f.drain(1)
		}},
		"a record disappears after a rejected accept": {Skipped, func(f *queueFixture, valid steps) {
			f.deliver(0, 1).Settle(Accept, 0).LockLost()
			f.finish(1, Accept)
			valid(func() { f.log, f.h.jobs["a"].Removable = f.log[1:], true })
			f.drain()
		}},
		"a rejected record has no letter": {Skipped, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			valid(func() { f.HasDeadLetters = false })
			f.drain(1)
		}},
		"an automatic letter expires": {Lost, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			f.useAutomaticLetters(false)
			valid(f.storeLetter)
			f.drain(1)
		}},
		"an automatic letter is erased without its original": {Lost, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			f.finish(1, Accept)
			f.useAutomaticLetters(true)
			valid(func() { f.log = f.log[1:] })
			f.drain()
		}},
		"a letter has no cause": {Phantom, func(f *queueFixture, valid steps) {
			valid(func() { f.finish(0, Reject) })
			f.storeLetter()
			f.drain(1)
		}},
		"a redrive misses a letter": {Skipped, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			f.storeLetter()
			f.Redriving()
			f.Redriven(1)
			valid(func() { f.finish(0, Accept) })
			f.drain(1)
		}},
		"a reset has no effect": {Skipped, func(f *queueFixture, valid steps) {
			f.finish(1, Accept)
			f.reset(1)
			valid(func() { f.finish(1, Accept) })
			f.drain()
		}},
		"a record below a reset is delivered": {Redelivered, func(f *queueFixture, valid steps) {
			f.reset(1)
			valid(func() { f.state.Oldest = 1 })
			f.deliver(0, 1)
		}},
		"an accepted record returns": {Redelivered, func(f *queueFixture, valid steps) {
			f.finish(0, Accept)
			f.Redriving()
			valid(func() { f.h.Recover(nil) })
			f.deliver(0, 1)
		}},
		"a former holder accepts a record": {Redelivered, func(f *queueFixture, valid steps) {
			valid(func() { f.session = new(ShareSession) })
			d := f.deliver(0, 1)
			advanceClock(f.Lock)
			f.deliver(0, 2).Settle(Accept, 0).OK()
			d.Settle(Accept, 0).OK()
		}},
		"a locked record is delivered": {TwoHolders, func(f *queueFixture, valid steps) {
			d := f.deliver(0, 1)
			f.state.Leadership++
			valid(func() { d.Settle(Release, 0) })
			f.deliver(0, 2)
		}},
		"overlapping requests get one record": {TwoHolders, func(f *queueFixture, valid steps) {
			slow := f.request()
			valid(func() { advanceClock(f.Lock) })
			f.deliver(0, 2)
			slow.OK(f.sample(), &Delivery{Partition: p0, Record: f.log[0], Count: 1})
		}},
		"a renewed lock expires early": {TwoHolders, func(f *queueFixture, valid steps) {
			d := f.deliver(0, 1)
			advanceClock(f.Lock)
			d.Settle(Renew, 0).OK()
			valid(func() { advanceClock(f.Lock) })
			f.deliver(0, 2)
		}},
		"a live session loses its lock": {TwoHolders, func(f *queueFixture, valid steps) {
			f.session = new(ShareSession)
			f.deliver(0, 1)
			valid(func() { f.state.Leadership++ })
			f.deliver(0, 1)
			f.request().OK(f.sample())
		}},
		"an ordered queue unlocks a lost session": {TwoHolders, func(f *queueFixture, valid steps) {
			f.Ordered, f.session = true, new(ShareSession)
			f.deliver(0, 1)
			valid(func() { f.Closing(f.session) })
			f.session = nil
			f.deliver(0, 2)
		}},
		"a count does not rise": {WrongCount, func(f *queueFixture, valid steps) {
			f.finish(0, Release)
			d := f.deliver(0, 1)
			valid(func() { d.Count++ })
		}},
		"a count jumps": {WrongCount, func(f *queueFixture, valid steps) {
			f.finish(0, Release)
			valid(func() { f.request().Unknown() })
			f.deliver(0, 3)
		}},
		"a count exceeds the limit": {WrongCount, func(f *queueFixture, valid steps) {
			advanceClock(time.Minute)
			valid(func() { f.Limit++ })
			f.deliver(0, 4)
		}},
		"a due time is ignored": {Early, func(f *queueFixture, valid steps) {
			f.h.jobs["a"].Due = time.Now().Add(time.Second)
			valid(func() { advanceClock(time.Second) })
			f.deliver(0, 1)
		}},
		"the backoff does not double": {Early, func(f *queueFixture, valid steps) {
			f.Backoff = time.Second
			f.deliver(0, 1)
			advanceClock(f.Lock + f.Backoff)
			f.deliver(0, 2).Settle(Release, 0).OK()
			advanceClock(f.Backoff)
			valid(func() { f.MaxBackoff = f.Backoff })
			f.deliver(0, 3)
		}},
		"the delay of a release is ignored": {Early, func(f *queueFixture, valid steps) {
			f.deliver(0, 1).Settle(Release, time.Second).OK()
			valid(func() { advanceClock(time.Second) })
			f.deliver(0, 2)
		}},
		"a release unblocks a key": {Reordered, func(f *queueFixture, valid steps) {
			f.Ordered = true
			f.finish(0, Release)
			valid(func() { f.deliver(0, 2).Settle(Accept, 0) })
			f.deliver(1, 1)
		}},
		"a record overtakes a removable one": {Reordered, func(f *queueFixture, valid steps) {
			f.Ordered, f.h.jobs["a"].Removable = true, true
			valid(func() { f.h.jobs["a"].Key, f.h.jobs["b"].Key = "", "" })
			f.finish(1, Accept)
			f.finish(0, Accept)
		}},
		"a marker is delivered": {Phantom, func(f *queueFixture, valid steps) {
			f.log[0].Value = "marker"
			valid(func() { f.h.Committing(f.send("marker")) })
			f.deliver(0, 1)
		}},
		"an undecided record is delivered": {AbortedRead, func(f *queueFixture, valid steps) {
			f.send("c")
			valid(func() { f.Committed = false })
			f.deliver(2, 1)
		}},
		"the record of a failed commit is delivered": {AbortedRead, func(f *queueFixture, valid steps) {
			f.deliver(1, 1)
			f.log = f.log[:1]
			valid(func() { f.h.jobs["b"].Removable = true })
			f.drain(0)
		}},
		"a recovery skips a reused offset": {Skipped, func(f *queueFixture, valid steps) {
			f.finish(0, Accept)
			f.finish(1, Accept)
			f.h.Recover(map[Partition]int64{p0: 1})
			f.log = f.log[:1]
			f.h.Committing(f.send("c"))
			valid(func() { f.finish(1, Accept) })
			f.drain()
		}},
		"a removed job is not counted as a drop": {Lost, func(f *queueFixture, valid steps) {
			f.h.Acknowledged(0, f.h.jobs["a"], f.h.jobs["b"])
			f.finish(1, Accept)
			f.log = f.log[1:]
			valid(func() { f.Dropped(p0, 1) })
			f.drain()
		}},
		"a job returns at another offset": {Duplicated, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			f.storeLetter()
			valid(f.Redriving)
			f.log = append(f.log, Record{2, "a"})
			f.drain(1, 2)
		}},
		"a queue delivers the copy of another one": {Phantom, func(f *queueFixture, valid steps) {
			f.h.Copied(p0, 1, "other")
			valid(func() { f.h.Copied(p0, 1, f.Name) })
			f.drain(0, 1)
		}},
		"a last delivery is repeated twice": {WrongCount, func(f *queueFixture, valid steps) {
			f.finish(0, Release)
			f.deliver(0, 2).Settle(Release, 0).OK()
			repeats := 2
			valid(func() { repeats = 1 })
			for range 1 + repeats {
				f.deliver(0, 3)
				advanceClock(f.Lock)
			}
		}},
		"an isolated delivery is repeated": {WrongCount, func(f *queueFixture, valid steps) {
			f.finish(0, Release)
			d := f.deliver(0, 2)
			valid(func() { d.Settle(Release, 0).OK() })
			for range 2 {
				advanceClock(f.Lock)
				f.deliver(0, 3)
			}
		}},
		"a recovery loses a letter": {Skipped, func(f *queueFixture, valid steps) {
			f.finish(0, Reject)
			valid(func() { f.storeLetter() })
			f.h.Recover(map[Partition]int64{p0: 2})
			f.drain(1)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newQueueFixture()
				tc.run(f, func(step func()) { step() })
				require.Empty(t, f.h.Check())

				f = newQueueFixture()
				tc.run(f, func(func()) {})
				var kinds []Kind
				for _, v := range f.h.Check() {
					kinds = append(kinds, v.Kind)
				}
				require.Equal(t, []Kind{tc.want}, slices.Compact(kinds))
			})
		})
	}
}
