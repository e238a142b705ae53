package recovery

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/storage/object"
)

// schemaCluster is a metadata leader with a SchemaSaver. A test runs the saver, or calls its steps.
type schemaCluster struct {
	*fakeMetadata

	bucket    *object.Memory
	saver     *SchemaSaver
	storeDown atomic.Bool
	proposals sync.Mutex
}

func newSchemaCluster(t *testing.T) *schemaCluster {
	t.Helper()
	c := &schemaCluster{fakeMetadata: newFakeMetadata(t), bucket: object.NewMemory()}
	c.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	c.bucket.Before = func(context.Context, string, string) error {
		if c.storeDown.Load() {
			return errors.New("the store is down")
		}
		return nil
	}
	c.saver = NewSchemaSaver(SchemaSaverConfig{Metadata: c, Bucket: c.bucket})
	return c
}

// Watch never fires, so the saver relies on its tick.
func (c *schemaCluster) Watch() <-chan struct{} { return nil }

func (c *schemaCluster) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	c.proposals.Lock()
	defer c.proposals.Unlock()
	c.apply(cmd)
	return &metav1.Result{}, nil
}

func (c *schemaCluster) change(subject string, change *metav1.ChangeSchemas) {
	change.Context, change.Subject, change.CheckedRevision, change.TimeMs = ".", subject, c.View().Schemas().Revision(), time.Now().UnixMilli()
	_, _ = c.Propose(c.t.Context(), &metav1.Command{Command: &metav1.Command_ChangeSchemas{ChangeSchemas: change}})
}

// register adds a subject whose schema has the same text as its name, and returns the ID.
func (c *schemaCluster) register(name string) int32 { return c.registerAs(name, 0).ID }

// registerAs is like register, but imports the schema if id is not zero, and gives it references.
func (c *schemaCluster) registerAs(name string, id int32, refs ...*metav1.SchemaReference) schemas.Version {
	hash := sha256.Sum256([]byte(name))
	c.change(name, &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Register{Register: &metav1.RegisterSchema{Schema: &metav1.StoredSchema{
		Id: id, References: refs, Guid: hash[:16], CompressedText: []byte(name), CanonicalHash: hash[:], NormalizedHash: hash[:],
	}}}})
	v, _ := c.View().Schemas().Latest(schemas.Subject{Context: ".", Name: name}, false)
	return v
}

func (c *schemaCluster) registerAndSave(names ...string) {
	c.t.Helper()
	for _, name := range names {
		c.register(name)
		require.NoError(c.t, c.saver.saveChanges(c.t.Context()))
	}
}

func (c *schemaCluster) registerMany(prefix string) {
	c.t.Helper()
	for i := range minChangesPerFullBackup {
		c.register(fmt.Sprint(prefix, i))
	}
	require.NoError(c.t, c.saver.saveChanges(c.t.Context()))
	require.NoError(c.t, c.saver.saveFull(c.t.Context()))
}

// recover replaces the metadata with what a recovery from the bucket yields.
func (c *schemaCluster) recover() *Plan {
	c.t.Helper()
	p := mustPlan(c.t, c.bucket)
	require.NoError(c.t, p.Execute(c.t.Context(), c.bucket))
	v, _, err := ClaimNewest(c.t.Context(), c.bucket, "C", Claim{NodeID: "n1", Incarnation: p.View.RecoveryID()})
	require.NoError(c.t, err)
	var snapshot bytes.Buffer
	require.NoError(c.t, fsm.WriteSnapshot(v, &snapshot))
	require.NoError(c.t, c.state.Restore(&snapshot))
	c.view.Store(c.state.View())
	return p
}

func (c *schemaCluster) corrupt(name string) {
	c.t.Helper()
	require.NoError(c.t, c.bucket.Delete(c.t.Context(), name))
	require.NoError(c.t, put(c.t.Context(), c.bucket, name, []byte("garbage")))
}

