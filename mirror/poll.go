package mirror

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// pollInterval separates two requests for the source's ends, and pollTimeout limits one of them.
	pollInterval = time.Second
	pollTimeout  = 8 * time.Second
	// minRateWindow is the shortest time over which rates are measured. The window also spans several uploads.
	minRateWindow = 10 * time.Second
	// saveInterval is how often the metadata records that topics have caught up.
	saveInterval = time.Minute
)

// hasComparableOffsets reports whether the offsets at the source still refer to the records of an unpromoted copy.
func hasComparableOffsets(t *fsm.Topic) bool {
	return t.Mirrored() && t.Mirror.GetFault() != fsm.FaultOrphaned && t.Mirror.GetFault() != fsm.FaultDiverged
}

// poll reads the source's ends, and stops the topics that are stale. It continues during a pause, so that the lag stays
// known and an idle topic does not become stale.
func (s *supervisor) poll(ctx context.Context, all selection) time.Duration {
	if all.mirror.Finished {
		return saveInterval
	}
	start, polled := time.Now(), all.where(hasComparableOffsets)
	offsets, err := s.sourceOffsets(ctx, polled, source.HighWatermark)
	if ctx.Err() != nil {
		return 0
	}
	s.noteSource(start, err, isActive(all.mirror))
	stops, saves := s.track(polled, offsets, err, clustertime.At(start).UnixMilli())
	// A clock that has jumped ahead makes every busy topic look stale. Waiting gives the operator time to correct it,
	// and a topic that really is stale stays so.
	if len(stops) > 0 && (s.cfg.CheckClock == nil || s.cfg.CheckClock(ctx) == nil) {
		s.stopTopics(ctx, all.view, stops)
	}
	if len(saves) > 0 && s.propose(ctx, saves...) == nil {
		s.savedMs = clustertime.At(start).UnixMilli()
	}
	if err == nil {
		s.markFirstCopies(ctx, polled)
	}
	return pollInterval
}

// inFirstCopy reports whether a topic has never caught up. The copier tolerates gaps until then, so the end of the first
// copy is saved at once.
func inFirstCopy(t *fsm.Topic) bool { return copier.InFirstCopy(t) }

// markFirstCopies finds where the first copies end. The high watermarks are not enough, because a hanging transaction
// keeps a copy from ever reaching them. The mark has the earliest possible time, so it does not reduce the lag.
func (s *supervisor) markFirstCopies(ctx context.Context, polled selection) {
	s.mu.Lock()
	unmarked := polled.where(func(t *fsm.Topic) bool { return inFirstCopy(t) && s.trackers[t.UUID].firstCopy == nil })
	s.mu.Unlock()
	if len(unmarked.topics) == 0 {
		return
	}
	stable, err := s.sourceOffsets(ctx, unmarked, source.LastStable)
	if err != nil {
		return // The next poll reports the error, and tries again.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range unmarked.topics {
		m := &mark{timeMs: t.CreatedMs + 1}
		for _, tp := range partitionsOf(t.Name, t.NumPartitions()) {
			if end := stable[tp]; end.Err == nil {
				m.ends = append(m.ends, end.Offset)
			}
		}
		if len(m.ends) == t.NumPartitions() {
			s.trackers[t.UUID].firstCopy = m
		}
	}
}

// sourceOffsets reads an offset of each selected partition. It checks the source even if there are none.
func (c *Controller) sourceOffsets(ctx context.Context, sel selection, pos source.Position) (map[source.TopicPartition]source.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	client, err := c.cfg.Sources.Get(sel.mirror)
	if err == nil && len(sel.topics) == 0 {
		_, err = client.ClusterID(ctx)
	}
	if err != nil {
		return nil, err
	}
	return client.Offsets(ctx, pos, sel.partitions())
}

// noteSource records whether the source has responded, and logs only a change.
func (s *supervisor) noteSource(at time.Time, err error, active bool) {
	s.mu.Lock()
	wasUp := s.sourceErr == nil
	if s.sourceErr = err; err == nil {
		s.seenMs = clustertime.At(at).UnixMilli()
	}
	s.mu.Unlock()
	switch {
	case active && wasUp && err != nil:
		s.log.Warn("failed to reach the source of a mirror; retrying", "error", err)
	case active && !wasUp && err == nil:
		s.log.Info("the source of a mirror is reachable again")
	}
}

