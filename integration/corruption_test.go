package integration_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// isSnapshot reports whether path is the state file of a complete snapshot. A snapshot that was interrupted by a kill
// does not count, because the node removes it at startup.
func isSnapshot(path string) bool {
	return filepath.Base(path) == "state.bin" && filepath.Ext(filepath.Dir(path)) != ".tmp"
}

// isNewestSnapshot reports whether path is the state file that the next start would restore. Older snapshots are only
// fallbacks.
func isNewestSnapshot(path string) bool {
	if !isSnapshot(path) {
		return false
	}
	siblings, _ := filepath.Glob(filepath.Join(filepath.Dir(filepath.Dir(path)), "*", "state.bin"))
	for _, other := range siblings {
		// Directories are named <term>-<index>-<time>. The timestamps have equal length, so they compare as strings.
		if isSnapshot(other) && snapshotTime(other) > snapshotTime(path) {
			return false
		}
	}
	return true
}

// snapshotTime returns the timestamp in the name of a snapshot's directory.
func snapshotTime(statePath string) string {
	dir := filepath.Base(filepath.Dir(statePath))
	return dir[strings.LastIndex(dir, "-")+1:]
}

func isLog(path string) bool {
	return !strings.Contains(path, "snapshots") && (strings.HasSuffix(path, ".wal") || strings.HasSuffix(path, ".db"))
}

func isWAL(path string) bool { return strings.HasSuffix(path, ".wal") }

// largestFile returns the largest file under dir for which accept returns true.
func largestFile(t *testing.T, dir string, accept func(string) bool) string {
	t.Helper()
	files := harness.Files(t, dir, accept)
	require.NotEmptyf(t, files, "no matching file in %s", dir)
	return files[len(files)-1]
}

// A replica with corrupt files is discarded and rebuilt from the other replicas under a new id.
func TestCorruptShardReplicaIsRebuilt(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{
		"shards": "1", "checkpoint-bytes": "64KiB", "log-retain-bytes": "64MiB",
	})})
	c.CreateTopic("orders", 2, nil)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 2, RecordBytes: 1 << 10, Interval: 20 * time.Millisecond})
	ledger.WaitAcked(t, 1000, syncTimeout)
	awaitSnapshot := func(n *harness.Node) {
		harness.Eventually(t, syncTimeout, "the replica has a snapshot", func(context.Context) error {
			if len(harness.Files(t, filepath.Join(n.Dir, "shards"), isSnapshot)) == 0 {
				return fmt.Errorf("%s has no snapshot", n.ID)
			}
			return nil
		})
	}

	round := 0
	for _, target := range []struct {
		name string
		file func(string) bool
	}{{"log", isWAL}, {"snapshot", isNewestSnapshot}} {
		for _, corruption := range harness.Corruptions {
			n := c.Nodes[round%3]
			round++
			t.Logf("%s in the %s of a shard on %s", corruption.Name, target.name, n.ID)
			before := replicasOf(c, n)
			require.Len(t, before, 1)
			awaitSnapshot(n) // A replica that an earlier round has rebuilt from the log has none until its first checkpoint.
			n.Kill()
			require.NoError(t, corruption.Do(largestFile(t, filepath.Join(n.Dir, "shards"), target.file)))
			n.Start()
			t.Logf("recovered in %v", c.WaitInSync(syncTimeout))
			require.NotEqual(t, before, replicasOf(c, n), "the corrupt replica must be replaced")
			ledger.WaitAcked(t, 200, syncTimeout)
		}
	}
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}

// A metadata replica with a corrupt log is discarded and rebuilt from the other replicas.
func TestCorruptMetadataReplicaIsRebuilt(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	c.CreateTopic("orders-of-the-day", 2, nil)
	ledger := harness.NewLedger("orders-of-the-day")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 2})
	ledger.WaitAcked(t, 100, syncTimeout)
	flipTopic := harness.Corruption{Name: "flipped bit", Do: func(path string) error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if !bytes.Contains(b, []byte("orders-of-the-day")) {
			return errors.New("the log does not contain the topic name")
		}
		// The database keeps stale copies of its pages. Corrupt every occurrence of the name to be sure of hitting the
		// live page.
		for offset := 0; ; {
			i := bytes.Index(b[offset:], []byte("orders-of-the-day"))
			if i < 0 {
				return nil
			}
			if err := harness.FlipBitAt(path, int64(offset+i)+3); err != nil {
				return err
			}
			offset += i + 1
		}
	}}
	for i, corruption := range []harness.Corruption{flipTopic, harness.Corruptions[1], harness.Corruptions[2]} {
		n := c.Nodes[i]
		before := metadataReplicas(t, n)
		t.Logf("%s in the metadata log of %s", corruption.Name, n.ID)
		n.Kill()
		require.NoError(t, corruption.Do(largestFile(t, filepath.Join(n.Dir, "meta"), isLog)))
		n.Start()
		t.Logf("recovered in %v", c.WaitInSync(syncTimeout))
		require.NotEqual(t, before, metadataReplicas(t, n), "the corrupt replica must be replaced")
		ledger.WaitAcked(t, 100, syncTimeout)
	}
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}

