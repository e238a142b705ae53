package fsm

// The parts that are open at the recovered end of a partition are aborted. The shard writes their markers, but it can do so
// only if the last index is readable. The manifest therefore records the decision too, so that it also holds for an object
// that is restored later.

// abandonOpenParts marks the last segment of every partition that ends with open parts. Older releases ignore the mark, so
// the feature level is raised if no markers can be written.
func (rb *rebuild) abandonOpenParts() {
	var open []*Segment
	for _, p := range rb.partitions {
		if n := len(p.Segments); n > 0 && p.Segments[n-1].Transactions.HasOpen {
			open = append(open, &p.Segments[n-1])
			if rb.segmentDefect(p, n-1) != "" {
				rb.featureLevel = max(rb.featureLevel, FeatureLevelSafeguards)
			}
		}
	}
	for _, s := range open {
		s.Transactions.Abandoned = rb.featureLevel >= FeatureLevelSafeguards
	}
}

// abandonAtEarlierRecoveries restores the marks of the recoveries whose metadata backups are lost. The mark is needed where
// a later recovery epoch resumed without aborting the open parts.
func (rb *rebuild) abandonAtEarlierRecoveries(chosen []*candidate) {
	for i := 1; i < len(chosen); i++ {
		s, next := chosen[i-1], chosen[i]
		epoch := max(s.epoch, rb.base.recoveryID)
		if s.Sealed() || !s.Transactions.HasOpen || next.epoch <= epoch || next.ListsAbortedBelow(s.Transactions.UnstableFrom+1) {
			continue
		}
		if _, resumedBy := resumedBetween(chosen[i:i+1], epoch, rb.in.Epochs); resumedBy == s.EndOffset {
			s.Transactions.Abandoned, rb.featureLevel = true, max(rb.featureLevel, FeatureLevelSafeguards)
		}
	}
}

// segmentDefect explains why a partition's segment cannot be read. It returns "" if no defect is known.
func (rb *rebuild) segmentDefect(p *Partition, i int) string {
	defect := rb.defect(p.Segments[i].Object)
	if defect == "" && i == len(p.Segments)-1 && rb.in.UnreadableEnds[p.ID] {
		return "the segment's index is corrupt"
	}
	return defect
}

// undecidedBefore returns how many offsets before an unreadable segment may belong to transactions whose outcome only that
// segment has.
func (p *Partition) undecidedBefore(i int) int64 {
	s := &p.Segments[i]
	if i == 0 || !IsLost(s.Object) && !s.ListsAbortedBelow(s.BaseOffset) {
		return 0
	}
	return s.BaseOffset - max(p.Segments[i-1].StableEnd(), p.LogStart)
}
