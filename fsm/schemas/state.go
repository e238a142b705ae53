package schemas

import (
	"fmt"
	"hash/fnv"
	"iter"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// Schema is a stored schema. It must not be modified. Its address identifies its content, even if its ID is deleted and
// imported again.
type Schema struct {
	*metav1.StoredSchema

	Context string
}

// Version is one version of a subject.
type Version struct {
	Subject Subject
	Number  int32
	ID      int32
	// Deleted is set for a version that is hidden by a soft delete. Its ID still resolves.
	Deleted bool
	TimeMs  int64
}

// Settings holds the mode and the config of a subject or a context. An empty field is inherited.
type Settings struct {
	Mode string
	// Config is JSON.
	Config string
}

// subjectState exists for as long as a subject has a version or a setting.
type subjectState struct {
	revision uint64 // the revision of the last change
	settings Settings
	versions persistent.SortedMap[int32, versionState]
	live     int // the number of versions that are not deleted
}

type versionState struct {
	id      int32
	deleted bool
	timeMs  int64
}

func (v versionState) export(s Subject, number int32) Version {
	return Version{Subject: s, Number: number, ID: v.id, Deleted: v.deleted, TimeMs: v.timeMs}
}

// contextState is never removed, so that the context's IDs are not reused.
type contextState struct {
	lastID   int32
	settings Settings
}

// State is the schema registry. It is immutable and safe for concurrent use. The cost of a lookup or a change is
// logarithmic in the number of schemas.
type State struct {
	counters counters
	contexts persistent.SortedMap[string, contextState]
	subjects persistent.SortedMap[string, subjectState] // by Subject.key
	schemas  persistent.SortedMap[string, *Schema]      // by idKey
	unsaved  persistent.SortedMap[uint64, *metav1.SchemaEdit]

	// The remaining fields are derived from those above.
	byHash    persistent.SortedMap[string, *Schema]  // by hashKey and ID
	byGUID    persistent.SortedMap[string, *Schema]  // by GUID and idKey
	referrers persistent.SortedMap[string, *Schema]  // by the versionKey of the reference, and idKey
	uses      persistent.SortedMap[string, struct{}] // by idKey and versionKey

	numVersions  int
	storedBytes  int64
	unsavedIDs   int64
	unsavedBytes int64
	// minPrinter and maxPrinter enclose the printer versions of all schemas. They are zero until a schema is added.
	minPrinter, maxPrinter uint32
}

// counters mirrors metav1.SchemaCounters, which documents the fields.
type counters struct {
	revision, saved, full, settings, subjectRemoval, purge uint64

	purgeMs int64
}

// New returns an empty registry.
func New() *State {
	return &State{
		contexts:  persistent.NewSortedMap[string, contextState](),
		subjects:  persistent.NewSortedMap[string, subjectState](),
		schemas:   persistent.NewSortedMap[string, *Schema](),
		unsaved:   persistent.NewSortedMap[uint64, *metav1.SchemaEdit](),
		byHash:    persistent.NewSortedMap[string, *Schema](),
		byGUID:    persistent.NewSortedMap[string, *Schema](),
		referrers: persistent.NewSortedMap[string, *Schema](),
		uses:      persistent.NewSortedMap[string, struct{}](),
	}
}

// Revision returns a number that increases with every change. It is zero if the registry was never changed.
func (s *State) Revision() uint64 { return s.counters.revision }

// NumSchemas returns the number of schema IDs in all contexts.
func (s *State) NumSchemas() int { return s.schemas.Len() }

// NumVersions returns the number of versions, including those that are soft-deleted.
func (s *State) NumVersions() int { return s.numVersions }

// StoredBytes returns the size that counts toward MaxStoredBytes.
func (s *State) StoredBytes() int64 { return s.storedBytes }

// AllPrintedBy reports whether all hashes are known to come from one printer version.
func (s *State) AllPrintedBy(printer uint32) bool {
	return s.maxPrinter == 0 || s.minPrinter == printer && s.maxPrinter == printer
}

// Contexts iterates in order over the contexts that have ever had a schema or a setting.
func (s *State) Contexts() iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range s.contexts.All() {
			if !yield(name) {
				return
			}
		}
	}
}

// Settings returns the settings of a subject or a context, without those that it inherits.
func (s *State) Settings(subject Subject) Settings {
	if subject.Name == "" {
		c, _ := s.contexts.Get(subject.Context)
		return c.settings
	}
	state, _ := s.subjects.Get(subject.key())
	return state.settings
}

// Schema returns a schema by its ID.
func (s *State) Schema(context string, id int32) (*Schema, bool) {
	return s.schemas.Get(idKey(context, id))
}

// SchemasByGUID iterates over the schemas that have a GUID, which may be in several contexts.
func (s *State) SchemasByGUID(guid [16]byte) iter.Seq[*Schema] {
	return persistent.Values(withPrefix(s.byGUID, string(guid[:])))
}

