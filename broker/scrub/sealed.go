package scrub

import (
	"context"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// headBytes is what a request for an object's size counts toward the rate limit.
	headBytes = 64 << 10
	// maxAttempts is how often a pass tries to read an object whose page is readable, before it skips the object.
	maxAttempts = 3
)

// pass is the state of a pass over the sealed segments of one shard, which goes by partition id and offset. It can take
// years. Each shard has its own, so that it keeps its place while another node leads the shard for a while.
type pass struct {
	// Next is where the pass resumes.
	Next location `json:"next"`
	// Visited holds where the pass has left each earlier partition, in the order of their ids. Copies of a pass share
	// it, so its elements never change.
	Visited []location `json:"visited,omitempty"`
	// EndGeneration is the first generation that was unswept when the pass reached the partition of Next. The pass leaves
	// later segments to the next one, because it would never get past a partition that grows faster than it is read.
	EndGeneration uint32 `json:"end_generation"`
	// Covered is the number of segments that the pass has checked.
	Covered int64 `json:"covered_segments"`
	// Skipped is set if the pass has left out segments that it could not read.
	Skipped bool `json:"skipped,omitempty"`
	// Ended is set between the end of the pass and the start of the next one.
	Ended bool `json:"ended,omitempty"`
	// LastEnd is when the last pass ended that skipped nothing.
	LastEnd time.Time `json:"last_end,omitzero"`

	failures int // the failed attempts to read the object at Next
}

// startPasses starts a pass for each led shard that has none. Passes that have ended start over once all have, so that
// a short history is not read many times while a long one waits.
func (s *Scrubber) startPasses() {
	hosted, leads := make(map[uint32]bool), s.ledShards()
	for _, r := range s.cfg.Replicas() {
		hosted[r.Shard] = hosted[r.Shard] || !r.IsMetadata
	}
	_, unfinished := s.nextPass()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.passes, func(shard uint32, p pass) bool { return p.Ended && !hosted[shard] })
	for shard := range leads {
		if p, ok := s.passes[shard]; !ok || p.Ended && !unfinished {
			s.passes[shard], s.unsaved = pass{LastEnd: p.LastEnd}, true
		}
	}
}

// nextPass returns the lowest led shard whose pass has not ended.
func (s *Scrubber) nextPass() (shard uint32, ok bool) {
	leads := s.ledShards()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(s.passes)) {
		if leads[shard] && !s.passes[shard].Ended {
			return shard, true
		}
	}
	return 0, false
}

func (s *Scrubber) setPass(shard uint32, p pass) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.passes[shard], s.unsaved = p, true
}

// checkSealed continues the passes of the shards that this node leads, until they end, a request fails or the deadline
// has passed. It finishes the object that it is reading, so that one that is slow to read cannot stall a pass.
func (s *Scrubber) checkSealed(ctx context.Context, deadline time.Time) {
	for time.Now().Before(deadline) {
		shard, ok := s.nextPass()
		if !ok {
			return
		}
		if err := s.advancePass(ctx, shard, deadline); err != nil {
			if ctx.Err() == nil {
				s.log.Info("failed to check sealed history; retrying later", "shard", shard, "error", err)
			}
			return
		}
	}
}

// advancePass checks the segments of a shard's next page reference, or ends the pass if there is none.
func (s *Scrubber) advancePass(ctx context.Context, shard uint32, deadline time.Time) error {
	s.mu.Lock()
	current := s.passes[shard]
	s.mu.Unlock()
	defer func() { s.setPass(shard, current) }()
	view := s.cfg.Metadata.View()
	for p, ref := range references(view, func(number uint32) bool { return number == shard }, current.Next) {
		if p.ID != current.Next.PartitionID {
			current.Visited = append(current.Visited, current.Next)
			current.Next, current.EndGeneration = location{PartitionID: p.ID}, view.Generations().FirstUnswept
		}
		if ref.Page.FirstGeneration >= current.EndGeneration {
			continue
		}
		entries, err := s.readPage(ctx, p, ref)
		if page.Damaged(err) {
			current.Next, current.Skipped, current.failures = location{p.ID, ref.EndOffset}, true, 0
			return nil
		}
		for i := 0; i < len(entries) && time.Now().Before(deadline); i++ {
			e := &sealedSegment{entries[i], p.ID, ref.Object}
			if current.Next.covers(p.ID, e.EndOffset-1) {
				continue
			}
			if stale, err := s.visit(ctx, &current, e); stale || err != nil {
				return err
			}
			s.setPass(shard, current)
		}
		return err // The next call starts from a current view.
	}
	if current.Ended = true; !current.Skipped {
		current.LastEnd = time.Now()
	}
	return nil
}

// visit checks one sealed segment, and moves the pass past it. stale means that its page no longer describes it.
func (s *Scrubber) visit(ctx context.Context, current *pass, e *sealedSegment) (stale bool, _ error) {
	err := s.checkSealedObject(ctx, e)
	if ctx.Err() != nil {
		return false, ctx.Err()
	}
	p, ref := referenceAt(s.cfg.Metadata.View(), e.location())
	switch {
	case err != nil && (ref == nil || ref.Object != e.page):
		return true, nil
	case err == nil || e.EndOffset <= p.LogStart:
		current.Covered++
	case isObjectCorruption(err):
		if current.Covered++; !s.addObject(e.Object, maxSealedFindings, e.location()) {
			s.reportObject(e.Object, []uint32{p.Shard}, err)
		}
	case current.failures < maxAttempts-1:
		current.failures++
		return false, err
	default:
		current.Skipped = true
		s.log.Warn("failed to read a sealed object; skipping it in this pass", "object", e.Object, "error", err)
	}
	current.Next, current.failures = location{e.partitionID, e.EndOffset}, 0
	return false, nil
}

// checkSealedObject reads an object only for its first segment, because up to thousands of partitions share it. For the
// other segments, it checks that the object exists and has the right size.
func (s *Scrubber) checkSealedObject(ctx context.Context, e *sealedSegment) error {
	if e.Position == uint64(segment.DataPosition) || e.ObjectSegments == 1 {
		return s.checkContents(ctx, e.Object, e.ObjectBytes, []*metav1.SegmentEntry{e.Ref(e.partitionID).GetEntry()})
	}
	if err := s.throttle(ctx, headBytes); err != nil {
		return err
	}
	_, err := s.checkSize(ctx, e.Object, e.ObjectBytes)
	return err
}

// reportObject announces a corrupt object that the scrubber itself has found.
func (s *Scrubber) reportObject(name string, shards []uint32, cause error) {
	s.metrics.corrupt.WithLabelValues("object").Inc()
	s.log.Error("object is corrupt or missing", "object", name, "error", cause)
	s.recordObject(events.Error, shards, "Object %s in the bucket is corrupt or missing. The leader of its shard tries to repair it.", name)
}
