package scrub

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/disk"
)

// savedVersion is the format version of the state file. A file with another version is ignored.
const savedVersion = 1

// savedState is the state that survives a restart. Losing it costs only time, because the next round finds the
// corruption again.
type savedState struct {
	Version int `json:"version"`
	// RoundStart is the start time of the last completed round.
	RoundStart time.Time `json:"round_began"`
	// LastChecked is the name of the object after which an unfinished round resumes.
	LastChecked string `json:"last_checked_object,omitempty"`
	// CorruptObjects holds the names of the corrupt objects.
	CorruptObjects []string `json:"damaged_objects"`

	// The fields below are absent from the files of older releases, which ignore them.

	// ObjectDetails holds what else is known about the corrupt objects, and CorruptPages about the pages, by name.
	ObjectDetails map[string]details `json:"object_details,omitempty"`
	CorruptPages  map[string]details `json:"damaged_pages,omitempty"`
	// NextPage is where an unfinished round resumes to check pages.
	NextPage location `json:"next_page,omitzero"`
	// Passes holds the passes over sealed segments, by shard.
	Passes map[uint32]pass `json:"sealed_passes,omitempty"`
}

// load reads the state of an earlier run. If the file is unreadable, a round is due immediately, because the earlier
// findings are unknown. A missing file means that this is the first start.
func (s *Scrubber) load() {
	s.roundStart = time.Now()
	state, err := readState(s.cfg.StatePath)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		s.unsaved = true
		return
	case err != nil:
		s.log.Warn("failed to read the scrubber's state file; scheduling a full round", "file", s.cfg.StatePath, "error", err)
		s.roundStart, s.unsaved = time.Time{}, true
		return
	}
	s.roundStart, s.lastChecked = state.RoundStart, state.LastChecked
	for _, name := range state.CorruptObjects[:min(len(state.CorruptObjects), maxCorruptObjects)] {
		s.corruptObjects[name] = &finding{details: state.ObjectDetails[name], foundAt: time.Now()}
	}
	for name, d := range state.CorruptPages {
		s.corruptPages[name] = &finding{details: d, foundAt: time.Now()}
	}
	s.nextPage = state.NextPage
	maps.Copy(s.passes, state.Passes)
	s.metrics.objects.Set(float64(len(s.corruptObjects) + len(s.corruptPages)))
	s.publishLostLocked()
}

func readState(path string) (savedState, error) {
	if path == "" {
		return savedState{}, fs.ErrNotExist
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return savedState{}, err
	}
	var state savedState
	if err := json.Unmarshal(data, &state); err != nil {
		return savedState{}, err
	}
	if state.Version != savedVersion {
		return savedState{}, fmt.Errorf("unsupported version %d, expected %d", state.Version, savedVersion)
	}
	return state, nil
}

// save writes the state if it has changed. After a failure, the next recheck retries.
func (s *Scrubber) save() {
	state, unsaved := s.takeState()
	if !unsaved || s.cfg.StatePath == "" {
		return
	}
	data, err := json.Marshal(state)
	if err == nil {
		err = disk.WriteFile(s.cfg.StatePath, data, 0o600)
	}
	if err != nil {
		s.log.Warn("failed to write the scrubber's state file; retrying later", "file", s.cfg.StatePath, "error", err)
		s.mu.Lock()
		s.unsaved = true
		s.mu.Unlock()
	}
}

// takeState returns a copy of the state if it has changed, and marks it as saved.
func (s *Scrubber) takeState() (_ savedState, unsaved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.unsaved {
		return savedState{}, false
	}
	s.unsaved = false
	return savedState{
		Version: savedVersion, RoundStart: s.roundStart, LastChecked: s.lastChecked, CorruptObjects: slices.Sorted(maps.Keys(s.corruptObjects)),
		ObjectDetails: detailsOf(s.corruptObjects), CorruptPages: detailsOf(s.corruptPages), NextPage: s.nextPage, Passes: maps.Clone(s.passes),
	}, true
}

func detailsOf(findings map[string]*finding) map[string]details {
	all := make(map[string]details, len(findings))
	for name, f := range findings {
		all[name] = f.details
	}
	return all
}
