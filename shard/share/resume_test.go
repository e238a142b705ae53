package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAcquisitionResumesOnlyWhileItsLockIsValid(t *testing.T) {
	for name, invalidate := range map[string]func(*fixture){
		"expiry":          func(f *fixture) { f.pass(time.Minute) },
		"reset":           func(f *fixture) { f.reset(0) },
		"deleted records": func(f *fixture) { f.trim(1) },
		"new leader":      (*fixture).elect,
		"lost lease":      func(f *fixture) { f.set(func() { f.leaseErr = errDeposed }) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFixture(t)
				f.produce(plain(3)...)
				a, err := f.leader.BeginAcquire(t.Context(), f.request("a", 3))
				require.NoError(t, err)
				f.leader.Flush()
				synctest.Wait()
				require.True(t, a.Resume())
				invalidate(f)
				require.False(t, a.Resume())
			})
		})
	}
}
