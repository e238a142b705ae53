package shard

import (
	"cmp"
	"context"
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// registrations lists the hosted state machines, in the order of their items in a snapshot. Add new ones at the end.
var registrations = []registration{
	{newMachine: newGroupRegistry, newLeader: newGroupCoordinator},
	{newMachine: newTransactionRegistry, newLeader: newTransactionCoordinator},
	{newMachine: newShareRegistry, newLeader: newShareLeader},
}

// registration has the constructors of a hosted state machine.
type registration struct {
	// newMachine is called for every new state, which includes each snapshot that is read.
	newMachine func(slots.Source) hosted.Machine
	// newLeader is called once, before the replica is opened.
	newLeader func(*Shard) hosted.Leader
}

// find returns the machine or the leader of type T, which must be registered.
func find[T, E any](all []E) T {
	for _, e := range all {
		if found, ok := any(e).(T); ok {
			return found
		}
	}
	panic(fmt.Sprintf("%T is not registered", *new(T)))
}

// hostedItems returns the items of all machines for a move, or for a snapshot if p is nil.
func (s *state) hostedItems(p *hosted.Part) (items []*metav1.ShardSnapshotItem) {
	for _, m := range s.machines {
		items = append(items, m.Items(p)...)
	}
	return items
}

// decodeHostedStep returns nil if no machine recognizes the step.
func (s *state) decodeHostedStep(in *metav1.ShardStep) (*hosted.Step, error) {
	for _, m := range s.machines {
		if stepper, ok := m.(hosted.Stepper); ok {
			if st, err := stepper.DecodeStep(in); st != nil || err != nil {
				return st, err
			}
		}
	}
	return nil, nil
}

// hostedLog exposes the shard's log to the leader of the machine of type M.
type hostedLog[M hosted.Machine] struct{ *Shard }

var (
	_ hosted.StepLog[hosted.Stepper] = hostedLog[hosted.Stepper]{}
	_ hosted.Partitions              = hostedLog[hosted.Machine]{}
)

// Ready implements hosted.Log.
func (l hostedLog[M]) Ready() error { return l.checkLeader() }

// Read implements hosted.Log.
func (l hostedLog[M]) Read(f func(M)) {
	l.fsm.mu.RLock()
	defer l.fsm.mu.RUnlock()
	f(find[M](l.fsm.state.machines))
}

// ProposeStep implements hosted.StepLog.
func (l hostedLog[M]) ProposeStep(ctx context.Context, in *metav1.ShardStep) (any, error) {
	o, err := l.proposeStep(ctx, &step{encoded: in}, nil)
	return o.hosted, cmp.Or(err, o.Rejection)
}

// QueueStep implements hosted.StepLog.
func (l hostedLog[M]) QueueStep(in *metav1.ShardStep, done func(any, error)) error {
	if err := l.cfg.Budget.CheckGroups(); err != nil {
		return err
	}
	r, err := newStepRequest(in, nil)
	if err != nil {
		return err
	}
	r.onFinish = func() { done(r.outcome.hosted, cmp.Or(l.withLeader(r.err), r.outcome.Rejection)) }
	return l.proposer.enqueue(r, nil)
}

// FlushSteps implements hosted.StepLog.
func (l hostedLog[M]) FlushSteps() { signal(l.proposer.wake) }

// Ends implements hosted.Partitions.
func (l hostedLog[M]) Ends(partitionID uint64) (highWatermark, lastStable int64, err error) {
	if err := l.checkLeaderNow(); err != nil {
		return 0, 0, err
	}
	ends, err := l.heldBounds(partitionID)
	// The state cannot tell an empty partition from one that has always been in another shard.
	if p, ok := l.cfg.Metadata.View().Partition(partitionID); err == nil && ok && p.Shard != l.cfg.Shard {
		err = ErrMoved
	}
	return ends.HighWatermark, ends.LastStable, err
}

// AwaitUploads implements hosted.Partitions.
func (l hostedLog[M]) AwaitUploads(ctx context.Context) error { return l.awaitAllUploads(ctx) }
