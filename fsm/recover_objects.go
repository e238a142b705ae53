package fsm

import "sort"

// listedKey identifies a segment that the backup lists.
type listedKey struct {
	object      string
	partitionID uint64
}

// ListedFootersNeeded returns the names of the objects in Base whose footers Recover also needs. Those are the merged
// objects of partitions that were compacted after the backup, because only a footer tells how many records are left,
// and those that may have a rejected upload.
func (r *Recovery) ListedFootersNeeded() map[string]bool {
	names, seen := make(map[string]bool), make(map[uint64]bool)
	if r.Base == nil {
		return names
	}
	overtaken := r.Base.hasOvertakenUploads()
	for i := range r.Objects {
		if name := r.Objects[i].Name; overtaken && r.Base.mayHaveRejectedUpload(name) {
			names[name] = true
		}
		for _, s := range r.Objects[i].Footer.GetSegments() {
			p, ok := r.Base.Partition(s.GetEntry().GetPartitionId())
			if !ok || seen[p.ID] || s.GetCompactedMs() <= p.CompactedMs {
				continue
			}
			seen[p.ID] = true
			for k := range p.Segments {
				if p.Segments[k].Merged() && !p.Segments[k].Sealed() {
					names[p.Segments[k].Object] = true
				}
			}
		}
	}
	return names
}

// defect explains why the segments of an object cannot be read. It returns "" if they can.
func (rb *rebuild) defect(name string) string {
	o, exists := rb.stored[name]
	switch {
	case IsLost(name):
		return "no object contains these offsets"
	case !exists && IsPage(name):
		return "both copies of the page that locates these offsets are corrupt or missing; add --verify-all to read footers instead"
	case !exists:
		return "the object is missing"
	case uint64(max(o.SizeBytes, 0)) != rb.objectBytes(name):
		return "the object's size differs from the size in the manifest"
	default:
		return ""
	}
}

func (rb *rebuild) objectBytes(name string) uint64 {
	if o, ok := rb.base.objects.Get(name); ok {
		return o.bytes
	}
	if o, ok := rb.stored[name]; ok {
		return uint64(max(o.SizeBytes, 0))
	}
	return 0
}

// reject records that a segment must not be used. Its object is reported and kept, so that an operator can decide.
func (rb *rebuild) reject(s *candidate, reason string) {
	if !s.rejected { // The lost cluster has decided about that one.
		rb.rejected[s.Object], rb.inDoubt[s.Object] = reason, true
	}
}

func (rb *rebuild) keepAll(segments []*candidate) {
	for _, s := range segments {
		rb.inDoubt[s.Object] = true
	}
}

// releaseUnchosen classifies the candidates that are not, or not entirely, part of the rebuilt partition. Such a segment
// is provably unneeded if each of its offsets was deleted or can be read from another object.
func (rb *rebuild) releaseUnchosen(p *Partition, candidates []*candidate, gaps []RecoveredGap) {
	for _, s := range candidates {
		chosen, ok := p.FindSegment(s.EndOffset - 1)
		switch {
		case ok && chosen.Object == s.Object:
			if s.BaseOffset < p.LogStart {
				rb.released[s.Object] = true
			}
		case s.rejected: // The backup knows that these bytes are unneeded.
		case s.doubtful || s.EndOffset > p.NextBase() || overlapsGap(gaps, &s.Segment):
			rb.inDoubt[s.Object] = true
		default:
			rb.released[s.Object] = true
		}
	}
}

func overlapsGap(gaps []RecoveredGap, s *Segment) bool {
	i := sort.Search(len(gaps), func(i int) bool { return gaps[i].To > s.BaseOffset })
	return i < len(gaps) && gaps[i].From < s.EndOffset
}

// addObjects fills the object tables, given the number of segments that the new manifest lists in each object. An
// object that is provably unneeded becomes unused. The janitor would otherwise keep it forever, because it does not
// delete unknown objects of earlier recovery epochs.
func (rb *rebuild) addObjects(b *viewBuilder, live map[string]uint32) {
	add := func(name string) {
		o := object{bytes: rb.objectBytes(name), live: live[name], deadSinceMs: rb.base.ObjectDeadSinceMs(name)}
		if o.deadSinceMs == 0 && rb.released[name] && b.v.featureLevel >= FeatureLevelMerges {
			o.deadSinceMs = rb.in.TimeMs
		}
		known, _ := rb.base.objects.Get(name)
		o.inDoubt = (known.inDoubt || rb.inDoubt[name]) && b.v.featureLevel >= FeatureLevelMerges
		if o.sealed, o.releasedMs = known.sealed, known.releasedMs; o.sealed > 0 && o.live != known.live {
			o.releasedMs = max(o.releasedMs, rb.in.TimeMs, 1) // The reference count in the pages is now wrong.
		}
		b.object(name, o)
	}
	for name, o := range rb.base.objects.All() {
		if o.sealed > 0 {
			add(name)
		}
	}
	for name := range live {
		add(name)
	}
	for name := range rb.base.UnusedObjects() {
		add(name)
	}
	for name := range rb.released {
		if !rb.inDoubt[name] {
			add(name)
		}
	}
	for d := range rb.base.DroppedObjects() {
		if live[d.Name] > 0 { // It has a rejected upload that the recovery needs.
			continue
		}
		b.dropped.Set(d.Name, marker{timeMs: d.DroppedMs}) // An index of the old log would put the floor above all writers.
	}
}
