package mirror

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// strayWatch is how long after a promotion the source is watched for writes, and strayInterval how often.
	strayWatch    = 24 * time.Hour
	strayInterval = 5 * time.Second
)

func isWatchedForStrays(t *fsm.Topic) bool {
	return !t.Mirrored() && time.Since(time.UnixMilli(t.Mirror.GetPhaseMs())) < strayWatch
}

// watchStrays counts the offsets that the source has beyond the ends of promoted copies. It reports no errors, because a
// source is expected to shut down after a promotion.
func (s *supervisor) watchStrays(ctx context.Context, all selection) time.Duration {
	watched := all.where(isWatchedForStrays)
	if len(watched.topics) == 0 {
		return strayInterval
	}
	counts, err := s.countStrays(ctx, watched)
	if err != nil {
		return syncInterval
	}
	for _, t := range watched.topics {
		s.mu.Lock()
		known := s.strays[t.UUID]
		s.strays[t.UUID] = max(known, counts[t.Name]) // A partition that is unavailable now still has its records.
		s.mu.Unlock()
		if known == 0 && counts[t.Name] > 0 {
			s.log.Warn("the source has records that a promoted topic lacks", "topic", t.Name, "records", counts[t.Name])
		}
	}
	return strayInterval
}

func (s *supervisor) countStrays(ctx context.Context, watched selection) (map[string]int64, error) {
	client, err := s.cfg.Sources.Get(watched.mirror)
	if err != nil {
		return nil, err
	}
	listing, err := client.Metadata(ctx, watched.names()...)
	if err != nil {
		return nil, err
	}
	var partitions []source.TopicPartition
	for _, t := range watched.topics {
		if theirs := listing.Topics[t.Name]; orphanCause(t, theirs) == "" { // A failback recreates the topic there.
			partitions = append(partitions, partitionsOf(t.Name, len(theirs.Partitions))...)
		}
	}
	ends, err := client.Offsets(ctx, source.HighWatermark, partitions)
	counts := make(map[string]int64)
	for tp, end := range ends {
		var copied int64
		if id, ok := watched.view.PartitionID(tp.Topic, tp.Partition); ok {
			p, _ := watched.view.Partition(id)
			copied = watched.view.MirroredEnd(p)
		}
		if end.Err == nil {
			counts[tp.Topic] += max(0, end.Offset-copied)
		}
	}
	return counts, err
}
