package combined_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// timeout limits each wait. It exceeds the clients' session and transaction timeouts, but not the five minutes after
	// which a periodic metadata refresh would hide a stall.
	timeout = 3 * time.Minute

	initialShards = 3

	archiveTopic, archiveSegments = "archive", 10
)

var zones = []string{"a", "b", "c"}

// cluster has a node in each zone. It uploads, truncates, merges and deletes within seconds, so that even a short run
// depends on the bucket.
type cluster struct {
	*harness.Cluster
	t     *testing.T
	admin *client.Admin
	// dir is the directory that the test shares with the drivers.
	dir        string
	zoneOf     map[*harness.Node]string
	kafkaAddrs map[*harness.Node]string
	// leaving is the node that is being decommissioned, if any.
	leaving *harness.Node
	// conns has a connection to each node that publishServers has last seen.
	conns atomic.Pointer[[]*grpc.ClientConn]
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: t.ArtifactDir(), zoneOf: make(map[*harness.Node]string), kafkaAddrs: make(map[*harness.Node]string)}
	c.Cluster = harness.NewCluster(t, harness.Options{Plaintext: true, Network: true, Flags: map[string]string{
		"shards": strconv.Itoa(initialShards), "upload-interval": "1s", "object-grace": objectGrace.String(), "disk-min-free": "0",
		"checkpoint-bytes": "256KiB", "log-retain-bytes": "64KiB", "tail-bytes": "1MiB", "cache-bytes": "32MiB",
		"undelete-window": objectGrace.String(),
		// The janitor's rounds are 7.5 s apart, and each opens a generation. An upload thus has at least that long before it
		// must be repeated, which exceeds a fault of the store.
		"generation-interval": "5s", "page-entries": "4",
	}})
	for i, n := range c.Nodes {
		c.configure(n, zones[i])
	}
	c.Start()
	c.WaitInSync(timeout)
	c.publishServers()
	c.admin = client.NewAdmin(c.Client(client.Config{}))
	return c
}

// configure gives a node its zone and a Kafka listener.
func (c *cluster) configure(n *harness.Node, zone string) {
	host, _, err := net.SplitHostPort(n.GRPCAddr)
	require.NoError(c.t, err)
	c.zoneOf[n], c.kafkaAddrs[n] = zone, net.JoinHostPort(host, strconv.Itoa(harness.FreePort(c.t)))
	n.SetFlag("zone", zone)
	n.SetFlag("kafka-addr", c.kafkaAddrs[n])
}

// publishServers atomically replaces the bootstrap addresses for new clients.
func (c *cluster) publishServers() {
	var addrs []string
	var conns []*grpc.ClientConn
	for _, n := range c.Nodes {
		addrs, conns = append(addrs, c.kafkaAddrs[n]), append(conns, n.Conn)
	}
	c.conns.Store(&conns)
	path := filepath.Join(c.dir, serversFile)
	require.NoError(c.t, os.WriteFile(path+".new", []byte(strings.Join(addrs, ",")), 0o600))
	require.NoError(c.t, os.Rename(path+".new", path))
}

// anyConn returns a connection to a random node. It is safe for concurrent use.
func (c *cluster) anyConn() grpc.ClientConnInterface {
	conns := *c.conns.Load()
	return conns[rand.IntN(len(conns))]
}

// poll calls f until it succeeds or the timeout has passed. It fails the test if a node exits by itself.
func (c *cluster) poll(f func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	return harness.Poll(ctx, func(ctx context.Context) error {
		for _, n := range c.Nodes {
			require.True(c.t, n.Running() || n == c.leaving, "%s has exited", n.ID)
		}
		err := f(ctx)
		if err != nil {
			_ = pause.For(ctx, interval) // Leave the CPU to the nodes. Poll checks ctx.
		}
		return err
	})
}

// awaitCompaction waits until a node has compacted a partition. It then creates a topic, which triggers a metadata
// backup, so that the recovery uses compacted objects even after a short run.
func (c *cluster) awaitCompaction() {
	require.NoError(c.t, c.poll(func(ctx context.Context) error {
		objects, err := c.Sum(ctx, "streamhouse_merge_objects_total", harness.Labels{"reason": "compact"})
		if err == nil && objects == 0 {
			err = errors.New("no partition was compacted")
		}
		return err
	}))
	c.CreateTopic("after-compaction", 1, nil)
}

