package history

import "slices"

// copyChecker checks one partition of a mirror's copy in one recovery epoch.
type copyChecker struct {
	*checker
	m           *Mirror
	p           Partition
	epoch       int
	mirroredEnd int64
	writes      []*MirrorWrite
	// seen holds the offsets at which reads have found writes.
	seen map[*MirrorWrite]int64
}

// checkSeen checks that every record that was read is a valid write, at its own offset and on its own side of the promotion.
func (c *copyChecker) checkSeen(reads []mirrorRead) {
	byValue := make(map[string]*MirrorWrite)
	for _, w := range c.writes {
		byValue[w.Value] = w
		if w.Local && w.epoch == c.epoch && w.offset >= 0 && w.offset < c.mirroredEnd {
			c.report(Changed, c.p, "%s was acknowledged at offset %d, but the copied records end at %d", w.Value, w.offset, c.mirroredEnd)
		}
	}
	for _, read := range reads {
		for _, r := range read.records {
			w := byValue[r.Value]
			switch earlier, seen := c.seen[w]; {
			case w == nil || w.invalid && !w.Transactional:
				c.report(Phantom, c.p, "offset %d has %s, which was not written", r.Offset, r.Value)
			case w.invalid:
				c.report(AbortedRead, c.p, "offset %d has %s, which was aborted", r.Offset, r.Value)
			case w.offset >= 0 && w.offset != r.Offset:
				c.report(Changed, c.p, "%s was acknowledged at offset %d, but read at %d", w.Value, w.offset, r.Offset)
			case seen && earlier != r.Offset:
				c.report(Duplicated, c.p, "%s was read at the offsets %d and %d", w.Value, earlier, r.Offset)
			case w.Local != (r.Offset >= c.mirroredEnd):
				c.report(Changed, c.p, "offset %d has %s, but the copied records end at %d", r.Offset, w.Value, c.mirroredEnd)
			default:
				c.seen[w] = r.Offset
			}
		}
	}
}

// checkDivergence reports whether the copy has continued after the recovery of its source. It must not have if it holds a
// record that the source has lost, unless a write had already replaced that record.
func (c *copyChecker) checkDivergence(reads []mirrorRead) (continued bool) {
	var lost, later *MirrorWrite
	for _, w := range c.writes {
		switch offset, seen := c.seen[w]; {
		case !seen || w.Local:
		case w.epoch > 0:
			later = w
		case offset >= c.m.sourceEnds[c.p] && !c.replacedInTime(w, reads):
			lost = w
		}
	}
	if lost != nil && later != nil {
		c.report(Changed, c.p, "the source lost %s at offset %d, but the copy continues with %s", lost.Value, c.seen[lost], later.Value)
	}
	return later != nil
}

// replacedInTime reports whether a compacted topic of the recovered source had been sent the key of a write by the first read
// that found the copy continued. A mirror that finds such a record cannot tell a loss from compaction.
func (c *copyChecker) replacedInTime(w *MirrorWrite, reads []mirrorRead) bool {
	if c.p.Topic != c.m.compactedTopic {
		return false
	}
	recovered := make(map[string]bool)
	for _, other := range c.writes {
		recovered[other.Value] = !other.Local && other.epoch > 0 && !other.invalid
	}
	first := slices.IndexFunc(reads, func(read mirrorRead) bool {
		return slices.ContainsFunc(read.records, func(r Record) bool { return recovered[r.Value] })
	})
	return first >= 0 && slices.ContainsFunc(c.m.writes[:reads[first].sent], func(later *MirrorWrite) bool {
		return later.Key == w.Key && recovered[later.Value]
	})
}

// checkComplete checks that no read omits a record that it must have, or that another read has found.
func (c *copyChecker) checkComplete(reads []mirrorRead, continued bool) {
	for _, w := range c.writes {
		offset, seen := c.seen[w]
		if !seen {
			offset = w.offset
		}
		if !seen && !c.mustExist(w, continued) || c.mayBeReplaced(w, offset) {
			continue
		}
		for _, read := range reads {
			if read.from <= offset && offset < read.next && !slices.Contains(read.records, Record{offset, w.Value}) {
				c.report(Lost, c.p, "a read of the offsets %d to %d lacks %s at offset %d", read.from, read.next, w.Value, offset)
				break
			}
		}
	}
}

// mustExist reports whether the copy must have a write. A recovery keeps the uploaded records, but aborts a transaction whose
// marker was not uploaded.
func (c *copyChecker) mustExist(w *MirrorWrite, continued bool) bool {
	switch {
	case !w.committed:
		return false
	case w.Local:
		return w.epoch == c.epoch || w.epoch < c.epoch && !w.Transactional && w.offset < c.m.epochs[w.epoch].ends[c.p].Uploaded
	case w.offset >= c.mirroredEnd:
		return false
	case w.epoch > 0:
		return continued
	default:
		return c.m.sourceEnds == nil || !w.Transactional && w.offset < c.m.sourceEnds[c.p]
	}
}

// mayBeReplaced reports whether compaction on either side may have removed a write.
func (c *copyChecker) mayBeReplaced(w *MirrorWrite, offset int64) bool {
	return c.p.Topic == c.m.compactedTopic && slices.ContainsFunc(c.writes, func(later *MirrorWrite) bool {
		return later != w && later.Key == w.Key && !later.invalid && (later.Local || !w.Local) && (later.offset < 0 || later.offset > offset)
	})
}
