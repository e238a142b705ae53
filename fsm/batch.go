package fsm

import (
	"iter"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func init() {
	declare((*mutation).batch, commandRules{level: FeatureLevelKafkaRules, appliesBelowLevel: true})
}

// These limits on a batch keep its log entry and its result well below the size limits of the metadata group.
const (
	maxBatchCommands = 10_000
	maxBatchBytes    = 1 << 20
)

// Batches packs commands into as few log entries as the feature level and the size limits allow, and preserves their
// order. Below FeatureLevelKafkaRules, each command gets its own entry.
func Batches(featureLevel uint32, commands []*metav1.Command) iter.Seq[*metav1.Command] {
	return func(yield func(*metav1.Command) bool) {
		for rest := commands; len(rest) > 0; {
			cmd, n := rest[0], 1
			if featureLevel >= FeatureLevelKafkaRules {
				n = batchLength(rest)
			}
			if n > 1 {
				cmd = NewCommand(&metav1.Batch{Commands: rest[:n]})
			}
			if !yield(cmd) {
				return
			}
			rest = rest[n:]
		}
	}
}

// batchLength returns how many of the leading commands fit into one batch. The first command always fits.
func batchLength(commands []*metav1.Command) int {
	bytes := 0
	for i, cmd := range commands {
		if bytes += proto.Size(cmd); i == maxBatchCommands || i > 0 && bytes > maxBatchBytes {
			return i
		}
	}
	return len(commands)
}

// batch applies the commands of one log entry in order. Each command has its own result, and a rejection affects only
// that command.
func (m *mutation) batch(b *metav1.Batch) *Rejection {
	m.result.Results = make([]*metav1.Result, len(b.GetCommands()))
	for i, cmd := range b.GetCommands() {
		if cmd.GetBatch() != nil {
			m.result.Results[i] = &metav1.Result{Rejection: invalid("commands", "a batch cannot contain another batch").proto()}
			continue
		}
		result, err := applyTo(m.View, cmd)
		if err != nil {
			m.err = err
			break
		}
		m.result.Results[i] = result
	}
	return nil
}