func subjectsOf(v *fsm.View) (names []string) {
	for subject := range v.Schemas().Subjects(schemas.Subject{}) {
		names = append(names, subject.Name)
	}
	return names
}

func TestSchemasAreRecoveredWithoutMetadataBackup(t *testing.T) {
	c := newSchemaCluster(t)
	c.registerAndSave("a", "b")
	lost := c.register("unsaved")
	p := c.recover()
	require.NoError(t, p.CheckComplete())
	require.Empty(t, p.SchemaProblems)
	require.Equal(t, []string{"a", "b"}, subjectsOf(c.View()))
	require.GreaterOrEqual(t, c.View().FeatureLevel(), uint32(fsm.FeatureLevelSchemas))

	// The recovered cluster is lost too, before it has saved anything.
	lostAgain := c.register("unsaved again")
	require.Greater(t, lostAgain, lost)
	c.recover()
	require.Greater(t, c.register("c"), lostAgain)
	require.NoError(t, c.saver.saveChanges(t.Context()))
	require.Empty(t, c.recover().SchemaProblems)
	require.Equal(t, []string{"a", "b", "c"}, subjectsOf(c.View()))

	require.NoError(t, c.saver.saveFull(t.Context()))
	require.Empty(t, names(t, c.bucket, "/schemas/changes/"), "the recovered cluster replaces the old backups")
	require.Equal(t, []string{"a", "b", "c"}, subjectsOf(mustPlan(t, c.bucket).View))
}

func TestLostFirstSchemaKeepsItsID(t *testing.T) {
	for _, backupHasLevel := range []bool{true, false} {
		c := newSchemaCluster(t)
		if backupHasLevel {
			c.checkpoint(c.bucket)
		}
		var last int32
		for range 3 {
			id := c.register("unsaved")
			require.Greater(t, id, last)
			last = id
			c.recover()
			c.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevel}}})
			require.NoError(t, c.saver.saveChanges(t.Context()))
		}
	}
}

func TestMetadataBackupsOmitSchemas(t *testing.T) {
	c := newSchemaCluster(t)
	c.register("a")
	c.checkpoint(c.bucket)
	v, err := readView(t.Context(), c.bucket, names(t, c.bucket, "/metadata/")[0])
	require.NoError(t, err)
	require.Zero(t, v.Schemas().NumSchemas())
}

func TestCorruptSchemaChangesAreReported(t *testing.T) {
	for i, want := range [][]string{{"b", "c"}, {"a", "c"}, {"a", "b"}} {
		c := newSchemaCluster(t)
		c.registerAndSave("a", "b", "c")
		c.corrupt(names(t, c.bucket, "/schemas/changes/")[i])
		p := c.recover()
		require.ErrorIs(t, p.CheckComplete(), ErrIncomplete)
		require.Equal(t, int64(1), p.LostSchemaChanges)
		require.Contains(t, p.SchemaProblems, fmt.Sprintf("revisions %d to %[1]d of the schema registry are lost", i+1))
		require.Equal(t, want, subjectsOf(c.View()))
	}
}

func TestMissingNewestSchemaChangesAreReported(t *testing.T) {
	const importedID = 5 * schemas.MaxUnsaved
	for kept := range 2 {
		c := newSchemaCluster(t)
		c.registerAndSave("a")
		c.registerAs("imported", importedID)
		require.NoError(t, c.saver.saveChanges(t.Context()))
		c.register("unsaved")
		c.checkpoint(c.bucket)
		require.NoError(t, mustPlan(t, c.bucket).CheckComplete())
		for _, name := range names(t, c.bucket, "/schemas/changes/")[kept:] {
			require.NoError(t, c.bucket.Delete(t.Context(), name))
		}
		p := c.recover()
		require.ErrorIs(t, p.CheckComplete(), ErrIncomplete)
		require.EqualValues(t, 2-kept, p.LostSchemaChanges)
		require.Greater(t, c.register("new"), int32(importedID))
		c.checkpoint(c.bucket)
		require.NoError(t, mustPlan(t, c.bucket).CheckComplete(), "an accepted loss is not reported again")
	}
}

