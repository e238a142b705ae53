package scrub

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// maxCorruptObjects limits the number of corrupt objects that the scrubber tracks and, separately, that of pages.
	maxCorruptObjects = 10_000
	// maxSealedFindings leaves capacity for recent objects, which the local log can still repair.
	maxSealedFindings = maxCorruptObjects * 9 / 10
	// maxLocations limits the locations of one finding. The pages are searched for others once all of them are gone.
	maxLocations = 16
	// maxRecheckedObjects limits the number of corrupt objects, or of pages, that one recheck reads.
	maxRecheckedObjects = 100
)

// finding records a corrupt object or page. Scrubber.mu guards its fields.
type finding struct {
	details

	// foundAt is when the corruption was found, or when the finding was loaded after a restart.
	foundAt time.Time
	// lastRecheck is the value of Scrubber.rechecks at the last recheck of the object, or 0.
	lastRecheck uint64
	// logged is set after the scrubber has logged why the object cannot be repaired, or that the page has a corrupt copy.
	logged bool
	// witness is a sealed segment of the object. Pages are immutable, so it spares a recheck the download of one.
	witness *sealedSegment
	// searches and unseals delay the expensive steps that have failed before.
	searches, unseals backoff
}

// details is the part of a finding that survives a restart. Its slices are replaced or appended to, but never modified.
type details struct {
	// Locations are those of the object's segments. The metadata forgets the name of an object once all are sealed.
	Locations []location `json:"locations,omitempty"`
	// NotInLog is set if the local log cannot repair the object, so that unsealing it is pointless.
	NotInLog bool `json:"not_in_log,omitempty"`
	// Lost holds the ranges of a page whose copies are both corrupt or missing.
	Lost []lostRange `json:"lost,omitempty"`
}

// backoff doubles the time between two attempts, up to a day.
type backoff struct {
	notBefore time.Time
	delay     time.Duration
}

// try reports whether an attempt is due, and if so delays the next one by at least first.
func (b *backoff) try(first time.Duration) bool {
	if time.Now().Before(b.notBefore) {
		return false
	}
	b.delay = min(max(2*b.delay, first), 24*time.Hour)
	b.notBefore = time.Now().Add(b.delay)
	return true
}

// ReportCorrupt records that another reader has found an object or a page corrupt or missing. A page is checked and
// repaired immediately. For an object, the next recheck confirms or clears the finding, and a later one repairs the
// object if it can. ReportCorrupt does not block, and may be called before Run.
func (s *Scrubber) ReportCorrupt(name string) {
	if pageName, ok := page.Of(name); ok {
		s.addPage(pageName)
	} else if s.cfg.BytesPerSecond > 0 {
		s.addObject(name, maxCorruptObjects)
	}
}

// ReportSealed is like ReportCorrupt for an object that has a sealed segment at an offset of a partition.
func (s *Scrubber) ReportSealed(name string, partitionID uint64, offset int64) {
	if s.cfg.BytesPerSecond > 0 {
		s.addObject(name, maxSealedFindings, location{partitionID, offset})
	}
}

// addObject records that an object is corrupt, unless limit others are. It reports whether that was known already.
func (s *Scrubber) addObject(name string, limit int, locations ...location) (known bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, known := s.corruptObjects[name]
	if !known {
		if len(s.corruptObjects) >= limit {
			return false
		}
		f = &finding{foundAt: time.Now()}
		s.corruptObjects[name] = f
		s.findingsChangedLocked()
	}
	s.addLocationsLocked(f, locations)
	return known
}

func (s *Scrubber) addLocationsLocked(f *finding, locations []location) {
	for _, at := range locations {
		if len(f.Locations) < maxLocations && !slices.Contains(f.Locations, at) {
			f.Locations, s.unsaved = append(f.Locations, at), true
		}
	}
}

// clearObject removes the finding of an object, if there is one.
func (s *Scrubber) clearObject(name string) {
	s.updateObject(name, func(*finding) {
		delete(s.corruptObjects, name)
		s.findingsChangedLocked()
	})
}

// updateObject calls update with the finding of an object, if there is one. It holds s.mu during the call.
func (s *Scrubber) updateObject(name string, update func(*finding)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.corruptObjects[name]; f != nil {
		update(f)
	}
}

func (s *Scrubber) findingsChangedLocked() {
	s.unsaved = true
	s.metrics.objects.Set(float64(len(s.corruptObjects) + len(s.corruptPages)))
}

// longestWaiting returns the names of up to maxRecheckedObjects findings, starting with those that have waited the
// longest.
func longestWaiting(findings map[string]*finding) []string {
	names := slices.SortedFunc(maps.Keys(findings), func(a, b string) int {
		return cmp.Compare(findings[a].lastRecheck, findings[b].lastRecheck)
	})
	return names[:min(len(names), maxRecheckedObjects)]
}
