package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// Metadata is this node's copy of the cluster's metadata. It must be safe for concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
}

// errStopped means that a partition cannot reach its target.
var errStopped = errors.New("the topic is paused or is no longer being copied")

// target is an offset that the copy of a partition must reach.
type target struct {
	source.TopicPartition
	offset int64
}

// highWatermarks returns the ends of partitions at the source, sorted by topic and partition.
func highWatermarks(ctx context.Context, client *source.Client, partitions []source.TopicPartition) ([]target, error) {
	ends, err := client.Offsets(ctx, source.HighWatermark, partitions)
	if err != nil {
		return nil, err
	}
	targets := make([]target, 0, len(ends))
	for tp, end := range ends {
		if end.Err != nil {
			return nil, end.Err
		}
		targets = append(targets, target{tp, end.Offset})
	}
	slices.SortFunc(targets, compareTargets)
	return targets, nil
}

func compareTargets(a, b target) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// awaitTargets waits until the copies have reached all targets, and returns the topics as of that moment. If ctx is done
// first, the error names a partition that is behind. It wraps errStopped if waiting longer would not help.
func awaitTargets(ctx context.Context, meta Metadata, m *fsm.Mirror, topics map[string]source.Topic, targets []target) (topicMap, error) {
	for {
		changed := meta.Watch()
		tm := newTopicMap(meta.View(), m, topics)
		i := slices.IndexFunc(targets, func(t target) bool { _, end, ok := tm.partition(t.TopicPartition); return !ok || end < t.offset })
		if i < 0 {
			return tm, nil
		}
		t := targets[i]
		if tm.copying(t.Topic) {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
			}
		}
		err := fmt.Errorf("partition %d of topic %s has not been created here yet", t.Partition, t.Topic)
		if _, end, ok := tm.partition(t.TopicPartition); ok {
			err = fmt.Errorf("partition %d of topic %s has been copied up to offset %d of %d", t.Partition, t.Topic, end, t.offset)
		}
		if !tm.copying(t.Topic) {
			err = fmt.Errorf("%w, and %w", err, errStopped)
		}
		return tm, err
	}
}
