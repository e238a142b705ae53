package scrub

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/storage/page"
)

// maxLostSeries limits the series of the gauge that names the lost ranges.
const maxLostSeries = 100

// lostRange describes a page reference whose page has no intact copy.
type lostRange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offsets   string `json:"offsets"` // the first and the last one
	Segments  int64  `json:"segments"`
}

// checkPages reads both copies of the pages of the shards that this node leads. It leaves the rest to recheckPages.
func (s *Scrubber) checkPages(ctx context.Context, leads map[uint32]bool) {
	s.mu.Lock()
	from, done := s.nextPage, s.lastChecked != ""
	s.mu.Unlock()
	if done {
		return // The round was interrupted after its pages.
	}
	for p, ref := range references(s.cfg.Metadata.View(), func(shard uint32) bool { return leads[shard] }, from) {
		copies := s.checkCopies(ctx, &fsm.Reference{Segment: *ref, PartitionID: p.ID})
		switch {
		case ctx.Err() != nil:
			return
		case copies.corrupt > 0 && s.cfg.Metadata.View().ObjectListed(ref.Object):
			s.addPage(ref.Object)
		case copies.failure != nil:
			s.log.Info("failed to read object; skipping it in this round", "object", ref.Object, "error", copies.failure)
		}
		s.setNextPage(location{p.ID, ref.EndOffset})
	}
	s.setNextPage(location{})
}

func (s *Scrubber) setNextPage(next location) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextPage, s.unsaved = next, true
}

// copyCheck is the result of reading both copies of a page.
type copyCheck struct {
	corrupt int   // the number of corrupt or missing copies
	cause   error // the error of the first of them
	failure error // any other error
}

func (s *Scrubber) checkCopies(ctx context.Context, ref *fsm.Reference) (c copyCheck) {
	for _, name := range page.Copies(ref.Object) {
		_, err := page.ReadCopy(ctx, s.cfg.Bucket, name, ref)
		if page.Damaged(err) {
			c.corrupt, c.cause = c.corrupt+1, cmp.Or(c.cause, err)
			continue
		}
		if err == nil {
			err = s.pacePage(ctx, ref.Object)
		}
		c.failure = cmp.Or(c.failure, err)
	}
	return c
}

// pacePage enforces the rate limit after one copy of a page was read.
func (s *Scrubber) pacePage(ctx context.Context, name string) error {
	sizeBytes, _ := s.cfg.Metadata.View().ObjectBytes(name)
	return s.pace("object")(ctx, int64(sizeBytes))
}

// addPage records that a page has a corrupt or missing copy.
func (s *Scrubber) addPage(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.corruptPages[name] == nil && len(s.corruptPages) < maxCorruptObjects {
		s.corruptPages[name] = &finding{foundAt: time.Now()}
		s.findingsChangedLocked()
		s.wakePageRepairs()
	}
}

func (s *Scrubber) wakePageRepairs() {
	select {
	case s.pageFound <- struct{}{}:
	default:
	}
}

// runPageRepairs rechecks pages until ctx is done. A page with one copy is one fault away from losing thousands of
// segments, so a new finding waits neither for the interval nor for the rechecks of objects.
func (s *Scrubber) runPageRepairs(ctx context.Context) {
	ticker := time.NewTicker(s.effectiveRecheckInterval())
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.pageFound:
			s.recheckPages(ctx, true)
		case <-ticker.C:
			s.recheckPages(ctx, false)
		}
	}
}

// recheckPages rechecks the pages that were found corrupt, or only those that it has never seen. It stops early if a
// request fails.
func (s *Scrubber) recheckPages(ctx context.Context, onlyNew bool) {
	s.mu.Lock()
	names := slices.DeleteFunc(longestWaiting(s.corruptPages), func(name string) bool {
		return onlyNew && s.corruptPages[name].lastRecheck != 0
	})
	s.mu.Unlock()
	if len(names) == 0 || s.barrier(ctx) != nil {
		return // this node's manifest may be stale
	}
	refs := make(map[string][]fsm.Reference)
	for _, name := range names {
		refs[name] = nil
	}
	view := s.cfg.Metadata.View()
	for ref := range view.References() {
		if known, ok := refs[ref.Object]; ok && ref.DeletedMs == 0 {
			refs[ref.Object] = append(known, ref)
		}
	}
	for _, name := range names {
		if err := s.recheckPage(ctx, view, name, refs[name]); err != nil {
			if ctx.Err() == nil {
				s.log.Info("failed to recheck or repair a corrupt page; retrying later", "page", name, "error", err)
			}
			return
		}
	}
	if len(names) == maxRecheckedObjects {
		s.wakePageRepairs() // More may be new.
	}
}

