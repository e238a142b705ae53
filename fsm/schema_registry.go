package fsm

import (
	"io"
	"iter"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).changeSchemas, commandRules{level: FeatureLevelSchemas, subject: schemasSubject})
	declare((*mutation).schemasSaved, commandRules{level: FeatureLevelSchemas, subject: schemasSubject})
}

// Schemas returns the schema registry. It returns the same pointer for as long as the registry does not change.
func (v *View) Schemas() *schemas.State { return v.schemas }

// WithSchemaSummary returns a copy of the view with only a summary of the schema registry, which has its own backups.
func (v *View) WithSchemaSummary() *View {
	out := *v
	out.schemas = v.schemas.Summary()
	return &out
}

// CheckSchemaWriter returns a *Rejection if a change comes from a client while a mirror copies a registry, or from a
// mirror that no longer does.
func (v *View) CheckSchemaWriter(c *metav1.ChangeSchemas) error {
	return v.checkSchemaWriter(c).orNil()
}

func (v *View) checkSchemaWriter(c *metav1.ChangeSchemas) *Rejection {
	switch mr, mirrored := v.SchemaMirror(); {
	case mirrored && mr.ID == c.GetMirrorId():
		return mr.checkActive()
	case c.GetMirrorId() != "":
		return wrongMirrorState("the mirror no longer copies the schema registry")
	case mirrored && mr.Paused && c.GetDelete() != nil: // An operator resolves a conflict, and a delete takes no ID.
		return nil
	case mirrored:
		return reject(reason.SchemaChangeNotPermitted,
			"the schema registry is read-only until all topics of mirror %s are promoted; make the change in the source's registry", mr.Name)
	default:
		return nil
	}
}

// changeSchemas applies a change to the schema registry. A rejection has no specific reason, because the proposer finds
// the cause by applying the command to its own view.
func (m *mutation) changeSchemas(c *metav1.ChangeSchemas) *Rejection {
	if r := m.checkSchemaWriter(c); r != nil {
		return r
	}
	next, version, err := m.schemas.Apply(c)
	if err != nil {
		return reject(reason.SchemaChangeNotPermitted, "%v", err)
	}
	m.schemas = next
	m.result.SchemaId, m.result.SchemaVersion = version.ID, version.Number
	return nil
}

func (m *mutation) schemasSaved(c *metav1.SchemasSaved) *Rejection {
	m.schemas = m.schemas.NoteSaved(c)
	return nil
}

const schemasSubject = "the schema registry"

// schemaBackupMagic starts a schema backup, which has the framing of a snapshot. The format is described in
// docs/internals/format/schema-backup.md.
const schemaBackupMagic = "SHSCHEM"

// WriteSchemaBackup writes the items of a whole registry, or a sequence of its edits.
func WriteSchemaBackup(w io.Writer, items iter.Seq[*metav1.SchemaItem]) error {
	return writeFramed(w, schemaBackupMagic, func(sw *snapshotWriter) {
		for item := range items {
			sw.message(item)
		}
		sw.end()
	})
}

// ReadSchemaBackup returns the items of a schema backup. Its errors are those of State.Restore.
func ReadSchemaBackup(r io.Reader) (items []*metav1.SchemaItem, err error) {
	err = readFramed(r, schemaBackupMagic, func(sr *snapshotReader) error {
		for {
			raw, err := sr.next()
			if raw == nil || err != nil {
				return err
			}
			item := &metav1.SchemaItem{}
			if err := proto.Unmarshal(raw, item); err != nil {
				return corrupt("item %d: %w", sr.items, err)
			}
			items = append(items, item)
		}
	})
	return items, err
}
