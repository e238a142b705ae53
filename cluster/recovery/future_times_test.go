package recovery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

func TestBackupFromTheFutureIsDeletedWithALaterOne(t *testing.T) {
	now := time.Now()
	all := make([]backup, 4+minBackups)
	for i, age := range []time.Duration{-720 * time.Hour, 2 * time.Hour, -720 * time.Hour, time.Minute} {
		all[i].ModTime = now.Add(-age)
	}
	require.Equal(t, all[:2], oldBackups(all, time.Hour, now))
	require.Empty(t, oldBackups(all, 3*time.Hour, now))

	all[3].ModTime = all[2].ModTime
	require.Equal(t, all[:4], oldBackups(all, time.Hour, now), "only the backups that are kept anyway have correct times")
}

func TestSchemaDeletedInTheFutureIsPurged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newSchemaCluster(t)
		c.register("secret")
		c.change("secret", &metav1.ChangeSchemas{
			Change: &metav1.ChangeSchemas_Delete{Delete: &metav1.DeleteSchemaVersions{Versions: []int32{1}, Permanent: true}},
		})
		require.Zero(t, fullBackupsDue(c.View().Schemas(), time.Now()))
		require.Equal(t, keptFullBackups, fullBackupsDue(c.View().Schemas(), time.Now().Add(-720*time.Hour)))
	})
}

// The correction belongs to the process, so this test must not run in parallel with others.
func TestBackupIsDatedLikeAnUpload(t *testing.T) {
	const behind = 48 * time.Hour
	clustertime.Set(clustertime.Correction{Steps: clustertime.Steps(time.Now()), Known: true, Offset: behind})
	defer clustertime.Set(clustertime.Correction{})
	require.WithinDuration(t, time.Now().Add(behind), timeOf(newPosition("", 1).id), time.Hour)
}
