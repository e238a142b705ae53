package simulation

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// worker consumes a queue with plain requests. Unlike client.Worker, it can stall, and use a lock that it has lost.
type worker struct {
	x    *queueRun
	q    *history.Queue
	name string
	r    *rand.Rand
}

// task is a delivery, and what its worker does with it next.
type task struct {
	*history.Delivery
	receipt string
	// leadership is that of the partition's sample when the record arrived.
	leadership int
	action     history.Action
	delay      time.Duration
}

// withAction returns copies of tasks that have the given action.
func withAction(action history.Action, tasks []task) []task {
	tasks = slices.Clone(tasks)
	for i := range tasks {
		tasks[i].action, tasks[i].delay = action, 0
	}
	return tasks
}

// received records a response, and decides the outcome of each delivery.
func (w *worker) received(op *history.Receive, event string, deliveries []*history.Delivery) (tasks []task) {
	sample := w.x.sample(w.q)
	op.OK(sample, deliveries...)
	for _, d := range deliveries {
		w.x.trace.Event(w.name, "received %s", d)
		w.x.mover.count(event)
		if d.Count > 1 {
			w.x.mover.count(redeliveries)
		}
		if d.Count == w.q.Limit {
			w.x.mover.count(lastDeliveries)
		}
		t := task{Delivery: d, action: history.Accept, leadership: sample[d.Partition].Leadership}
		switch fate := w.r.IntN(16); {
		case w.x.draining.Load():
		case fate < 3 || strings.HasSuffix(d.Value, poisonSuffix) && w.q.HasDeadLetters:
			t.action = history.Release
		case fate == 3:
			t.action = history.Reject
		}
		tasks = append(tasks, t)
	}
	return tasks
}

// process spends time on tasks, and reports whether the worker survives. It may stall until about when the locks expire, or
// renew some of them while the others expire.
func (w *worker) process(ctx context.Context, tasks []task, settle func([]task)) bool {
	if len(tasks) == 0 || w.x.draining.Load() {
		return true
	}
	stall := func() {
		_ = pause.For(ctx, w.q.Lock-5*time.Millisecond)
		think(ctx, w.r, []time.Duration{4 * time.Millisecond, 200 * time.Millisecond}[w.r.IntN(2)])
	}
	switch w.r.IntN(20) {
	case 0:
		w.x.trace.Event(w.name, "crashed")
		w.x.mover.count(workerCrashes)
		return false
	case 1:
		stall()
	case 2:
		stall()
		settle(withAction(history.Renew, tasks))
		think(ctx, w.r, w.q.Lock/4)
	case 3, 4:
		renewed := withAction(history.Renew, tasks[w.r.IntN(len(tasks)):])
		for i := 0; i < 4 && w.x.feeding(ctx); i++ {
			think(ctx, w.r, w.q.Lock/3)
			settle(renewed)
		}
	}
	think(ctx, w.r, 30*time.Millisecond)
	return true
}

// attempt records that tasks are about to be settled.
func (w *worker) attempt(tasks []task) (ops []*history.Settlement) {
	for _, t := range tasks {
		ops = append(ops, t.Settle(t.action, t.delay))
		w.x.announce(t.Partition)
	}
	return ops
}

var (
	errLockLost       = errors.New("the lock is lost")
	errAlreadySettled = errors.New("the record is already settled")
)

// settled records the result of an attempt, and reports whether it is final.
func (w *worker) settled(t task, op *history.Settlement, err error) bool {
	w.x.trace.Event(w.name, "%s %s: %v", t.action, t.Delivery, err)
	switch {
	case err == nil:
		op.OK()
		if t.action == history.Renew {
			w.x.mover.count(renewals)
		}
		if t.leadership != w.x.sample(w.q)[t.Partition].Leadership {
			w.x.mover.count(inheritedLocks)
		}
	case errors.Is(err, errLockLost) || errors.Is(err, kerr.InvalidRecordState):
		op.LockLost()
		w.x.mover.count(lostLocks)
	case !errors.Is(err, errAlreadySettled):
		w.x.mover.count(unknownOutcomes)
		return false
	}
	return true
}

// randomLimits returns how many records a request asks for, and how long it waits. The checker cannot tell when a long wait
// has locked its records, so some requests do not wait.
func (w *worker) randomLimits() (records int32, wait time.Duration) {
	return []int32{1, 3, 8, 2 * maxLocks}[w.r.IntN(4)], time.Duration(w.r.IntN(4)) * 200 * time.Millisecond
}
