package schemas

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

var (
	orders = Subject{DefaultContext, "orders-value"}
	common = Subject{DefaultContext, "common"}
)

func stored(text string, refs ...*metav1.SchemaReference) *metav1.StoredSchema {
	content, _ := proto.Marshal(&metav1.StoredSchema{Type: text, References: refs})
	hash := sha256.Sum256(content)
	return &metav1.StoredSchema{
		Guid: hash[:guidBytes], Type: "AVRO", CompressedText: []byte(text), References: refs, CanonicalHash: hash[:], NormalizedHash: hash[:], Printer: 1,
	}
}

func withID(id int32, s *metav1.StoredSchema) *metav1.StoredSchema {
	s.Id = id
	return s
}

func refTo(subject Subject, version int32) *metav1.SchemaReference {
	return &metav1.SchemaReference{Name: "r", Context: subject.Context, Subject: subject.Name, Version: version}
}

// proposer builds commands that are checked against the latest state, unless a test keeps one for later.
type proposer struct {
	require.TestingT
	*State
}

func (p *proposer) command(subject Subject) *metav1.ChangeSchemas {
	return &metav1.ChangeSchemas{Context: subject.Context, Subject: subject.Name, CheckedRevision: p.Revision(), TimeMs: 7}
}

func (p *proposer) register(subject Subject, schema *metav1.StoredSchema, version int32) *metav1.ChangeSchemas {
	c := p.command(subject)
	c.Change = &metav1.ChangeSchemas_Register{Register: &metav1.RegisterSchema{Schema: schema, Version: version}}
	return c
}

func (p *proposer) delete(subject Subject, permanent bool, versions ...int32) *metav1.ChangeSchemas {
	c := p.command(subject)
	c.Change = &metav1.ChangeSchemas_Delete{Delete: &metav1.DeleteSchemaVersions{Versions: versions, Permanent: permanent}}
	return c
}

func (p *proposer) setMode(scope Subject, mode string) *metav1.ChangeSchemas {
	c := p.command(scope)
	c.Change = &metav1.ChangeSchemas_Settings{Settings: &metav1.SchemaSettings{Mode: mode}}
	return c
}

func (p *proposer) try(c *metav1.ChangeSchemas) error {
	next, _, err := p.Apply(c)
	if err == nil {
		p.State = next
	}
	return err
}

func (p *proposer) do(c *metav1.ChangeSchemas) Version {
	next, v, err := p.Apply(c)
	require.NoError(p, err)
	p.State = next
	return v
}

func (p *proposer) save() { p.State = p.NoteSaved(&metav1.SchemasSaved{Revision: p.Revision()}) }

func TestIDsCountInEachContext(t *testing.T) {
	p := &proposer{t, New()}
	require.Equal(t, Version{Subject: orders, Number: 1, ID: 1, TimeMs: 7}, p.do(p.register(orders, stored("a"), 0)))
	require.Equal(t, int32(2), p.do(p.register(orders, stored("b"), 0)).ID)
	require.Equal(t, int32(2), p.do(p.register(common, stored("b"), 0)).ID, "equal content shares its ID")
	require.Equal(t, int32(1), p.do(p.register(Subject{".mirror", "common"}, stored("b"), 0)).ID)
	annotated := stored("b")
	annotated.Metadata = "{}"
	require.Equal(t, int32(3), p.do(p.register(common, annotated, 0)).ID, "metadata is part of the content")
}

func TestDeletes(t *testing.T) {
	p := &proposer{t, New()}
	p.do(p.register(orders, stored("a"), 0))
	p.do(p.delete(orders, false, 1))
	_, ok := p.Schema(DefaultContext, 1)
	require.True(t, ok, "the ID of a soft-deleted version resolves")
	require.Equal(t, Version{Subject: orders, Number: 2, ID: 1, TimeMs: 7}, p.do(p.register(orders, stored("a"), 0)))

	p.do(p.delete(orders, true, 1, 2))
	require.Zero(t, p.NumSchemas())
	require.Equal(t, int64(7), p.PurgePendingSinceMs())
	require.Equal(t, Version{Subject: orders, Number: 1, ID: 2, TimeMs: 7}, p.do(p.register(orders, stored("a"), 0)), "an ID is not reused")
}

