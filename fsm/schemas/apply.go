package schemas

import (
	"errors"
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// The limits of the registry.
const (
	// MaxVersions limits the versions of all subjects, including those that are soft-deleted.
	MaxVersions = 100_000
	// MaxStoredBytes limits the compressed schemas, their references and metadata, and the settings.
	MaxStoredBytes = 64 << 20
)

// Apply wraps one of these errors when it rejects a command.
var (
	// ErrConflict means that the state on which the command's checks were based has changed.
	ErrConflict = errors.New("the subject or its settings were changed concurrently")
	// ErrMalformed means that no correct node would propose the command.
	ErrMalformed = errors.New("malformed change to the schema registry")
	// ErrFull means that the command would exceed a limit of the registry.
	ErrFull = errors.New("the schema registry is full")
	// ErrBacklog means that the command must wait until earlier changes are saved to the bucket.
	ErrBacklog = errors.New("too many changes to the schema registry are not saved to the object store yet")
	// ErrTaken means that an import names an ID, a GUID or a version that stands for another schema.
	ErrTaken = errors.New("cannot overwrite a schema")
	// ErrReferenced means that another schema refers to a version that the command would delete.
	ErrReferenced = errors.New("cannot delete a version that is referenced")
)

// Apply returns the state after a command, and for a registration the version that holds the schema. A command whose
// effect is already in place succeeds and returns s, so a command may be retried.
func (s *State) Apply(c *metav1.ChangeSchemas) (*State, Version, error) {
	subject := Subject{c.GetContext(), c.GetSubject()}
	if err := subject.Validate(); err != nil {
		return nil, Version{}, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	e, version, err := s.plan(subject, c)
	if err != nil {
		return nil, Version{}, err
	}
	if e == nil {
		return s, version, nil
	}
	if s.changedSince(subject, c.GetCheckedRevision()) || s.referencesChangedSince(c) {
		return nil, Version{}, ErrConflict
	}
	if s.unsavedIDs >= MaxUnsaved || s.unsavedBytes >= maxUnsavedBytes {
		return nil, Version{}, ErrBacklog
	}
	next := *s
	next.counters.revision++
	e.Revision, e.Context, e.Subject = next.counters.revision, subject.Context, subject.Name
	next.edit(e)
	next.addUnsaved(e)
	if subject.Name == "" {
		next.counters.settings = e.GetRevision()
	}
	if len(e.GetRemoveVersions()) > 0 {
		next.notePurge(c.GetTimeMs())
	}
	if err := next.checkGrowth(s); err != nil {
		return nil, Version{}, err
	}
	return &next, version, nil
}

// plan returns the edit that a command makes, or nil if it makes none.
func (s *State) plan(subject Subject, c *metav1.ChangeSchemas) (*metav1.SchemaEdit, Version, error) {
	switch settings := c.GetSettings(); {
	case settings != nil && s.Settings(subject) == Settings{settings.GetMode(), settings.GetConfig()}:
		return nil, Version{}, nil
	case settings != nil:
		return &metav1.SchemaEdit{Settings: settings}, Version{}, nil
	case subject.Name != "" && c.GetRegister() != nil:
		return s.planRegister(subject, c.GetRegister(), c.GetTimeMs())
	case subject.Name != "" && c.GetDelete() != nil:
		e, err := s.planDelete(subject, c.GetDelete())
		return e, Version{}, err
	default:
		return nil, Version{}, fmt.Errorf("%w: it has no subject or no change", ErrMalformed)
	}
}

// changedSince reports whether anything that a check of the subject depends on may have changed after a revision. A
// subject that does not exist has no revision, so the removal of any subject counts as its change. Otherwise a delayed
// command could recreate a subject that was deleted in the meantime.
func (s *State) changedSince(subject Subject, revision uint64) bool {
	last := s.counters.subjectRemoval
	if state, ok := s.subjects.Get(subject.key()); ok {
		last = state.revision
	}
	return max(last, s.counters.settings) > revision
}

// checkGrowth returns an error if s has grown beyond a limit. A change that frees space is always allowed.
func (s *State) checkGrowth(before *State) error {
	const advice = "permanently delete the versions that are no longer needed"
	switch {
	case s.numVersions > max(MaxVersions, before.numVersions):
		return fmt.Errorf("%w: it has %d versions; %s", ErrFull, before.numVersions, advice)
	case s.storedBytes > max(MaxStoredBytes, before.storedBytes):
		return fmt.Errorf("%w: it would store %d bytes, and the limit is %d; %s", ErrFull, s.storedBytes, MaxStoredBytes, advice)
	default:
		return nil
	}
}

func (s *State) planDelete(subject Subject, d *metav1.DeleteSchemaVersions) (*metav1.SchemaEdit, error) {
	e := &metav1.SchemaEdit{}
	numbers := slices.Compact(slices.Sorted(slices.Values(d.GetVersions())))
	for _, number := range numbers {
		v, ok := s.Version(subject, number)
		if !ok || v.Deleted && !d.GetPermanent() {
			continue
		}
		if err := s.checkUnreferenced(v, numbers, d.GetPermanent()); err != nil {
			return nil, err
		}
		if d.GetPermanent() {
			e.RemoveVersions = append(e.RemoveVersions, number)
		} else {
			e.PutVersions = append(e.PutVersions, &metav1.SchemaVersion{Version: number, Id: v.ID, Deleted: true, TimeMs: v.TimeMs})
		}
	}
	if len(e.GetPutVersions())+len(e.GetRemoveVersions()) == 0 {
		return nil, nil //nolint:nilnil // The versions are deleted already.
	}
	if d.GetRemoveSettings() {
		e.Settings = &metav1.SchemaSettings{}
	}
	return e, nil
}

// checkUnreferenced returns an error if a version outside the sorted list of the subject's versions that are deleted
// together refers to v. A soft-deleted referrer prevents only a permanent delete, because its ID must stay usable.
func (s *State) checkUnreferenced(v Version, together []int32, permanent bool) error {
	for referrer := range s.Referrers(v.Subject, v.Number) {
		for use := range s.Uses(referrer) {
			if _, found := slices.BinarySearch(together, use.Number); found && use.Subject == v.Subject || use.Deleted && !permanent {
				continue
			}
			return fmt.Errorf("%w: schema %d refers to version %d of subject %q", ErrReferenced, referrer.GetId(), v.Number, v.Subject)
		}
	}
	return nil
}
