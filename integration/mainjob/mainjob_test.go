// Package mainjob_test tests the core use case end to end, with real processes and a real S3 server. It is the only
// integration test in `make test`. The others run in `make test-long`.
package mainjob_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials/insecure"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/samplelogs"
)

func TestMain(m *testing.M) { harness.Main(m) }

// hangTimeout only detects a step that hangs. The test makes no assertions about speed.
const hangTimeout = 5 * time.Minute

// Log files are produced and then read back byte for byte, through every node and through a consumer group. The records
// must also survive the loss of a leader during a write, and a recovery from the object store after all disks are lost.
// By then, the oldest records of one topic are in sealed history.
func TestLogsSurviveFailoverAndRecovery(t *testing.T) {
	t.Parallel()
	runMainJob(t, harness.StartS3(t))
}

func runMainJob(t *testing.T, store harness.Store) {
	t.Helper()
	d := newDevCluster(t, store)
	d.start()

	logs := map[string][]byte{"archive": d.produceSegments("archive")}
	for _, path := range samplelogs.Write(t) {
		topic := strings.TrimSuffix(filepath.Base(path), ".log")
		content, err := os.ReadFile(path)
		require.NoError(t, err)
		d.run("produce", topic, "--create", "1", "--file", path)
		for _, addr := range d.addrs {
			d.requireContent(topic, content, addr)
		}
		logs[topic] = content
	}
	d.readByGroup("web", logs["web"])
	logs["failover"] = bytes.Repeat(logs["service"], 5)
	d.killLeaderDuringProduce("failover", logs["failover"])
	d.requireContent("failover", logs["failover"], d.allAddrs())

	for topic := range logs {
		d.waitUploaded(topic)
	}
	d.waitSealed()
	d.stop()
	require.NoError(t, os.RemoveAll(d.dir))
	d.run("cluster", "recover", "--object-store", d.store, "--settle", "1s", "--execute")
	d.start()
	for topic, content := range logs {
		d.requireContent(topic, content, d.allAddrs())
	}
	d.stop()
}

// devCluster is a cluster that `streamhouse dev` runs.
type devCluster struct {
	t          *testing.T
	dir, store string
	env        []string
	portFlags  []string
	addrs      []string
	clients    []*harness.Client
	process    *harness.Process
	starts     int
}

func newDevCluster(t *testing.T, store harness.Store) *devCluster {
	t.Helper()
	d := &devCluster{t: t, store: store.URL(harness.Bucket, "dev"), env: store.Env, dir: filepath.Join(t.TempDir(), "dev"), portFlags: []string{"--kafka-port=0"}}
	const nodes = 3
	for _, kind := range []string{"http", "raft", "gossip", "grpc"} {
		first := harness.FreePorts(t, nodes)
		d.portFlags = append(d.portFlags, fmt.Sprintf("--%s-port=%d", kind, first))
		if kind != "grpc" {
			continue
		}
		for i := range nodes {
			addr := "127.0.0.1:" + strconv.Itoa(first+i)
			d.addrs, d.clients = append(d.addrs, addr), append(d.clients, harness.Dial(t, addr, insecure.NewCredentials()))
		}
	}
	return d
}

// allAddrs returns the comma-separated addresses of all nodes.
func (d *devCluster) allAddrs() string { return strings.Join(d.addrs, ",") }

func (d *devCluster) start() {
	d.t.Helper()
	d.starts++
	args := append([]string{"dev", "--data-dir", d.dir, "--object-store", d.store}, d.portFlags...)
	d.process = harness.Start(d.t, harness.Command{
		Name: "streamhouse dev", Path: harness.Binary(d.t), Env: d.env,
		Args:    append(args, "--", "--upload-interval", "1s", "--disk-min-free", "0", "--generation-interval", "1s", "--page-entries", "4", "--object-grace", "4s"),
		LogPath: filepath.Join(d.t.ArtifactDir(), fmt.Sprintf("dev-%d.log", d.starts)),
	})
	harness.Eventually(d.t, hangTimeout, "the cluster is ready", func(context.Context) error {
		if !d.process.Running() {
			d.t.Fatalf("streamhouse dev exited:\n%s", d.process.LogTail())
		}
		if !strings.Contains(d.process.Log(), "cluster ready") {
			return fmt.Errorf("output so far:\n%s", d.process.LogTail())
		}
		return nil
	})
}

// stop sends SIGINT, as Ctrl-C does, and waits for the process to exit.
func (d *devCluster) stop() {
	d.t.Helper()
	require.NoError(d.t, d.process.Signal(syscall.SIGINT))
	require.NoError(d.t, d.process.Wait(hangTimeout))
}

// command returns a CLI command that connects to all nodes. The caller must start it.
func (d *devCluster) command(args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(d.t.Context(), hangTimeout)
	d.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, harness.Binary(d.t), args...)
	cmd.Env = append(append(harness.ChildEnv(), d.env...), "STREAMHOUSE_ADDR="+d.allAddrs())
	cmd.Stderr = new(bytes.Buffer)
	return cmd
}