// recheckPage replaces the references to a page that has one intact copy, and reports those to a page that has none.
func (s *Scrubber) recheckPage(ctx context.Context, view *fsm.View, name string, refs []fsm.Reference) error {
	s.mu.Lock()
	f := s.corruptPages[name] // Only this goroutine removes pages.
	s.rechecks++
	f.lastRecheck = s.rechecks
	known, logged := f.Lost, f.logged
	s.mu.Unlock()
	var (
		lost       []lostRange
		repairable []*fsm.Reference
		cause      error
	)
	checks := make([]copyCheck, len(refs))
	for i := range refs {
		if checks[i] = s.checkCopies(ctx, &refs[i]); checks[i].failure != nil {
			return checks[i].failure
		}
	}
	for i, c := range checks {
		if cause = cmp.Or(cause, c.cause); c.corrupt == 1 {
			repairable = append(repairable, &refs[i])
		} else if c.corrupt > 1 {
			lost = append(lost, s.reportLost(view, &refs[i], c.cause, known))
		}
	}
	if cause != nil && !logged && len(known) == 0 {
		s.metrics.corrupt.WithLabelValues("object").Inc()
		if len(lost) == 0 {
			s.log.Warn("one copy of a page is corrupt or missing", "page", name, "error", cause)
		}
	}
	remaining, err := s.rewritePage(ctx, view, repairable)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.Lost, f.logged = lost, true; len(lost)+remaining == 0 {
		delete(s.corruptPages, name)
		s.findingsChangedLocked()
	}
	if !slices.Equal(lost, known) {
		s.unsaved = true
		s.publishLostLocked()
	}
	return err
}

// rewritePage points references at new pages. It returns the number of those that still refer to the old one.
func (s *Scrubber) rewritePage(ctx context.Context, view *fsm.View, refs []*fsm.Reference) (remaining int, _ error) {
	remaining = len(refs)
	for _, ref := range refs {
		p, _ := view.Partition(ref.PartitionID)
		if !view.Sealable(p, p.SegmentIndex(ref.BaseOffset)) {
			continue // The new page would be rejected. The janitor splits such a reference.
		}
		if err := s.cfg.History.Rewrite(ctx, p.ID, &ref.Segment); err != nil {
			return remaining, err
		}
		remaining--
		s.log.Warn("repaired a page from its intact copy", "page", ref.Object)
		s.recordObject(events.Warning, []uint32{p.Shard}, "One copy of page %s was corrupt or missing. A new page was written from the other.", ref.Object)
	}
	return remaining, nil
}

// reportLost describes a reference to a lost page. It logs the range and records an event, unless the range is known.
func (s *Scrubber) reportLost(view *fsm.View, ref *fsm.Reference, cause error, known []lostRange) lostRange {
	p, _ := view.Partition(ref.PartitionID)
	t := view.TopicOf(p)
	r := lostRange{t.Name, p.Number, fmt.Sprintf("%d-%d", ref.BaseOffset, ref.EndOffset-1), ref.Page.Segments}
	if slices.Contains(known, r) {
		return r
	}
	s.log.Error("both copies of a page are corrupt or missing; restore an earlier version of either",
		"topic", r.Topic, "partition", int(r.Partition), "offset_range", r.Offsets, "page", ref.Object, "error", cause)
	s.cfg.Events.Record(events.Event{Kind: events.KindRepair, Severity: events.Error, Shards: []uint32{p.Shard}, Message: fmt.Sprintf(
		"Offsets %s of partition %d of topic %s cannot be read, because both copies of page %s are corrupt or missing. Restore an earlier version of either.",
		r.Offsets, r.Partition, r.Topic, ref.Object)})
	return r
}

// publishLostLocked updates the gauge of lost ranges. A series that stays is never absent, so that its alert holds.
func (s *Scrubber) publishLostLocked() {
	series := make(map[[4]string]bool)
	for _, name := range slices.Sorted(maps.Keys(s.corruptPages)) {
		for _, r := range s.corruptPages[name].Lost {
			if labels := [4]string{r.Topic, strconv.Itoa(int(r.Partition)), r.Offsets, name}; len(series) < maxLostSeries {
				series[labels] = true
				s.metrics.lost.WithLabelValues(labels[:]...).Set(float64(r.Segments))
			}
		}
	}
	for labels := range s.lostSeries {
		if !series[labels] {
			s.metrics.lost.DeleteLabelValues(labels[:]...)
		}
	}
	s.lostSeries = series
}