// startArchive gives a topic enough segments for a page. The workload's segments are merged and purged so often that a
// short run may seal none of them.
func (c *cluster) startArchive() {
	c.CreateTopic(archiveTopic, 1, nil)
	producer, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Acks: client.AcksDurable})
	require.NoError(c.t, err)
	defer func() { require.NoError(c.t, producer.Close(c.t.Context())) }()
	for range archiveSegments {
		require.NoError(c.t, producer.ProduceSync(c.t.Context(), &client.Record{Topic: archiveTopic, Key: []byte("key")}))
	}
}

// awaitSealing waits until the manifest refers to a page.
func (c *cluster) awaitSealing() {
	require.NoError(c.t, c.poll(func(ctx context.Context) error {
		storage, err := c.Nodes[0].GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
		if err == nil && storage.GetHistory().GetSealedSegments() == 0 {
			err = fmt.Errorf("nothing was sealed: %v", storage.GetHistory())
		}
		return err
	}))
}

// awaitUnsealing makes the archive a compacted topic, and waits until entries have left their pages.
func (c *cluster) awaitUnsealing() {
	require.NoError(c.t, c.poll(func(ctx context.Context) error {
		req := &streamhousev1.AlterTopicRequest{Name: archiveTopic, SetConfig: map[string]string{"cleanup.policy": "compact"}, Confirm: true}
		_, alterErr := c.Nodes[0].AlterTopic(ctx, req)
		entries, err := c.Sum(ctx, "streamhouse_history_unsealed_segments_total", nil)
		if err = errors.Join(alterErr, err); err == nil && entries == 0 {
			err = errors.New("nothing was unsealed")
		}
		return err
	}))
}

// recoverFromBucket waits for the uploads, destroys all nodes, and starts three new ones from the bucket.
func (c *cluster) recoverFromBucket() {
	for _, topic := range topics {
		c.awaitUploads(topic)
	}
	c.KillAll()
	for len(c.Nodes) > 0 {
		c.Nodes[0].Wipe()
		c.Forget(c.Nodes[0])
	}

	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(c.t), "cluster", "recover", "--object-store", c.ObjectStore(), "--settle", "1s", "--execute", "-o", "json")
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(harness.ChildEnv(), harness.S3Env()...), &stderr
	out, err := cmd.Output()
	require.NoError(c.t, err, "%s%s", &stderr, out)
	var result map[string]any
	require.NoError(c.t, json.Unmarshal(out, &result))
	require.EqualValues(c.t, 0, result["lost_records"], "%s", out)

	for _, zone := range zones {
		n := c.Add()
		c.configure(n, zone)
		n.SetFlag("bootstrap-expect", strconv.Itoa(len(zones)))
	}
	c.Nodes[0].SetFlag("join", c.Nodes[1].GossipAddr) // It had no other node to join when it was added.
	c.Start()
	c.WaitInSync(timeout)
	c.publishServers()
}

// awaitUploads waits until the bucket has all records and markers of a topic, including those of open transactions.
func (c *cluster) awaitUploads(topic string) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.kafkaAddrs[c.Nodes[0]]))
	require.NoError(c.t, err)
	defer cl.Close()
	require.NoError(c.t, c.poll(func(ctx context.Context) error {
		ends, listErr := kadm.NewClient(cl).ListEndOffsets(ctx, topic)
		described, err := c.TryTopic(ctx, topic)
		if err := errors.Join(listErr, ends.Error(), err); err != nil {
			return err
		}
		for _, p := range described.GetPartitions() {
			if end, ok := ends.Lookup(topic, p.GetPartition()); !ok || p.GetUploadedEndOffset() < end.Offset {
				return fmt.Errorf("%s/%d is uploaded up to offset %d of %d", topic, p.GetPartition(), p.GetUploadedEndOffset(), end.Offset)
			}
		}
		return nil
	}))
}
