package hosted

import (
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Leader serves a machine's requests and keeps its timers while the replica leads the shard. It lives as long as the
// replica, and must be safe for concurrent use.
type Leader interface {
	// Lead starts a term, after the replica has applied all earlier entries and before it serves requests. The shard then
	// calls run in a goroutine. It must return when ctx is done, and the next term waits for that.
	Lead(ctx context.Context) (run func())
	// Moved is called on both shards of a move after they have applied its outcome, even if the move was canceled.
	// Requests may arrive before the call, and a change of leader may skip it.
	Moved(p *Part)
}

// Log is a Leader's access to its machine. It must be safe for concurrent use.
type Log[M Machine] interface {
	// Ready returns nil if this replica leads the shard and has applied everything that earlier leaders committed.
	// It may wait briefly for the renewal of the lease.
	Ready() error
	// Read calls f with this replica's applied state. f must not block, and must not keep the machine, which a snapshot
	// may replace.
	Read(f func(M))
}

// StepLog is the Log of a Stepper.
type StepLog[M Stepper] interface {
	Log[M]
	// ProposeStep logs a step in order with the shard's appends, and returns its result or its rejection once this
	// replica has applied it. It takes ownership of the step, which every replica must be able to decode. Any error other
	// than OUTCOME_UNKNOWN means that nothing has changed.
	ProposeStep(ctx context.Context, step *metav1.ShardStep) (result any, err error)
	// QueueStep is like ProposeStep, but does not block. Steps are logged in the order of the calls, and may stay queued
	// until FlushSteps is called, so that several share an entry. Unless QueueStep fails, another goroutine calls done once
	// with the outcome. done must not block.
	QueueStep(step *metav1.ShardStep, done func(result any, err error)) error
	// FlushSteps has the queued steps proposed. It does not block.
	FlushSteps()
}

// Partitions is a Leader's access to the partitions of its shard. It must be safe for concurrent use.
type Partitions interface {
	// Number returns the shard's number.
	Number() uint32
	// Ends fails like Log.Ready, and with MOVED unless the shard holds the partition. It does not wait for the lease.
	Ends(partitionID uint64) (highWatermark, lastStable int64, err error)
	// Watch sends a non-blocking signal to changed whenever the result of Ends may have changed, until stop is called.
	Watch(partitionIDs []uint64, changed chan<- struct{}) (stop func())
	// AwaitUploads waits until all records that any shard committed before the call are in the object store.
	AwaitUploads(ctx context.Context) error
}
