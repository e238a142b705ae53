package merge

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// forget marks an object for deletion, and removes the marker after the shortest grace period.
func (f *fixture) forget(name string) {
	f.propose(fsm.NewCommand(&metav1.DropObjects{Objects: []string{name}}))
	<-time.After(time.Second)
	f.propose(fsm.NewCommand(&metav1.ForgetObjects{Objects: []string{name}}))
}

func TestSlowMergeStaysAboveTheCommitFloor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelFloors)
		id := f.createCompacted("t", 1)[0]
		f.upload(batches{id: keyed("a=1", "a=2")})
		f.bucket.afterPut = func() error {
			for i := range 10 {
				f.forget(fmt.Sprint("other-", i))
			}
			return nil
		}
		f.compact()
		require.Len(t, f.stored(id), 1)
	})
}

func TestMergeThatWasDeletedAsAnOrphanIsNotCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelFloors)
		id := f.createCompacted("t", 1)[0]
		source := f.upload(batches{id: keyed("a=1", "a=2")})
		f.bucket.afterPut = func() error {
			return object.Walk(t.Context(), f.store, "", func(a object.Attributes) error {
				if a.Name != source {
					f.forget(a.Name)
					<-time.After(time.Second)
				}
				return nil
			})
		}
		f.compact()
		require.EqualValues(t, 1, f.bucket.puts)
		require.Equal(t, source, f.partition(id).Segments[0].Object)
		f.bucket.afterPut = nil
		f.compact()
		require.Len(t, f.stored(id), 1)
	})
}
