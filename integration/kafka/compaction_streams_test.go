//go:build nightly

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// compactionTimeout limits the waits for a Java application and for the compaction of its topics.
const compactionTimeout = 5 * time.Minute

// startCompactingCluster starts a cluster that uploads records and deletes replaced objects within seconds.
func startCompactingCluster(t *testing.T) *cluster {
	t.Helper()
	return startClusterWith(t, map[string]string{"upload-interval": "1s", "object-grace": "2s"})
}

// A Kafka Streams application restores a store of 1,000 keys after a million updates by reading at most 2% of them. The
// changelog has the configs that Streams gives it. Each node is killed once during the updates, and the leader of a
// changelog partition is killed when the restoration has started.
func TestStreamsRestoresFromCompactedChangelog(t *testing.T) {
	const (
		keys        = 1000
		updates     = 1_000_000
		maxRestored = updates / 50
		changelog   = "latest-values-changelog"
	)
	c := startCompactingCluster(t)
	c.CreateTopic("updates", 3, nil)
	writer, proceed := startLatest(t, c)
	proceed()
	waitOutput(t, writer, `restored 0 records`)

	producer := c.kgo(t, kgo.DefaultProduceTopic("updates"))
	want := make(map[string]string)
	const perKill = updates/3 + 1
	for i := range updates {
		key, value := fmt.Sprint("key-", i%keys), strconv.Itoa(i)
		want[key] = value
		producer.Produce(t.Context(), kgo.KeyStringRecord(key, value), func(_ *kgo.Record, err error) {
			if err != nil && t.Context().Err() == nil {
				t.Errorf("update %d: %v", i, err)
			}
		})
		if i%perKill == perKill-1 || i == updates-1 { // The application is still working on the updates so far.
			n := c.Nodes[i/perKill]
			n.Kill()
			n.Start()
			c.WaitInSync(syncTimeout)
		}
	}
	require.NoError(t, producer.Flush(t.Context()))
	admin := client.NewAdmin(c.Client(client.Config{}))
	harness.Eventually(t, compactionTimeout, "the application has committed every update", func(ctx context.Context) error {
		g, err := admin.DescribeGroup(ctx, "latest")
		if err == nil && (len(g.Partitions) != 3 || g.Lag() > 0) {
			err = fmt.Errorf("the lag is %d in %d partitions", g.Lag(), len(g.Partitions))
		}
		return err
	})
	writer.Kill()

	c.WaitUploaded(changelog, syncTimeout)
	var written int64
	for _, p := range c.Topic(changelog).GetPartitions() {
		written += p.GetUploadedEndOffset()
	}
	require.GreaterOrEqual(t, written, int64(updates), "every update must reach the changelog")
	harness.Eventually(t, compactionTimeout, "the changelog is compacted", func(ctx context.Context) error {
		stored := 0
		return c.readAll(ctx, changelog, func(*streamhousev1.ConsumedRecord) error {
			if stored++; stored > maxRestored {
				return fmt.Errorf("it has more than %d records", maxRestored)
			}
			return nil
		})
	})

	reader, proceed := startLatest(t, c)
	partition, err := strconv.Atoi(waitOutput(t, reader, `restoring `+changelog+`-(\d+)\n`)[1])
	require.NoError(t, err)
	c.Node(c.Topic(changelog).GetPartitions()[partition].GetLeader()).Kill()
	proceed()
	restored, err := strconv.Atoi(waitOutput(t, reader, `restored (\d+) records`)[1])
	require.NoError(t, err)
	got := make(map[string]string)
	for _, m := range regexp.MustCompile(`(?m)^value (\S+) (\S+)$`).FindAllStringSubmatch(reader.Log(), -1) {
		got[m[1]] = m[2]
	}
	require.Equal(t, want, got)
	require.GreaterOrEqual(t, restored, keys)
	require.LessOrEqual(t, restored, maxRestored)
	t.Logf("restored %d keys from %d of the changelog's %d records", len(got), restored, written)
}

// startLatest starts Latest.java with an empty state directory. A restoration waits until proceed is called.
func startLatest(t *testing.T, c *cluster) (p *harness.Process, proceed func()) {
	t.Helper()
	dir := t.TempDir()
	signal := filepath.Join(dir, "proceed")
	p = harness.Start(t, harness.Command{
		Name: "streams", Path: "../harness/kafka/kafka.sh", LogPath: filepath.Join(dir, "streams.log"),
		Args: []string{"tool", "clients/Latest.java", strings.Join(c.addrs, ","), filepath.Join(dir, "state"), signal},
	})
	return p, func() { require.NoError(t, os.WriteFile(signal, nil, 0o600)) }
}

// waitOutput waits until the output of a process matches a regular expression, and returns the submatches.
func waitOutput(t *testing.T, p *harness.Process, pattern string) (match []string) {
	t.Helper()
	re := regexp.MustCompile(pattern)
	harness.Eventually(t, compactionTimeout, "the output matches "+pattern, func(context.Context) error {
		require.True(t, p.Running(), "the process has exited")
		if match = re.FindStringSubmatch(p.Log()); match == nil {
			return errors.New("no match")
		}
		return nil
	})
	return match
}