// metadataReplicas returns the directory names of the node's metadata replicas.
func metadataReplicas(t *testing.T, n *harness.Node) []string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Join(n.Dir, "meta"))
	require.NoError(t, err)
	var names []string
	for _, e := range entries {
		if e.IsDir() && !strings.HasPrefix(e.Name(), ".") {
			names = append(names, e.Name())
		}
	}
	return names
}

// When only a corrupt replica and a stale replica are running, they must not elect a leader, because that leader would
// be missing acknowledged records. Once the third replica returns, all records are readable.
func TestCorruptReplicaNeverVotes(t *testing.T) {
	t.Parallel()
	lostDisk := harness.Corruption{Name: "missing disk", Do: os.RemoveAll}
	for _, corruption := range append([]harness.Corruption{lostDisk}, harness.Corruptions...) {
		t.Run(corruption.Name, func(t *testing.T) {
			c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1"})})
			intact, corrupt, stale := c.Nodes[0], c.Nodes[1], c.Nodes[2]
			c.CreateTopic("orders", 2, nil)
			ledger := harness.NewLedger("orders")
			c.ProduceN(ledger, harness.ProducerConfig{Name: "early", Partitions: 2}, 20)
			c.WaitInSync(syncTimeout)
			stale.Kill()
			c.ProduceN(ledger, harness.ProducerConfig{Name: "late", Partitions: 2}, 200)
			c.KillAll()

			path := corrupt.Dir
			if corruption.Name != lostDisk.Name {
				path = largestFile(t, filepath.Join(corrupt.Dir, "shards"), isWAL)
			}
			require.NoError(t, corruption.Do(path))
			corrupt.Start()
			stale.Start()
			harness.Always(t, 10*time.Second, "no write succeeds while acknowledged records are missing", func(ctx context.Context) error {
				for _, n := range []*harness.Node{corrupt, stale} {
					ctx, cancel := context.WithTimeout(ctx, time.Second)
					_, err := produce(ctx, n, "orders", 0, "forbidden", 0)
					cancel()
					if err == nil {
						return fmt.Errorf("node %s accepted a record", n.ID)
					}
				}
				return nil
			})
			intact.Start()
			c.WaitInSync(syncTimeout)
			c.ProduceN(ledger, harness.ProducerConfig{Name: "after", Partitions: 2}, 10)
			ledger.IgnoreValue("forbidden")
			ledger.Verify(t, c.Nodes...)
		})
	}
}

// When a majority of the replicas are corrupt, none of them deletes its files. Restoring the files of one replica from
// a backup then recovers all data.
func TestCorruptMajorityKeepsItsFiles(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	c.CreateTopic("orders", 2, nil)
	ledger := harness.NewLedger("orders")
	for _, part := range []struct {
		dir  string
		file func(string) bool
	}{{"shards", isWAL}, {"meta", isLog}} {
		c.ProduceN(ledger, harness.ProducerConfig{Name: "before " + part.dir, Partitions: 2}, 100)
		c.KillAll()
		type backup struct {
			path   string
			intact []byte
		}
		var backups []backup
		for _, n := range c.Nodes[:2] {
			path := largestFile(t, filepath.Join(n.Dir, part.dir), part.file)
			intact, err := os.ReadFile(path)
			require.NoError(t, err)
			backups = append(backups, backup{path, intact})
			require.NoError(t, harness.TruncateHalf(path))
		}
		c.Start()
		for i, n := range c.Nodes[:2] {
			harness.Eventually(t, syncTimeout, n.ID+" logs that it keeps its files", func(context.Context) error {
				if !strings.Contains(n.Process().Log(), "keeping its files until") {
					return errors.New("not logged yet")
				}
				return nil
			})
			require.FileExists(t, backups[i].path)
		}
		n := c.Nodes[0]
		n.Kill()
		require.NoError(t, os.WriteFile(backups[0].path, backups[0].intact, 0o600))
		n.Start()
		t.Logf("%s: in sync after %v", part.dir, c.WaitInSync(syncTimeout))
	}
	ledger.Verify(t, c.Nodes...)
}
