package aging

import (
	"io/fs"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
)

var (
	liveHeap      = Resource{"live heap (KiB)", 1024}
	goroutines    = Resource{"goroutines", 20}
	descriptors   = Resource{"descriptors", 20}
	series        = Resource{"metric series", 10}
	files         = Resource{"files", 10}
	snapshotBytes = Resource{"shard snapshots (bytes)", 1024}
	metadataBytes = Resource{"metadata backup (bytes)", 512}
	objects       = Resource{"objects", 10}
	pages         = Resource{"pages", 5} // A run that seals nothing fails, because its samples are 0.
	objectBytes   = Resource{"objects (KiB)", 32}
	restartTime   = Resource{"restart time (ms)", 2000}
	// restartWork stands in for the CPU time of a restart, which the virtual clock does not count.
	restartWork = Resource{"allocated by a restart (KiB)", 32 << 10}
)

// keptForHours is what each round adds in a run that is shorter than a day. Shards keep transaction fences for an hour and
// the ids of deleted partitions for a day, and the metadata keeps the placements of deleted topics for six hours.
// TestSimulatedWeeks checks that they expire. The heap also holds events and other histories of a limited length.
var keptForHours = map[Resource]float64{snapshotBytes: 400, metadataBytes: 30, objectBytes: 0.15, liveHeap: 24}

// chartsMetric is the memory of the console's charts. They keep deleted topics and groups for an hour, which is longer than
// the warm-up of most runs, so liveHeap excludes them.
const chartsMetric = "streamhouse_chart_samples_bytes"

// addBucket samples a bucket, given the sizes of its objects by name.
func (s Samples) addBucket(sizes map[string]int64) {
	var total, numPages int64
	var newestBackup string
	for name, size := range sizes {
		total += size
		if strings.Contains(name, "/metadata/") {
			newestBackup = max(newestBackup, name)
		}
		if fsm.IsPage(name) {
			numPages++
		}
	}
	s.Add(objects, float64(len(sizes)))
	s.Add(pages, float64(numPages))
	s.Add(objectBytes, float64(total)/1024)
	s.Add(metadataBytes, float64(sizes[newestBackup]))
}

// addDataDir samples the data directory of a running node.
func (s Samples) addDataDir(dir string) {
	var count, total int64
	largestByShard := make(map[string]int64)
	// The node deletes files during the walk, so errors are expected. Check notices if the walk finds nothing.
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		count++
		shard, _, isSnapshot := strings.Cut(name, "/snapshots/")
		if info, err := os.Stat(path.Join(dir, name)); err == nil && isSnapshot && strings.HasPrefix(shard, "shards/") && info.Name() == "state.bin" {
			largestByShard[shard] = max(largestByShard[shard], info.Size())
		}
		return nil
	})
	for _, size := range largestByShard {
		total += size
	}
	s.Add(files, float64(count))
	s.Add(snapshotBytes, float64(total))
}

func requireNoGrowth(t *testing.T, s Samples, expected map[Resource]float64) {
	t.Helper()
	t.Logf("medians of the four quarters of %d rounds:%s", len(s[objects]), s)
	require.NoError(t, s.Check(expected))
}