func TestReferencedVersionsCannotBeDeleted(t *testing.T) {
	p := &proposer{t, New()}
	p.do(p.register(common, stored("a"), 0))
	p.do(p.register(common, stored("b", refTo(common, 1)), 0))
	p.do(p.register(orders, stored("c", refTo(common, 1)), 0))
	require.ErrorIs(t, p.try(p.delete(common, false, 1, 2)), ErrReferenced)
	p.do(p.delete(orders, false, 1))
	require.ErrorIs(t, p.try(p.delete(common, false, 1)), ErrReferenced)
	p.do(p.delete(common, false, 1, 2))
	require.ErrorIs(t, p.try(p.delete(common, true, 1, 2)), ErrReferenced, "the soft-deleted referrer must stay decodable")
	p.do(p.delete(orders, true, 1))
	p.do(p.delete(common, true, 1, 2))
}

func TestStaleCommandsConflict(t *testing.T) {
	for name, between := range map[string]func(p *proposer){
		"another version":         func(p *proposer) { p.do(p.register(orders, stored("other"), 0)) },
		"a mode of the subject":   func(p *proposer) { p.do(p.setMode(orders, "READONLY")) },
		"a mode of a context":     func(p *proposer) { p.do(p.setMode(Subject{Context: GlobalContext}, "READONLY")) },
		"a deleted reference":     func(p *proposer) { p.do(p.delete(common, false, 1)) },
		"a reference that is new": func(p *proposer) { p.do(p.delete(common, true, 1)); p.do(p.register(common, stored("new"), 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			p := &proposer{t, New()}
			p.do(p.register(common, stored("a"), 0))
			p.do(p.register(orders, stored("b"), 0))
			stale := p.register(orders, stored("c", refTo(common, 1)), 0)
			p.do(p.register(Subject{DefaultContext, "unrelated"}, stored("d"), 0))
			_, _, err := p.Apply(stale)
			require.NoError(t, err, "a change to another subject is no conflict")
			between(p)
			require.ErrorIs(t, p.try(stale), ErrConflict)
		})
	}
}

func TestDelayedCommandDoesNotRecreateSubject(t *testing.T) {
	p := &proposer{t, New()}
	first := p.register(orders, stored("a"), 0)
	p.do(first)
	p.do(p.delete(orders, true, 1))
	require.ErrorIs(t, p.try(first), ErrConflict)
}

func TestImport(t *testing.T) {
	p := &proposer{t, New()}
	require.Equal(t, Version{Subject: orders, Number: 5, ID: 40, TimeMs: 7}, p.do(p.register(orders, withID(40, stored("a")), 5)))
	p.do(p.register(orders, withID(30, stored("b")), 2))
	require.ErrorIs(t, p.try(p.register(common, withID(40, stored("other")), 1)), ErrTaken)
	require.ErrorIs(t, p.try(p.register(orders, withID(41, stored("other")), 5)), ErrTaken)
	sameGUID := withID(42, stored("other"))
	sameGUID.Guid = stored("a").GetGuid()
	require.ErrorIs(t, p.try(p.register(common, sameGUID, 1)), ErrTaken)
	require.Equal(t, Version{Subject: orders, Number: 6, ID: 41, TimeMs: 7}, p.do(p.register(orders, stored("c"), 0)))

	p.do(p.register(common, withID(50, stored("a")), 1))
	require.Equal(t, int32(50), p.do(p.register(common, stored("a"), 0)).ID, "the subject keeps its own ID for a duplicate")

	p.do(p.register(common, withID(math.MaxInt32, stored("last")), 2))
	p.save()
	require.ErrorIs(t, p.try(p.register(orders, stored("d"), 0)), ErrFull)
}

func TestUnsavedIDsStayWithinWhatRecoverySkips(t *testing.T) {
	p := &proposer{t, New()}
	p.do(p.register(orders, withID(MaxUnsaved-1, stored("a")), 0))
	last := p.do(p.register(orders, stored("b"), 0))
	require.False(t, p.IDsAtRisk())
	require.ErrorIs(t, p.try(p.register(orders, stored("c"), 0)), ErrBacklog)
	p.do(p.register(orders, stored("b"), 0)) // A schema that exists needs no change.

	recovered := &proposer{t, New().Recovered(1, 0)}
	require.Greater(t, recovered.do(recovered.register(orders, stored("c"), 0)).ID, last.ID)

	p.save()
	p.do(p.register(orders, withID(3*MaxUnsaved, stored("c")), 0))
	require.True(t, p.IDsAtRisk())
	p.save()
	require.False(t, p.IDsAtRisk())
}

func TestFullRegistryAllowsDeletes(t *testing.T) {
	p := &proposer{t, New()}
	large := stored("a")
	large.CompressedText = make([]byte, MaxStoredBytes-1000)
	p.do(p.register(orders, large, 0))
	p.save()
	require.ErrorIs(t, p.try(p.register(orders, stored(strings.Repeat("b", 1000)), 0)), ErrFull)
	p.do(p.delete(orders, true, 1))
	p.do(p.register(orders, stored(strings.Repeat("b", 1000)), 0))
}

func TestSubjectNames(t *testing.T) {
	for name, want := range map[string]Subject{
		"a/b:c": {".", "a/b:c"}, ":.x:a": {".x", "a"}, ":.x:": {".x", ""}, ":.x": {".x", ""}, ":.:a": {".", "a"}, ":.::.x:a": {".", ":.x:a"}, ":a:b": {".", ":a:b"},
	} {
		require.Equal(t, want, ParseSubject(name, DefaultContext), name)
		require.Equal(t, want, ParseSubject(want.String(), DefaultContext), name)
		require.NoError(t, want.Validate(), name)
	}
	for _, bad := range []Subject{{"x", "a"}, {".a b", "a"}, {".", "a\x00"}, {".", "\xff"}, {".", strings.Repeat("a", 256)}, {GlobalContext, "a"}} {
		require.Error(t, bad.Validate(), "%q", bad)
	}
}

func restored(t require.TestingT, s *State, items ...*metav1.SchemaItem) *State {
	for _, item := range items {
		var err error
		s, err = s.Restore(proto.CloneOf(item))
		require.NoError(t, err)
	}
	return s
}

// describe lists everything that a state returns, through all of its indexes.
func describe(s *State) (lines []string) {
	for context := range s.Contexts() {
		lines = append(lines, fmt.Sprint(context, s.LastID(context), s.Settings(Subject{Context: context})))
	}
	for subject := range s.Subjects(Subject{}) {
		live, all := s.CountVersions(subject)
		lines = append(lines, fmt.Sprint(subject, s.Settings(subject), live, all))
		for v := range s.NewestFirst(subject, true) {
			schema := s.SchemaOf(v)
			lines = append(lines, fmt.Sprint(v, string(schema.GetCompressedText()), slices.Collect(s.Uses(schema)),
				len(slices.Collect(s.Referrers(subject, v.Number))), len(slices.Collect(s.SchemasByGUID([guidBytes]byte(schema.GetGuid())))),
				len(slices.Collect(s.SchemasByHash(subject.Context, schema.GetCanonicalHash(), false)))))
		}
	}
	return append(lines, fmt.Sprint(s.NumSchemas(), s.NumVersions(), s.StoredBytes(), s.byHash.Len(), s.byGUID.Len(), s.referrers.Len(), s.uses.Len()))
}

// Random commands, including repeated and delayed ones, never give an ID a second meaning or leave a reference dangling.
// A snapshot restores the same state, and so do the saved edits.
func TestRandomCommands(t *testing.T) {
	subjects := rapid.SampledFrom([]Subject{orders, common, {".", "orders"}, {".x", "common"}})
	rapid.Check(t, func(t *rapid.T) {
		p, fromBucket := &proposer{t, New()}, New()
		meanings := make(map[string]string)
		var sent []*metav1.ChangeSchemas
		for range 60 {
			subject, version := subjects.Draw(t, "subject"), rapid.Int32Range(1, 3).Draw(t, "version")
			text := rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "text")
			commands := []*metav1.ChangeSchemas{
				p.register(subject, stored(text), 0), p.register(subject, stored(text, refTo(subjects.Draw(t, "reference"), version)), 0),
				p.delete(subject, false, version), p.delete(subject, true, version), p.setMode(subject, text[:version%2]), p.setMode(Subject{Context: subject.Context}, text),
			}
			c := rapid.SampledFrom(append(commands, sent[max(len(sent)-2, 0):]...)).Draw(t, "command")
			if sent = append(sent, c); p.try(c) == nil {
				repeated, _, err := p.Apply(c)
				require.NoError(t, err)
				require.Same(t, p.State, repeated, "a repeated command changes nothing")
			}
			for key, schema := range p.schemas.All() {
				if _, ok := meanings[key]; !ok {
					meanings[key] = string(schema.GetCanonicalHash())
				}
				require.Equal(t, meanings[key], string(schema.GetCanonicalHash()))
				require.False(t, isEmpty(p.Uses(schema)))
				for _, ref := range schema.GetReferences() {
					_, ok := p.Version(ReferencedSubject(schema.Context, ref), ref.GetVersion())
					require.True(t, ok)
				}
			}
		}
		copied := restored(t, New(), slices.Collect(p.Items())...)
		require.Equal(t, describe(p.State), describe(copied))
		require.Equal(t, []any{p.counters, p.NumUnsaved(), p.unsavedIDs, p.unsavedBytes}, []any{copied.counters, copied.NumUnsaved(), copied.unsavedIDs, copied.unsavedBytes})
		for _, c := range sent {
			_, _, want := p.Apply(c)
			_, _, got := copied.Apply(c)
			require.Equal(t, want, got, "a restored replica decides as the others do")
		}
		for e := range p.Unsaved() {
			fromBucket = restored(t, fromBucket, &metav1.SchemaItem{Item: &metav1.SchemaItem_Edit{Edit: e}})
		}
		require.Equal(t, describe(p.State), describe(fromBucket))
		p.save()
		require.Zero(t, p.unsavedIDs+p.unsavedBytes)
	})
}

// The indexes have several levels of nodes at this size.
func TestPrefixesInLargeRegistry(t *testing.T) {
	p := &proposer{t, New()}
	for i := range 1500 {
		p.do(p.register(Subject{DefaultContext, fmt.Sprintf("s%04d", i)}, stored(fmt.Sprint(i)), 0))
	}
	for i := 0; i < 1500; i += 2 {
		p.do(p.delete(Subject{DefaultContext, fmt.Sprintf("s%04d", i)}, true, 1))
	}
	for i := range 1500 {
		require.Len(t, slices.Collect(p.Subjects(Subject{Name: fmt.Sprintf("s%04d", i)})), i%2)
		require.Len(t, slices.Collect(p.SchemasByHash(DefaultContext, stored(fmt.Sprint(i)).GetCanonicalHash(), false)), i%2)
	}
	require.Len(t, slices.Collect(p.Subjects(Subject{Name: "s07"})), 50)
}

func TestUnusedRegistryAddsNothingToSnapshots(t *testing.T) {
	require.Empty(t, slices.Collect(New().Items()))
}
