package benchmarks

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// benchProduce writes as many records as a dataset has with "streamhouse bench produce". The rate is the one that the
// command reports, which excludes its start and the remaining uploads. The costs include those uploads.
func (m *migration) benchProduce(b *testing.B, d dataset) sample {
	b.Helper()
	quiesce(b, m.cluster)
	cmd := exec.CommandContext(b.Context(), harness.Binary(b), "bench", "produce", topicName, "--addr", m.cluster.Nodes[0].GRPCAddr,
		"--partitions", fmt.Sprint(d.partitions), "--records", fmt.Sprint(d.records), "-o", "json")
	var stdout, stderr strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = harness.ChildEnv(), &stdout, &stderr
	s := m.measure(b, d.bytes(), func() {
		require.NoError(b, cmd.Run(), "%s", &stderr)
		awaitMetric(b, m.cluster, "streamhouse_shard_upload_backlog_bytes", uploadBytes)
	})
	var out struct {
		Tests []struct{ Bytes, Seconds float64 }
	}
	require.NoError(b, json.Unmarshal([]byte(stdout.String()), &out))
	s[mbPerSecond] = out.Tests[0].Bytes / out.Tests[0].Seconds / 1e6
	_, err := m.target.DeleteTopic(b.Context(), topicName) // Its merges would slow the next measurement down.
	require.NoError(b, err)
	return s
}

// mirrorMakerProperties tunes MirrorMaker for throughput, and disables all that it does besides copying records. It opens no
// port unless dedicated.mode.enable.internal.rest is set.
const mirrorMakerProperties = `clusters=kafka, house
kafka.bootstrap.servers=%s
house.bootstrap.servers=%s
house.plugin.discovery=service_load
kafka->house.enabled=true
kafka->house.topics=%s
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max=3
house.producer.batch.size=524288
house.producer.linger.ms=20
house.producer.max.request.size=8388608
house.producer.send.buffer.bytes=-1
kafka.consumer.max.poll.records=5000
kafka.consumer.receive.buffer.bytes=-1
emit.heartbeats.enabled=false
emit.checkpoints.enabled=false
emit.offset-syncs.enabled=false
sync.topic.acls.enabled=false
`

// runMirrorMaker returns the rate of MirrorMaker 2 in MB/s, and its version. It extends a loaded dataset to four times its
// size, and returns the best of four windows, so that neither the JVM's start nor its warm-up counts.
func (m *migration) runMirrorMaker(b *testing.B, d dataset) (best float64, version string) {
	b.Helper()
	const windows, windowLimit = 4, 15 * time.Second
	classPath, dir := kafka.ApplicationClassPath(b, "mirrormaker"), b.TempDir()
	jars, err := filepath.Glob(filepath.Join(filepath.Dir(classPath), "connect-mirror-[0-9]*.jar"))
	require.NoError(b, err)
	require.Len(b, jars, 1)
	d.write(b, d.producer(b, m.sourceAddrs), d.records, windows*d.records)
	quiesce(b, m.cluster)
	properties := filepath.Join(dir, "mirrormaker.properties")
	text := fmt.Appendf(nil, mirrorMakerProperties, strings.Join(m.sourceAddrs, ","), strings.Join(m.addrs, ","), d.topic)
	require.NoError(b, os.WriteFile(properties, text, 0o600))
	process := harness.Start(b, harness.Command{
		Name: "mirrormaker", Path: "java", Dir: dir, LogPath: filepath.Join(b.ArtifactDir(), "mirrormaker.log"),
		Args: []string{
			"-Xms2g", "-Xmx2g", "-XX:+UseParallelGC", "-Djava.io.tmpdir=" + dir, "-cp", classPath,
			"org.apache.kafka.connect.mirror.MirrorMaker", properties, "--clusters", "house",
		},
	})
	defer process.Kill()
	copied := m.awaitRecords(b, d, 1, copyTimeout)
	require.Positive(b, copied, process.LogTail())
	for window := range windows {
		// The windows end before the backlog does, because some tasks finish earlier than others.
		start, before := time.Now(), copied
		copied = m.awaitRecords(b, d, min(before+d.records*9/10, windows*d.records), windowLimit)
		rate := float64((copied-before)<<10) / time.Since(start).Seconds() / 1e6
		b.Logf("MirrorMaker 2, window %d: %.0f MB/s", window+1, rate)
		best = max(best, rate)
	}
	return best, "MirrorMaker 2 of Apache Kafka " + strings.TrimSuffix(strings.TrimPrefix(filepath.Base(jars[0]), "connect-mirror-"), ".jar")
}