func TestLostReferencedVersionKeepsItsNumber(t *testing.T) {
	c := newSchemaCluster(t)
	c.registerAndSave("customer")
	c.registerAs("order", 0, &metav1.SchemaReference{Name: "Customer", Subject: "customer", Version: 1})
	require.NoError(t, c.saver.saveChanges(t.Context()))
	c.corrupt(names(t, c.bucket, "/schemas/changes/")[0])
	c.recover()
	require.EqualValues(t, 2, c.registerAs("customer", 0).Number)
}

func TestOverlappingSchemaChanges(t *testing.T) {
	c := newSchemaCluster(t)
	c.register("a")
	stale := c.View()
	c.registerAndSave("b")
	current := c.View()
	c.view.Store(stale) // a former leader
	require.NoError(t, c.saver.saveChanges(t.Context()))
	require.Equal(t, current.Schemas().SavedRevision(), c.View().Schemas().SavedRevision())
	p := mustPlan(t, c.bucket)
	require.Empty(t, p.SchemaProblems)
	require.Equal(t, []string{"a", "b"}, subjectsOf(p.View))
}

func TestOlderFullBackupReplacesCorruptOne(t *testing.T) {
	c := newSchemaCluster(t)
	for _, prefix := range []string{"a", "b", "c"} {
		c.registerMany(prefix)
	}
	full := names(t, c.bucket, "/schemas/full/")
	require.Len(t, full, keptFullBackups)
	require.Len(t, names(t, c.bucket, "/schemas/changes/"), 1)
	c.corrupt(full[1])
	p := mustPlan(t, c.bucket)
	require.NoError(t, p.CheckComplete())
	require.Len(t, p.SchemaProblems, 1)
	require.Equal(t, 3*minChangesPerFullBackup, p.View.Schemas().NumSchemas())
}

func TestNewSchemaInvalidatesPlan(t *testing.T) {
	c := newSchemaCluster(t)
	p := mustPlan(t, c.bucket)
	c.registerAndSave("a")
	require.ErrorIs(t, p.CheckBucketUnchanged(t.Context(), c.bucket), ErrClusterRunning)
}

func TestSaverOutlastsOutageAndPurgesDeletedSchemas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSchemaCluster(t)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		wg.Go(func() { _ = c.saver.Run(ctx) })

		c.storeDown.Store(true)
		c.register("secret")
		c.register("kept")
		<-time.After(time.Minute)
		require.Equal(t, 2, c.View().Schemas().NumUnsaved())
		require.InDelta(t, 60, c.saver.pendingSeconds(), 2)
		c.storeDown.Store(false)
		<-time.After(2 * maxSchemaSaveBackoff)
		require.Zero(t, c.View().Schemas().NumUnsaved())
		require.Zero(t, c.saver.pendingSeconds())

		inBucket := func() (text string) {
			for _, name := range names(t, c.bucket, "/schemas/") {
				items, err := (&schemaReader{bucket: c.bucket}).readItems(t.Context(), name)
				require.NoError(t, err)
				text += fmt.Sprint(items)
			}
			return text
		}
		require.Contains(t, inBucket(), "secret")
		c.change("secret", &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Delete{Delete: &metav1.DeleteSchemaVersions{Versions: []int32{1}, Permanent: true}}})
		<-time.After(time.Hour)
		require.NotContains(t, inBucket(), "secret")
		require.Equal(t, keptFullBackups, strings.Count(strings.Join(names(t, c.bucket, "/schemas/"), " "), "/full/"))
		require.Equal(t, []string{"kept"}, subjectsOf(mustPlan(t, c.bucket).View))
	})
}
