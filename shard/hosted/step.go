package hosted

import metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"

// Stepper is a Machine that is changed by steps. A step shares its log entry, and thus its fsync, with appends and other
// steps.
type Stepper interface {
	Machine
	// DecodeStep returns nil if the step is not one of the machine's. It must neither read nor change the state, because
	// all steps of an entry are decoded before the first is applied. An error stops the node.
	DecodeStep(in *metav1.ShardStep) (*Step, error)
}

// Step is a decoded change to a machine. It declares what it changes, so that the shard can reject it without calling
// Apply. A machine therefore never changes state that a move has fenced, and never recreates state that it has dropped.
type Step struct {
	// Partitions and the slots of Keys must be held, or the step is rejected with MOVED. If a partition was dropped, the
	// step is rejected with PARTITION_NOT_FOUND.
	Partitions []uint64
	Keys       []string
	// Transaction is set if the step belongs to a transaction, which must not be fenced.
	Transaction *metav1.TransactionRef
	// Apply makes the change. A rejection means that nothing has changed.
	Apply func(e Entry) (result any, rejection error)
}

// Entry describes the log entry that is being applied.
type Entry struct {
	// TimeMs is from the clock of the leader that proposed the entry, so it may go backwards.
	TimeMs int64
	// Dropped reports whether the topic of a partition was deleted.
	Dropped func(partitionID uint64) bool
}
