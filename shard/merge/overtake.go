package merge

import (
	"context"
	"slices"
	"time"
)

// overtakeInterval is how long a pass runs before the small partitions of a shard may interrupt it, or do so again.
const overtakeInterval = 5 * time.Second

// overtake compacts the small partitions of a shard in a pass of their own, and reports whether any were due. They would
// otherwise wait for the current pass, which can take hours. Their keys get only a little memory, because that pass
// keeps its own.
func (m *Merger) overtake(ctx context.Context, s *Shard) (ran bool, err error) {
	long, keyBytes := m.pass, m.cfg.Policy.MemoryBytes/16
	if s == nil || min(time.Since(long.startedAt), time.Since(long.overtakenAt[s.Number])) < overtakeInterval {
		return false, nil
	}
	small := *s
	small.compactions = slices.DeleteFunc(slices.Clone(s.compactions), func(c compaction) bool {
		return c.SegmentBytes() > m.cfg.Policy.chunkBytes() || c.maxKeys() > keyBytes/slotBytes*maxLoadPercent/100
	})
	due := small.dueCompactions()
	if len(due) == 0 {
		return false, nil
	}
	m.awaitWrites(ctx, 0) // awaitCapacity counts the keys of only one pass.
	m.pass = nil
	for err = m.startPass(s.Number, due); err == nil && m.pass != nil; {
		err = m.continuePass(ctx)
	}
	m.endPass()
	m.pass, long.overtakenAt[s.Number] = long, time.Now()
	return true, err
}
