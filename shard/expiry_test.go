package shard

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const secret = "secret value "

// retainFor returns a configuration with which only the given age makes records leave the log and the tail.
func retainFor(age time.Duration) func(*Config) {
	return func(c *Config) { c.LogRetainAge, c.Replica.RetainBytes, c.TailBytes = age, 64<<20, 1<<20 }
}

// filesWith returns the replica's files that contain text.
func (n *node) filesWith(text string) []string {
	var found []string
	err := filepath.WalkDir(n.dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) {
			found = append(found, path)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // the text may have moved to a file that the walk had not listed
		return n.filesWith(text)
	}
	require.NoError(n.t, err)
	return found
}

// waitErased waits until the secret, which is at offset 0 of partition 1, has left the replica's memory and files.
func (n *node) waitErased() {
	n.t.Helper()
	require.Eventually(n.t, func() bool {
		_, err := n.shard.Read(n.t.Context(), 1, 0, 1000)
		return errors.Is(err, ErrBelowLocalLogStart) && len(n.filesWith(secret)) == 0
	}, 30*time.Second, 200*time.Millisecond)
}

// snapshotNames returns the names of the replica's snapshots.
func (n *node) snapshotNames() []string {
	names, err := filepath.Glob(filepath.Join(n.dir, "snapshots", "*"))
	require.NoError(n.t, err)
	return names
}

// writeAged appends a record to partition 1 as if the leader had received it some time ago.
func (n *node) writeAged(value string, age time.Duration) {
	n.t.Helper()
	entry := encodeAppend(time.Now().Add(-age).UnixMilli(), AppendBatch{PartitionID: 1, Data: plainBatch(n.t, 1, value)})
	_, err := n.shard.propose(n.t.Context(), entry)
	require.NoError(n.t, err)
}

// The records of a quiet shard leave all replicas, and then nothing remains to be done.
func TestQuietShardExpiresRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newThreeNodes(t, retainFor(2*time.Second))
		leaderOf(nodes).write(1, 1, secret, false)
		for _, n := range nodes {
			n.waitErased()
			require.Eventually(t, func() bool {
				return n.shard.OldestRecordAge() == 0 && !n.shard.expiryNeedsCheckpoint()
			}, 20*time.Second, 10*time.Millisecond)
		}
	})
}

// A follower that misses a few entries after all earlier records have expired catches up from the log, even if the
// leader has taken another snapshot.
func TestExpiryKeepsFollowersLastEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newThreeNodes(t, retainFor(0)) // with this age, a call of expire removes all records
		leader := leaderOf(nodes)
		follower := nodes[(slices.Index(nodes, leader)+1)%len(nodes)]
		leader.write(1, 1, secret, true)
		require.NoError(t, follower.shard.waitUploaded(t.Context(), 1, 1))
		follower.shutDown()
		leader.checkpoint()
		require.NoError(t, leader.shard.expire(t.Context()))
		require.Empty(t, leader.filesWith(secret))

		leader.write(1, 1, "new", true)
		leader.checkpoint()
		follower.start()
		require.NoError(t, follower.shard.WaitBounds(t.Context(), 1, func(b Bounds) bool { return b.HighWatermark >= 2 }))
		follower.requireLog(1, 0, values{secret + "0", "new0"})
		require.Empty(t, follower.snapshotNames())
	})
}

// A replica that starts with expired records removes them, and keeps the newer records of the same WAL segment.
func TestRecordsExpireAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, retainFor(0))
		n.writeAged(secret, 2*time.Hour)
		n.write(1, 1, "recent", true)
		require.Equal(t, 2*time.Hour, n.shard.OldestRecordAge().Truncate(time.Hour))
		require.False(t, n.shard.expiryNeedsCheckpoint(), "records must not expire without a limit")

		n.configure = retainFor(time.Minute)
		n.restart()
		n.waitErased()
		require.Eventually(t, func() bool { return n.shard.OldestRecordAge() < time.Hour }, 20*time.Second, 10*time.Millisecond)
		require.NotEmpty(t, n.filesWith("recent"))
		n.restart()
		n.requireLog(1, 0, values{secret + "0", "recent0"})
	})
}

// While the object store is down, uploaded records still expire. The others move to the snapshot and count as overdue,
// and the snapshot is replaced once they are uploaded.
func TestExpiryKeepsPendingRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, retainFor(0))
		n.write(1, 1, secret, true)
		n.shutDown()
		var down atomic.Bool
		down.Store(true)
		n.bucket.Before = func(_ context.Context, op, _ string) error {
			if op == "PUT" && down.Load() {
				return errors.New("down")
			}
			return nil
		}
		n.restart()
		n.write(1, 1, "pending", false)
		n.configure = retainFor(time.Second)
		n.restart()
		n.waitErased()
		require.Eventually(t, func() bool { return n.shard.replica.OldestRecordAge() == 0 }, 20*time.Second, 10*time.Millisecond)
		require.Greater(t, n.shard.OldestRecordAge(), time.Second)
		n.restart()
		want := values{secret + "0", "pending0"}
		n.requireLog(1, 0, want)

		down.Store(false)
		require.Eventually(t, func() bool { return len(n.filesWith("pending0")) == 0 }, 30*time.Second, 200*time.Millisecond)
		require.Zero(t, n.shard.OldestRecordAge())
		n.requireLog(1, 0, want)
	})
}

// A long upload interval does not keep records on the node beyond their age limit.
func TestRetainAgeLimitsUploadInterval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) {
			uploadOnDemand(c)
			retainFor(time.Second)(c)
		})
		n.write(1, 1, secret, true) // completes the new leader's initial upload
		n.write(1, 1, secret, false)
		n.waitErased()
	})
}

// A replica whose records all arrive expired soon acts only once per step. One that catches up is hardly delayed.
func TestExpiryPacer(t *testing.T) {
	p := expiryPacer{step: maxExpiryStep}
	now, covered := time.Now(), uint64(0)
	rounds := func(d time.Duration, newEntries uint64) (n int) {
		for end := now.Add(d); now.Before(end); now = now.Add(checkpointTick) {
			if covered += newEntries; p.allows(now) {
				p.record(now, covered)
				n++
			}
		}
		return n
	}
	require.Equal(t, 60, rounds(time.Minute, 0), "rounds without a new snapshot do not count")
	require.Equal(t, 6, rounds(time.Minute, 1))
	rounds(2*p.step, 1)
	require.Equal(t, 10, rounds(10*p.step, 1))
	now = now.Add(2 * p.step)
	require.Equal(t, 6, rounds(time.Minute, 1), "a pause resets the interval")
}

// Expiry writes no snapshot while the disk is full, because a failed write would stop the node.
func TestExpiryWaitsForDiskSpace(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, retainFor(0))
		n.write(1, 1, secret, true)
		n.configure = func(c *Config) {
			retainFor(time.Second)(c)
			c.Budget = NewBudget(t.TempDir(), 1<<40, 1<<60)
		}
		n.restart()
		require.Never(t, func() bool { return len(n.snapshotNames()) > 0 }, 3*checkpointTick, 100*time.Millisecond)
		require.True(t, n.shard.expiryNeedsCheckpoint())

		n.configure = retainFor(time.Second)
		n.restart()
		n.waitErased()
	})
}
