package verify

import (
	"context"
	"errors"
	"maps"
	"time"
)

// The search for replacements ends at these limits, so that a long backlog cannot keep a partition from being copied.
const (
	maxSearchBytes = 16 << 20
	maxSearchTime  = 5 * time.Second
)

// ErrInconclusive means that a search has ended before it could prove or rule out a loss.
var ErrInconclusive = errors.New("the search for later records with the same keys did not reach the end of the source")

// FindLost checks the copy's records in [start, end) that follow the newest record of both sides, and returns a difference
// or "". Compaction explains their absence at the source only if it has later records with their keys, unless it has since
// removed a tombstone. The copy must have no records after end.
func (c Comparison) FindLost(ctx context.Context, start, end int64) (difference string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, maxSearchTime)
	defer cancel()
	c.CheckKeys = true
	r := c.newRun(start, end)
	err := r.compareAll(ctx)
	if err == nil && r.Difference == "" {
		maps.DeleteFunc(r.removed, func(_ string, m removal) bool { return m.byCopy || m.offset < r.equalEnd })
		if err = r.forgetReplaced(ctx); err == nil {
			r.sourceEnd = end // The remaining keys have no later records.
			r.checkRemoved()
		}
	}
	if err != nil && isSlow(ctx, err) {
		err = ErrInconclusive
	}
	return r.Difference, err
}

// forgetReplaced reads the source from the end of the comparison up to its last stable offset, above which nothing is
// compacted, and deletes the keys that it finds from removed.
func (r *run) forgetReplaced(ctx context.Context) error {
	for offset, bytes := r.end, 0; len(r.removed) > 0; {
		p, _, err := r.fetch(ctx, offset, r.FetchBytes)
		switch {
		case err != nil:
			return err
		case p == nil || bytes >= maxSearchBytes:
			return ErrInconclusive
		case offset >= p.LastStableOffset:
			return nil
		}
		later, err := decode(p, offset, r.FetchBytes*maxExpansion)
		if err != nil {
			return ErrInconclusive // The copier reports the bad batch when it gets there.
		}
		for _, e := range later.entries {
			if e.kind == committed {
				delete(r.removed, string(e.Key))
			}
		}
		offset, bytes = later.end, bytes+len(p.RecordBatches)
	}
	return nil
}