// run runs a client command that must succeed, and returns its output.
func (d *devCluster) run(args ...string) []byte {
	d.t.Helper()
	cmd := d.command(args...)
	out, err := cmd.Output()
	require.NoErrorf(d.t, err, "streamhouse %s: %s", strings.Join(args, " "), cmd.Stderr)
	return out
}

// requireContent reads a topic from the beginning and compares it with want.
func (d *devCluster) requireContent(topic string, want []byte, addr string) {
	d.t.Helper()
	got := d.run("consume", topic, "--from", "beginning", "-o", "value", "--addr", addr)
	require.Truef(d.t, bytes.Equal(want, got), "%s read through %s differs: got %d bytes, want %d", topic, addr, len(got), len(want))
}

// readByGroup reads a topic with two members of a consumer group, one after the other.
func (d *devCluster) readByGroup(topic string, want []byte) {
	d.t.Helper()
	first := d.run("consume", topic, "--group", "billing", "--max", "400", "-o", "value")
	require.Equal(d.t, 400, bytes.Count(first, []byte("\n")))
	rest := d.run("consume", topic, "--group", "billing", "-o", "value")
	require.Equal(d.t, string(want[len(first):]), string(rest), "the second member must resume where the first one stopped")
}

// killLeaderDuringProduce produces content to a new topic, and kills the leader once the first records are acknowledged.
func (d *devCluster) killLeaderDuringProduce(topic string, content []byte) {
	d.t.Helper()
	d.run("topic", "create", topic, "--partitions", "1")
	cmd := d.command("produce", topic, "--timeout", hangTimeout.String())
	in, err := cmd.StdinPipe()
	require.NoError(d.t, err)
	require.NoError(d.t, cmd.Start())
	half := bytes.LastIndexByte(content[:len(content)/2], '\n') + 1
	_, err = in.Write(content[:half])
	require.NoError(d.t, err)
	leader := ""
	harness.Eventually(d.t, hangTimeout, "the first records are stored", func(ctx context.Context) error {
		p, end, err := d.partition(ctx, topic)
		if err == nil && (p.GetLeader() == "" || end == 0) {
			err = fmt.Errorf("the leader is %q and the end offset is %d", p.GetLeader(), end)
		}
		leader = p.GetLeader()
		return err
	})
	pid := regexp.MustCompile(`(?m)^` + leader + ` +(\d+) `).FindStringSubmatch(d.process.Log())
	require.Len(d.t, pid, 2, "streamhouse dev must print the process id of %s", leader)
	number, err := strconv.Atoi(pid[1])
	require.NoError(d.t, err)
	require.NoError(d.t, syscall.Kill(number, syscall.SIGKILL))
	_, err = in.Write(content[half:])
	require.NoError(d.t, err)
	require.NoError(d.t, in.Close())
	require.NoErrorf(d.t, cmd.Wait(), "produce: %s", cmd.Stderr)
}

// partition returns a topic's only partition and its end offset.
func (d *devCluster) partition(ctx context.Context, topic string) (p *streamhousev1.Partition, end int64, err error) {
	err = harness.Retry(ctx, d.clients, func(ctx context.Context, c *harness.Client) error {
		found, err := c.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: topic})
		if err != nil {
			return err
		}
		offsets, err := c.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
			Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
		})
		if err != nil {
			return err
		}
		p, end = found.GetTopic().GetPartitions()[0], offsets.GetOffsets()[0].GetOffset()
		return nil
	})
	return p, end, err
}

func (d *devCluster) waitUploaded(topic string) {
	d.t.Helper()
	harness.Eventually(d.t, hangTimeout, topic+" is in the object store", func(ctx context.Context) error {
		p, end, err := d.partition(ctx, topic)
		if err == nil && p.GetUploadedEndOffset() < end {
			err = fmt.Errorf("uploaded up to offset %d of %d", p.GetUploadedEndOffset(), end)
		}
		return err
	})
}

// produceSegments writes enough segments to a new topic for some to be sealed, but too few for a merge.
func (d *devCluster) produceSegments(topic string) (content []byte) {
	d.t.Helper()
	d.run("topic", "create", topic, "--partitions", "1")
	for i := range 8 {
		line := fmt.Appendf(nil, "line %d\n", i)
		cmd := d.command("produce", topic, "--acks", "durable")
		cmd.Stdin = bytes.NewReader(line)
		require.NoErrorf(d.t, cmd.Run(), "produce: %s", cmd.Stderr)
		content = append(content, line...)
	}
	return content
}

// waitSealed waits until the manifest refers to a page.
func (d *devCluster) waitSealed() {
	d.t.Helper()
	harness.Eventually(d.t, hangTimeout, "some segments are sealed", func(ctx context.Context) error {
		return harness.Retry(ctx, d.clients, func(ctx context.Context, c *harness.Client) error {
			storage, err := c.GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
			if err == nil && storage.GetHistory().GetSealedSegments() == 0 {
				err = fmt.Errorf("nothing is sealed: %v", storage.GetHistory())
			}
			return err
		})
	})
}
