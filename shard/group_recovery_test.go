package shard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Kafka offsets keep their leader epoch and expiry time across two consecutive recoveries, except that a clamped offset
// loses its leader epoch. A recovery also preserves whether a group had members, because the lag of such a group
// includes the partitions without a commit.
func TestRecoveryKeepsKafkaOffsets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, bucket := newMetadata(t, 2, 2), object.NewMemory()
		m.uploadUpTo(t, 50)
		n := newBackedUpNode(t, m, bucket)
		for name, offset := range map[string]int64{"members": 30, "ahead": 80} {
			offsets := []group.Offset{{PartitionID: remotePartition, Offset: offset, LeaderEpoch: 6, ExpiresMs: 1 << 50}}
			require.NoError(t, n.shard.groups.CommitKafka(t.Context(), name, classic.MemberRef{Generation: -1}, offsets))
		}
		n.run(heartbeat("members", "a", 0, 1))
		_, err := n.shard.backUpGroups(t.Context(), "")
		require.NoError(t, err)

		for range 2 {
			n.shutDown()
			m.recoverFromBucket(t, bucket)
			n = newBackedUpNode(t, m, bucket)
			require.True(t, n.shard.groups.HadMembers("members"))
			require.False(t, n.shard.groups.HadMembers("ahead"))
			for name, want := range map[string]group.Offset{
				"members": {PartitionID: remotePartition, Offset: 30, Kafka: true, LeaderEpoch: 6, ExpiresMs: 1 << 50},
				"ahead":   {PartitionID: remotePartition, Offset: 50, Kafka: true, LeaderEpoch: -1, ExpiresMs: 1 << 50},
			} {
				offsets, err := n.shard.groups.Offsets(t.Context(), name, nil)
				require.NoError(t, err)
				require.Equal(t, []group.Offset{want}, offsets)
			}
		}
	})
}

// An application commits its input after it has written the output, which may be in any shard. A shard
// that cannot upload delays the backup only for a while.
func TestOffsetBackupWaitsForTheRecordsOfAllShards(t *testing.T) {
	t.Parallel()
	for uploads, limit := range map[bool]time.Duration{true: 40 * time.Second, false: 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			backups := [2]*fakeGroupBackups{{}, {}}
			c := newTwoShards(t, func(cfg *Config) { cfg.Groups = backups[cfg.Shard] })
			c.storeDown.Store(true)
			owner, other := c.owner()
			owner.store(numbered(t, 0))
			name := "g"
			commit := func() error {
				return other.shard.groups.CommitOffsets(t.Context(), name, group.Committer{}, []group.Offset{{PartitionID: moving, Offset: 1}})
			}
			for i := 0; commit() != nil; i++ { // The shard coordinates only some of the names.
				require.Less(t, i, 100)
				name += "g"
			}
			saved := func() bool { return backups[other.shard.Number()].data.Load() != nil }
			require.Never(t, saved, 10*time.Second, 10*time.Millisecond)
			c.storeDown.Store(!uploads)
			require.Eventually(t, saved, limit, 10*time.Millisecond)
		})
	}
}