// SchemasByHash iterates in order of their IDs over a context's schemas that have a canonical or a normalized hash.
func (s *State) SchemasByHash(context string, hash []byte, normalized bool) iter.Seq[*Schema] {
	return persistent.Values(withPrefix(s.byHash, hashKey(context, hash, normalized)))
}

func hashKey(context string, hash []byte, normalized bool) string {
	if normalized {
		return context + "\x00n" + string(hash)
	}
	return context + "\x00c" + string(hash)
}

// Referrers iterates over the schemas that directly refer to a version.
func (s *State) Referrers(subject Subject, version int32) iter.Seq[*Schema] {
	return persistent.Values(withPrefix(s.referrers, versionKey(subject, version)))
}

// Uses iterates over the versions that have a schema, including deleted ones, in order of subject and version.
func (s *State) Uses(schema *Schema) iter.Seq[Version] {
	return func(yield func(Version) bool) {
		for key := range withPrefix(s.uses, idKey(schema.Context, schema.GetId())) {
			if v, _ := s.Version(subjectOfKey(key), trailingNumber(key)); !yield(v) {
				return
			}
		}
	}
}

// VersionWithID returns the newest version of a subject that has a schema ID. It prefers a version that is not deleted.
func (s *State) VersionWithID(subject Subject, id int32) (found Version, ok bool) {
	for key := range withPrefix(s.uses, idKey(subject.Context, id)+subject.key()) {
		if v, _ := s.Version(subject, trailingNumber(key)); !ok || found.Deleted || !v.Deleted {
			found, ok = v, true
		}
	}
	return found, ok
}

// Subjects iterates in order over the subjects that have a version, deleted or not, and whose names start with the name
// of prefix. An empty context in prefix matches all contexts.
func (s *State) Subjects(prefix Subject) iter.Seq[Subject] {
	return func(yield func(Subject) bool) {
		for context := range s.Contexts() {
			if prefix.Context != "" && prefix.Context != context {
				continue
			}
			start := context + "\x00" + prefix.Name
			for rest, state := range withPrefix(s.subjects, start) {
				if state.versions.Len() > 0 && !yield(subjectOfKey(start+rest)) {
					return
				}
			}
		}
	}
}

// SubjectsWithMode returns the subjects of a context that have a mode of their own, even if they have no version.
func (s *State) SubjectsWithMode(context string) (subjects []Subject) {
	start := context + "\x00"
	for rest := range withPrefix(s.subjects, start) {
		if subject := subjectOfKey(start + rest); subject.Name != "" && s.Settings(subject).Mode != "" {
			subjects = append(subjects, subject)
		}
	}
	return subjects
}

// CountVersions returns the number of a subject's versions that are not deleted, and the number of all of them.
func (s *State) CountVersions(subject Subject) (live, all int) {
	state, ok := s.subjects.Get(subject.key())
	if !ok {
		return 0, 0
	}
	return state.live, state.versions.Len()
}

// SubjectRevision differs after a version of the subject has been added, deleted or replaced.
func (s *State) SubjectRevision(subject Subject) string {
	h := fnv.New64a()
	for v := range s.NewestFirst(subject, true) {
		_, _ = fmt.Fprintf(h, "%d:%d:%d:%t ", v.Number, v.ID, v.TimeMs, v.Deleted) // A hash never fails.
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// Version returns a version by its number, even if it is deleted.
func (s *State) Version(subject Subject, number int32) (Version, bool) {
	state, ok := s.subjects.Get(subject.key())
	if !ok {
		return Version{}, false
	}
	v, ok := state.versions.Get(number)
	return v.export(subject, number), ok
}

// NewestFirst iterates over a subject's versions in descending order. It skips deleted versions unless withDeleted is
// set.
func (s *State) NewestFirst(subject Subject, withDeleted bool) iter.Seq[Version] {
	return func(yield func(Version) bool) {
		state, ok := s.subjects.Get(subject.key())
		if !ok {
			return
		}
		for number, v := range state.versions.Backward() {
			if (withDeleted || !v.deleted) && !yield(v.export(subject, number)) {
				return
			}
		}
	}
}

// Latest returns a subject's highest version. It skips deleted versions unless withDeleted is set.
func (s *State) Latest(subject Subject, withDeleted bool) (Version, bool) {
	for v := range s.NewestFirst(subject, withDeleted) {
		return v, true
	}
	return Version{}, false
}

// SchemaOf returns the schema of a version that this state has returned.
func (s *State) SchemaOf(v Version) *Schema {
	schema, _ := s.Schema(v.Subject.Context, v.ID)
	return schema
}

// SubjectsWithConfig iterates in order over the subjects that have a config of their own, even if they have no version.
func (s *State) SubjectsWithConfig() iter.Seq[Subject] {
	return func(yield func(Subject) bool) {
		for key, state := range withPrefix(s.subjects, "") {
			if state.settings.Config != "" && !yield(subjectOfKey(key)) {
				return
			}
		}
	}
}
