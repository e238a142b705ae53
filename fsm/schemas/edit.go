package schemas

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// entryBytes is what a subject, a context or a reference counts toward MaxStoredBytes in addition to its strings. It
// keeps the number of such entries bounded.
const entryBytes = 128

// edit applies an edit to a copy of the state that is not published yet.
func (s *State) edit(e *metav1.SchemaEdit) {
	subject := Subject{e.GetContext(), e.GetSubject()}
	if subject.Name == "" || e.GetLastId() > 0 {
		s.editContext(subject, e)
	}
	if stored := e.GetSchema(); stored != nil {
		if old, ok := s.Schema(subject.Context, stored.GetId()); ok { // only if a recovery has missed its deletion
			s.indexSchema(old, false)
		}
		s.indexSchema(&Schema{StoredSchema: stored, Context: subject.Context}, true)
	}
	if subject.Name != "" {
		s.editSubject(subject, e)
	}
}

func (s *State) editContext(subject Subject, e *metav1.SchemaEdit) {
	c, ok := s.contexts.Get(subject.Context)
	if !ok {
		s.storedBytes += entryBytes + int64(len(subject.Context))
	}
	c.lastID = max(c.lastID, e.GetLastId())
	if subject.Name == "" {
		s.replaceSettings(&c.settings, e.GetSettings())
	}
	s.contexts = s.contexts.Set(subject.Context, c)
}

func (s *State) replaceSettings(settings *Settings, with *metav1.SchemaSettings) {
	if with == nil {
		return
	}
	s.storedBytes += int64(len(with.GetConfig()) - len(settings.Config))
	*settings = Settings{Mode: with.GetMode(), Config: with.GetConfig()}
}

// indexSchema adds a schema to the state and its indexes, or removes it.
func (s *State) indexSchema(schema *Schema, add bool) {
	key, id := idKey(schema.Context, schema.GetId()), number(schema.GetId())
	s.schemas = toggle(s.schemas, add, key, schema)
	s.byHash = toggle(s.byHash, add, hashKey(schema.Context, schema.GetCanonicalHash(), false)+id, schema)
	s.byHash = toggle(s.byHash, add, hashKey(schema.Context, schema.GetNormalizedHash(), true)+id, schema)
	s.byGUID = toggle(s.byGUID, add, string(schema.GetGuid())+key, schema)
	for _, ref := range schema.GetReferences() {
		s.referrers = toggle(s.referrers, add, versionKey(ReferencedSubject(schema.Context, ref), ref.GetVersion())+key, schema)
	}
	size := int64(proto.Size(schema.StoredSchema) + entryBytes*len(schema.GetReferences()))
	if !add {
		s.storedBytes -= size
		return
	}
	s.storedBytes += size
	if s.maxPrinter == 0 {
		s.minPrinter = schema.GetPrinter()
	}
	s.minPrinter, s.maxPrinter = min(s.minPrinter, schema.GetPrinter()), max(s.maxPrinter, schema.GetPrinter())
}

func (s *State) editSubject(subject Subject, e *metav1.SchemaEdit) {
	key := subject.key()
	state, ok := s.subjects.Get(key)
	if !ok {
		state.versions = persistent.NewSortedMap[int32, versionState]()
		s.storedBytes += entryBytes + int64(len(key))
	}
	state.revision = e.GetRevision()
	s.replaceSettings(&state.settings, e.GetSettings())
	var released []int32
	for _, v := range e.GetPutVersions() {
		if _, ok := s.Schema(subject.Context, v.GetId()); !ok {
			continue // A recovery has missed the edit that added the schema.
		}
		released = s.removeVersion(subject, &state, v.GetVersion(), released)
		s.addVersion(subject, &state, v)
	}
	for _, version := range e.GetRemoveVersions() {
		released = s.removeVersion(subject, &state, version, released)
	}
	if state.versions.Len() > 0 || state.settings != (Settings{}) {
		s.subjects = s.subjects.Set(key, state)
	} else {
		s.subjects = s.subjects.Delete(key)
		s.storedBytes -= entryBytes + int64(len(key))
		s.counters.subjectRemoval = max(s.counters.subjectRemoval, e.GetRevision())
	}
	for _, id := range released {
		if schema, ok := s.Schema(subject.Context, id); ok && isEmpty(s.Uses(schema)) {
			s.indexSchema(schema, false)
		}
	}
}

func (s *State) addVersion(subject Subject, state *subjectState, v *metav1.SchemaVersion) {
	state.versions = state.versions.Set(v.GetVersion(), versionState{id: v.GetId(), deleted: v.GetDeleted(), timeMs: v.GetTimeMs()})
	if !v.GetDeleted() {
		state.live++
	}
	s.numVersions++
	s.uses = s.uses.Set(idKey(subject.Context, v.GetId())+versionKey(subject, v.GetVersion()), struct{}{})
}

// removeVersion removes a version if it exists, and appends its ID to released.
func (s *State) removeVersion(subject Subject, state *subjectState, version int32, released []int32) []int32 {
	old, ok := state.versions.Get(version)
	if !ok {
		return released
	}
	state.versions = state.versions.Delete(version)
	if !old.deleted {
		state.live--
	}
	s.numVersions--
	s.uses = s.uses.Delete(idKey(subject.Context, old.id) + versionKey(subject, version))
	return append(released, old.id)
}
