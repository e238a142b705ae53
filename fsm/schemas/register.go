package schemas

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// guidBytes is the length of a GUID.
const guidBytes = 16

// planRegister returns the edit that adds a version, or nil if the subject has the schema already.
func (s *State) planRegister(subject Subject, r *metav1.RegisterSchema, timeMs int64) (*metav1.SchemaEdit, Version, error) {
	schema := r.GetSchema()
	if err := validateSchema(schema); err != nil {
		return nil, Version{}, err
	}
	id, exists, err := s.findID(subject, schema)
	if err != nil {
		return nil, Version{}, err
	}
	number, done, err := s.findVersion(subject, id, r.GetVersion())
	if err != nil {
		return nil, Version{}, err
	}
	if done {
		v, _ := s.Version(subject, number)
		return nil, v, nil
	}
	for _, ref := range schema.GetReferences() {
		if v, ok := s.Version(ReferencedSubject(subject.Context, ref), ref.GetVersion()); !ok || v.Deleted && schema.GetId() == 0 {
			return nil, Version{}, ErrConflict
		}
	}
	e := &metav1.SchemaEdit{PutVersions: []*metav1.SchemaVersion{{Version: number, Id: id, TimeMs: timeMs}}}
	if !exists {
		e.Schema = proto.CloneOf(schema)
		e.Schema.Id, e.LastId = id, id
		e.SkippedIds = max(id-s.LastID(subject.Context)-1, 0)
	}
	return e, Version{Subject: subject, Number: number, ID: id, TimeMs: timeMs}, nil
}

func validateSchema(schema *metav1.StoredSchema) error {
	if schema.GetId() < 0 || len(schema.GetGuid()) != guidBytes ||
		len(schema.GetCanonicalHash()) != sha256.Size || len(schema.GetNormalizedHash()) != sha256.Size {
		return fmt.Errorf("%w: the schema's ID, GUID or hash is invalid", ErrMalformed)
	}
	return nil
}

// LastID returns the highest ID that a context may have used. The global context has no schemas, and its value
// covers the contexts whose creation a recovery may have lost.
func (s *State) LastID(context string) int32 {
	c, _ := s.contexts.Get(context)
	global, _ := s.contexts.Get(GlobalContext)
	return max(c.lastID, global.lastID)
}

// findID returns the ID that a schema gets, and whether the context has that ID already.
func (s *State) findID(subject Subject, schema *metav1.StoredSchema) (id int32, exists bool, err error) {
	if id = schema.GetId(); id > 0 {
		return s.checkImport(subject.Context, schema)
	}
	// An import can give several IDs to one schema. The ID that the subject already uses takes precedence.
	for other := range s.SchemasByHash(subject.Context, schema.GetCanonicalHash(), false) {
		if !sameContent(other.StoredSchema, schema) {
			continue
		}
		if v, ok := s.VersionWithID(subject, other.GetId()); ok && !v.Deleted {
			return v.ID, true, nil
		}
		if id == 0 {
			id = other.GetId()
		}
	}
	if id > 0 {
		return id, true, nil
	}
	if id = s.LastID(subject.Context); id == math.MaxInt32 {
		return 0, false, fmt.Errorf("%w: context %s has used the highest schema ID", ErrFull, subject.Context)
	}
	return id + 1, false, nil
}

// checkImport is findID for a schema that comes with its ID.
func (s *State) checkImport(context string, schema *metav1.StoredSchema) (id int32, exists bool, err error) {
	id = schema.GetId()
	if other, ok := s.Schema(context, id); ok {
		if !sameContent(other.StoredSchema, schema) {
			return 0, false, fmt.Errorf("%w: ID %d belongs to a different schema", ErrTaken, id)
		}
		return id, true, nil
	}
	for other := range s.SchemasByGUID([guidBytes]byte(schema.GetGuid())) {
		if !sameContent(other.StoredSchema, schema) {
			return 0, false, fmt.Errorf("%w: the GUID belongs to a different schema", ErrTaken)
		}
	}
	return id, false, nil
}

func sameContent(a, b *metav1.StoredSchema) bool {
	return bytes.Equal(a.GetCanonicalHash(), b.GetCanonicalHash()) && a.GetMetadata() == b.GetMetadata() && a.GetRuleSet() == b.GetRuleSet()
}

// findVersion returns the number of the version for an ID, and whether the subject has that version already. wanted is
// zero unless an import names the version. Importing a soft-deleted version again restores it.
func (s *State) findVersion(subject Subject, id, wanted int32) (number int32, done bool, err error) {
	if wanted < 0 {
		return 0, false, fmt.Errorf("%w: the version is negative", ErrMalformed)
	}
	if wanted > 0 {
		v, ok := s.Version(subject, wanted)
		if ok && v.ID != id {
			return 0, false, fmt.Errorf("%w: version %d of subject %q has schema ID %d", ErrTaken, wanted, subject, v.ID)
		}
		return wanted, ok && !v.Deleted, nil
	}
	if v, ok := s.VersionWithID(subject, id); ok && !v.Deleted {
		return v.Number, true, nil
	}
	latest, _ := s.Latest(subject, true)
	for number = latest.Number; number < math.MaxInt32; number++ {
		// A recovery can lose a version to which a surviving schema refers. Reusing its number would change that schema.
		if isEmpty(s.Referrers(subject, number+1)) {
			return number + 1, false, nil
		}
	}
	return 0, false, fmt.Errorf("%w: subject %q has used the highest version", ErrFull, subject)
}

// NextVersion returns the number that the next version of a subject gets.
func (s *State) NextVersion(subject Subject) (int32, error) {
	number, _, err := s.findVersion(subject, 0, 0)
	return number, err
}

// referencesChangedSince reports whether a referenced version may stand for another schema than at a revision. That
// requires a permanent delete, so the common changes to a referenced subject cause no conflict.
func (s *State) referencesChangedSince(c *metav1.ChangeSchemas) bool {
	return len(c.GetRegister().GetSchema().GetReferences()) > 0 && s.counters.purge > c.GetCheckedRevision()
}
