package schemas

import (
	"fmt"
	"iter"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Items iterates over the items that rebuild this state when they are passed to Restore in order. It yields none for a
// registry that was never used, so that older releases can read the snapshots of such a cluster.
func (s *State) Items() iter.Seq[*metav1.SchemaItem] {
	return func(yield func(*metav1.SchemaItem) bool) {
		for e := range s.edits() {
			if !yield(&metav1.SchemaItem{Item: &metav1.SchemaItem_Edit{Edit: e}}) {
				return
			}
		}
		for e := range s.Unsaved() {
			if !yield(&metav1.SchemaItem{Item: &metav1.SchemaItem_Unsaved{Unsaved: e}}) {
				return
			}
		}
		if c := s.counters; c != (counters{}) {
			yield(&metav1.SchemaItem{Item: &metav1.SchemaItem_Counters{Counters: &metav1.SchemaCounters{
				Revision: c.revision, SavedRevision: c.saved, FullRevision: c.full, SettingsRevision: c.settings,
				SubjectRemovalRevision: c.subjectRemoval, PurgeRevision: c.purge, PurgeMs: c.purgeMs,
			}}})
		}
	}
}

// edits iterates over edits that create the contexts, then the schemas, and then the subjects. MaxVersions keeps the
// edit of a subject below the size limit of a snapshot item.
func (s *State) edits() iter.Seq[*metav1.SchemaEdit] {
	return func(yield func(*metav1.SchemaEdit) bool) {
		for name, c := range s.contexts.All() {
			if !yield(&metav1.SchemaEdit{Context: name, LastId: c.lastID, Settings: c.settings.proto()}) {
				return
			}
		}
		for _, schema := range s.schemas.All() {
			if !yield(&metav1.SchemaEdit{Context: schema.Context, Schema: schema.StoredSchema}) {
				return
			}
		}
		for key, state := range s.subjects.All() {
			subject := subjectOfKey(key)
			e := &metav1.SchemaEdit{Revision: state.revision, Context: subject.Context, Subject: subject.Name, Settings: state.settings.proto()}
			for v := range s.NewestFirst(subject, true) {
				e.PutVersions = append(e.PutVersions, &metav1.SchemaVersion{Version: v.Number, Id: v.ID, Deleted: v.Deleted, TimeMs: v.TimeMs})
			}
			slices.Reverse(e.GetPutVersions())
			if !yield(e) {
				return
			}
		}
	}
}

func (s Settings) proto() *metav1.SchemaSettings {
	return &metav1.SchemaSettings{Mode: s.Mode, Config: s.Config}
}

// Restore returns the state with one more item of a snapshot or a backup.
func (s *State) Restore(item *metav1.SchemaItem) (*State, error) {
	next := *s
	switch it := item.GetItem().(type) {
	case *metav1.SchemaItem_Edit:
		e := it.Edit
		if err := (Subject{e.GetContext(), e.GetSubject()}).Validate(); err != nil {
			return nil, err
		}
		if e.GetSchema() != nil {
			if err := validateSchema(e.GetSchema()); err != nil {
				return nil, err
			}
		}
		next.edit(e)
		next.counters.revision = max(s.counters.revision, e.GetRevision())
	case *metav1.SchemaItem_Unsaved:
		next.addUnsaved(it.Unsaved)
	case *metav1.SchemaItem_Counters:
		c := it.Counters
		next.counters = counters{
			revision: c.GetRevision(), saved: c.GetSavedRevision(), full: c.GetFullRevision(), settings: c.GetSettingsRevision(),
			subjectRemoval: c.GetSubjectRemovalRevision(), purge: c.GetPurgeRevision(), purgeMs: c.GetPurgeMs(),
		}
	default:
		return nil, fmt.Errorf("unknown schema item type %T", it)
	}
	return &next, nil
}
