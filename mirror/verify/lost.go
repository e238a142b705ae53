package verify

import (
	"context"
	"maps"
	"time"
)

// The search for replacements ends at these limits, so that a long backlog cannot keep a partition from being copied.
const (
	maxSearchBytes = 16 << 20
	maxSearchTime  = 5 * time.Second
)

// FindLost examines the copy's records from start up to end, where the copy ends, that follow the newest record of both
// sides. Compaction explains their absence at the source only if the source has later records with their keys. FindLost
// returns the offset of the first one for which it has none, or -1 if it has found no proof of a loss. The source must
// not have removed a tombstone since the records were copied.
func (c Comparison) FindLost(ctx context.Context, start, end int64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, maxSearchTime)
	defer cancel()
	c.CheckKeys = true
	r, complete := c.newRun(start, end), false
	err := r.compareAll(ctx)
	if err == nil && r.Difference == "" {
		maps.DeleteFunc(r.removed, func(_ string, m removal) bool { return m.byCopy || m.offset < r.equalEnd })
		complete, err = r.forgetReplaced(ctx)
	}
	if err != nil && isSlow(ctx, err) {
		return -1, nil
	}
	first := int64(-1)
	for _, m := range r.removed {
		if complete && (first < 0 || m.offset < first) {
			first = m.offset
		}
	}
	return first, err
}

// forgetReplaced reads the source beyond the end of the comparison, and deletes the keys that it finds from removed. It
// reports whether it has reached the last stable offset, above which nothing is compacted.
func (r *run) forgetReplaced(ctx context.Context) (complete bool, _ error) {
	for offset, bytes := r.end, 0; len(r.removed) > 0 && bytes < maxSearchBytes; {
		p, _, err := r.fetch(ctx, offset, r.FetchBytes)
		if p == nil {
			return false, err
		}
		if offset >= p.LastStableOffset {
			return true, nil
		}
		later, err := decode(p, offset, r.FetchBytes*maxExpansion)
		if err != nil {
			return false, nil //nolint:nilerr // The copier reports a bad batch when it gets there.
		}
		for _, e := range later.entries {
			if e.kind == committed {
				delete(r.removed, string(e.Key))
			}
		}
		offset, bytes = later.end, bytes+len(p.RecordBatches)
	}
	return false, nil
}
