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
}
