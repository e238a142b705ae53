package mirror

import (
	"context"
	"maps"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// strayWatch is how long after a promotion the source is watched for writes, and strayInterval how often.
	strayWatch    = 24 * time.Hour
	strayInterval = 5 * time.Second
)

const straysUnknown = "the source does not respond, so it is unknown whether it has had further writes to the promoted topics"

func isWatchedForStrays(t *fsm.Topic) bool {
	return !t.Mirrored() && clustertime.Since(time.UnixMilli(t.Mirror.GetPhaseMs())) < strayWatch
}

// watchStrays counts the offsets that the source has beyond the ends of promoted copies. It logs no errors, because a
// source is expected to shut down after a promotion.
func (s *supervisor) watchStrays(ctx context.Context, all selection) time.Duration {
	s.mu.Lock()
	maps.DeleteFunc(s.strays, func(id [16]byte, _ int64) bool { _, exists := all.view.TopicByUUID(id); return !exists })
	s.mu.Unlock()
	watched := all.where(isWatchedForStrays)
	if len(watched.topics) == 0 {
		return strayInterval
	}
	counts, err := s.countStrays(ctx, watched)
	s.mu.Lock()
	s.straysErr = err
	s.mu.Unlock()
	if err != nil {
		return syncInterval
	}
	var saves []*metav1.ChangeMirror
	for _, t := range watched.topics {
		s.mu.Lock()
		known := s.knownStrays(t)
		count := max(known, counts[t.Name]) // A partition that is unavailable now still has its records.
		s.strays[t.UUID] = count
		s.mu.Unlock()
		if known == 0 && count > 0 {
			s.log.Warn("the source has records that a promoted topic lacks", "topic", t.Name, "records", count)
		}
		if count > t.Mirror.GetStrayRecords() && savesStrays(all.view) {
			save := newChange(all.mirror, t)
			save.Change = &metav1.ChangeMirror_NoteStrays_{NoteStrays: &metav1.ChangeMirror_NoteStrays{Records: count}}
			saves = append(saves, save)
		}
	}
	_ = s.propose(ctx, saves...) // The next round saves them again.
	return strayInterval
}

func savesStrays(view *fsm.View) bool { return view.FeatureLevel() >= fsm.FeatureLevelMirrorChanges }

// noteUnknownStrays adds a notice if the source cannot be watched. That is a gap only if an earlier metadata leader may have
// counted stray records without being able to save them.
func (o *observations) noteUnknownStrays(all selection, n *source.Notices) {
	watched := all.where(isWatchedForStrays)
	forgotten := watched.where(func(t *fsm.Topic) bool {
		_, counted := o.strays[t.UUID]
		return !counted && t.Mirror.GetPhaseMs() < o.startedMs && !savesStrays(all.view)
	})
	switch {
	case len(forgotten.topics) > 0:
		n.Missingf(noticeTopic, "", "the writes at the source since the promotion are unknown, because the metadata leader has changed "+
			"and has not reached the source; delete the mirror if the source was shut down")
	case len(watched.topics) > 0 && o.straysErr != nil:
		n.Addf(noticeTopic, "", straysUnknown)
	}
}

func (c *Controller) countStrays(ctx context.Context, watched selection) (map[string]int64, error) {
	client, err := c.cfg.Sources.Get(watched.mirror)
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