// track passes the result of a poll to the trackers. It returns the changes that stop stale topics, and those that save
// the progress of the others if that is due.
func (s *supervisor) track(polled selection, offsets map[source.TopicPartition]source.Offset, pollErr error, nowMs int64) (stops, saves []*metav1.ChangeMirror) {
	s.mu.Lock()
	defer s.mu.Unlock()
	m, view := polled.mirror, polled.view
	maps.DeleteFunc(s.trackers, func(id [16]byte, _ *tracker) bool { _, exists := view.TopicByUUID(id); return !exists })
	saveEveryMs, unsaved := saveInterval.Milliseconds(), make(map[int64][]*fsm.Topic)
	for _, t := range polled.topics {
		tr := cmp.Or(s.trackers[t.UUID], new(tracker))
		s.trackers[t.UUID], tr.err = tr, pollErr
		tr.observeSource(t, offsets, nowMs)
		tr.observeCopy(view, t, nowMs, max(minRateWindow.Milliseconds(), 5*m.Spec.GetIntervalMs()))
		if c, compacted := t.CompactionConfig(); compacted {
			c.DeleteRetentionMs = s.sourceDeleteRetentionMs(t, c)
			limitMs := copier.StaleAfterMs(m, c)
			saveEveryMs = min(saveEveryMs, limitMs/4) // A new leader must not mistake an old record of progress for lag.
			if !copiersJudgeStaleness(view, t, c) && tr.isStale(view, t, nowMs, limitMs) {
				if t.Mirror.GetFault() == fsm.FaultNone {
					stops = append(stops, stopChange(m, fsm.FaultStale, copier.StaleMessage(t, c), t))
				}
				continue
			}
		}
		if tr.advance(t, tr.counted); tr.reachedMs > t.Mirror.GetCaughtUpMs() {
			unsaved[tr.reachedMs] = append(unsaved[tr.reachedMs], t)
			if inFirstCopy(t) {
				saveEveryMs = 0
			}
		}
	}
	if elapsedMs := nowMs - s.savedMs; elapsedMs >= 0 && elapsedMs < saveEveryMs { // The clock may have been set back.
		return stops, nil
	}
	for _, timeMs := range slices.Sorted(maps.Keys(unsaved)) {
		save := newChange(m, unsaved[timeMs]...)
		save.TimeMs, save.Change = timeMs, &metav1.ChangeMirror_NoteCaughtUp_{NoteCaughtUp: &metav1.ChangeMirror_NoteCaughtUp{}}
		saves = append(saves, save)
	}
	return stops, saves
}

func minStaleMs(m *fsm.Mirror) int64 {
	return copier.MinStaleLag.Milliseconds() + m.Spec.GetIntervalMs()
}

// copiersJudgeStaleness reports whether the copiers stop a topic once it may have missed a tombstone, given the source's
// config. In a first copy, they do so only if an offset is empty. They know only the copy's config, and older nodes do not check.
func copiersJudgeStaleness(view *fsm.View, t *fsm.Topic, theirs fsm.CompactionConfig) bool {
	ours, _ := t.CompactionConfig()
	return inFirstCopy(t) && view.FeatureLevel() >= fsm.FeatureLevelMirrorChanges && theirs.DeleteRetentionMs >= ours.DeleteRetentionMs
}

// isStale reports whether a record may have waited at the source for longer than limitMs. That includes a record that
// has been copied by now, because after an outage the copier can catch up before the first poll succeeds.
func (tr *tracker) isStale(view *fsm.View, t *fsm.Topic, nowMs, limitMs int64) bool {
	sinceMs := tr.caughtUpMs(t)
	if nowMs-sinceMs <= limitMs {
		return false
	}
	for i, id := range t.PartitionIDs {
		p, _ := view.Partition(id)
		if tr.sourceEnd(i) > p.NextBase() {
			return true
		}
		if n := len(p.Segments); n > 0 {
			if _, uploadedMs := p.Segments[n-1].UploadTimes(); uploadedMs-sinceMs > limitMs {
				return true
			}
		}
	}
	return false
}
