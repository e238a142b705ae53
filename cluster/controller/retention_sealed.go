package controller

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Retention trims a whole page reference without reading its page. If it ends inside a reference, only the page tells
// at which segment. The planner does no I/O, so it notes such a question and stops at the reference. The controller
// then reads the pages concurrently, and plans again.

// cutTimeout limits the time for which one round of retention waits for pages.
const cutTimeout = 10 * time.Second

// cut asks for the first segment of a page reference that is retained. A segment is deleted if any condition applies.
type cut struct {
	partitionID uint64
	baseOffset  int64 // of the reference
	// uploadedBeforeMs, spareBytes and endOffset delete the segments that were uploaded before that time, that fit into
	// that size together with the earlier ones, and that end at or before that offset.
	uploadedBeforeMs, spareBytes, endOffset int64
}

// cuts holds the questions of a round and their answers. A nil map trims no part of a reference.
type cuts map[cut]*int64

// offset returns the answer to a question, or the base offset of the reference if there is none yet.
func (c cuts) offset(q cut) int64 {
	answer, asked := c[q]
	if !asked && c != nil {
		c[q] = nil
	}
	if answer == nil {
		return q.baseOffset
	}
	return *answer
}

// answer answers the open questions, and reports whether there were any. A page that cannot be read stays untrimmed
// until all its records have expired.
func (c cuts) answer(ctx context.Context, pages *page.Cache, view *fsm.View) (answered bool, firstErr error) {
	var open []cut
	for q, answer := range c {
		if answer == nil {
			open = append(open, q)
		}
	}
	var (
		mu sync.Mutex // guards c
		eg errgroup.Group
	)
	eg.SetLimit(parallelAttempts)
	for _, q := range open {
		eg.Go(func() error {
			offset, err := q.find(ctx, pages, view)
			mu.Lock()
			defer mu.Unlock()
			c[q] = &offset
			return err
		})
	}
	return len(open) > 0, eg.Wait()
}

func (q cut) find(ctx context.Context, pages *page.Cache, view *fsm.View) (offset int64, _ error) {
	p, _ := view.Partition(q.partitionID)
	ref, _ := p.FindSegment(q.baseOffset)
	offset = q.baseOffset
	if err := ctx.Err(); err != nil {
		return offset, err
	}
	for s, err := range pages.Scan(ctx, p, q.baseOffset, nil) {
		if err != nil {
			return offset, err
		}
		_, uploadedMs := s.UploadTimes()
		q.spareBytes -= int64(s.SizeBytes)
		if uploadedMs >= q.uploadedBeforeMs && q.spareBytes < 0 && s.EndOffset > max(q.endOffset, p.LogStart) {
			break
		}
		if offset = s.EndOffset; offset == ref.EndOffset {
			break
		}
	}
	return offset, nil
}
