package synthetic

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	// Timeout limits a step such as the start of a node, on a busy machine and with a large manifest.
	Timeout     = 5 * time.Minute
	fillerTopic = "filler"
	// firstIdentity is the node.json of a node that has crashed right after it chose the id of a new cluster.
	firstIdentity = `{"version": 1, "node_id": %q, "incarnation": "01HK153X00SYNTHET1CN0DE000", "cluster_name": "streamhouse",
		"cluster_id": "01HK153X00SYNTHET1CB0CKET0", "founding": true}`
)

// Cluster is a cluster whose object store is a synthetic bucket.
type Cluster struct {
	*harness.Cluster

	Bucket *Bucket
	// History is nil before AddHistory.
	History *History

	tb        testing.TB
	flags     map[string]string
	clusterID string
}

// NewCluster creates a cluster with an empty bucket, without starting its nodes. It has six shards by default.
func NewCluster(tb testing.TB, opts harness.Options) *Cluster {
	tb.Helper()
	c := &Cluster{Bucket: startBucket(tb), tb: tb}
	flags := map[string]string{"shards": "6", "disk-min-free": "0"}
	maps.Copy(flags, opts.Flags)
	opts.Flags, c.flags = flags, flags
	c.Cluster = harness.NewCluster(tb, opts)
	c.SetFlag("object-store", c.Bucket.URL())
	if n := c.Nodes[0]; len(c.Nodes) == 1 {
		require.NoError(tb, os.MkdirAll(n.Dir, 0o700))
		require.NoError(tb, os.WriteFile(filepath.Join(n.Dir, "node.json"), fmt.Appendf(nil, firstIdentity, n.ID), 0o600))
	}
	return c
}

// SetFlag sets a flag for the next start of every node.
func (c *Cluster) SetFlag(name, value string) {
	for _, n := range c.Nodes {
		n.SetFlag(name, value)
	}
}

// AddHistory bootstraps the cluster, creates Topic, stops the nodes, and gives the topic a history. The manifest is as
// the janitor would have left it just before it sweeps a generation, when it has the most entries in memory.
func (c *Cluster) AddHistory(s Shape) {
	tb := c.tb
	tb.Helper()
	if s.PageEntries > 0 {
		c.SetFlag("page-entries", strconv.Itoa(s.PageEntries))
	}
	view := c.snapshotEmptyTopic(s)
	c.History = newHistory(s, view)
	references, err := c.History.references(tb.Context())
	require.NoError(tb, err)
	m := newManifest(c.History, references)
	for _, n := range c.Nodes {
		require.NoError(tb, editSnapshots(metadataDir(n), m.addTo))
		for shard := range view.NumShards() {
			require.NoError(tb, editSnapshots(shardDir(n, shard), func(state []byte) ([]byte, error) { return c.History.addToShard(shard, state) }))
		}
	}
	name, backup, err := c.NewestBackup()
	require.NoError(tb, err)
	backup, err = m.addTo(backup)
	require.NoError(tb, err)
	require.NoError(tb, c.Bucket.store.remove(name))
	require.NoError(tb, c.Bucket.store.create(name, bytes.NewReader(backup)))
	c.Bucket.store.setHistory(c.History)
}

// snapshotEmptyTopic leaves the nodes stopped, with an empty topic in their snapshots and in the newest backup.
func (c *Cluster) snapshotEmptyTopic(s Shape) (view *fsm.View) {
	tb := c.tb
	tb.Helper()
	for name, value := range map[string]string{"upload-interval": "50ms", "checkpoint-bytes": "1KiB", "log-retain-bytes": "0"} {
		c.SetFlag(name, value)
		defer c.SetFlag(name, c.flags[name])
	}
	c.Start()
	c.WaitInSync(Timeout)
	harness.Eventually(tb, Timeout, "the cluster has the feature level of its nodes", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err == nil && s.PageEntries > 0 && st.GetFeatureLevel() < fsm.FeatureLevelHistory {
			return fmt.Errorf("the feature level is %d", st.GetFeatureLevel())
		}
		c.clusterID = st.GetClusterId()
		return err
	})
	c.CreateTopic(Topic, s.Partitions, map[string]string{"retention.ms": "-1"})
	// A shard takes a snapshot when its log has grown.
	partitions := 2 * int32(len(c.Status().GetShards()))
	c.CreateTopic(fillerTopic, partitions, map[string]string{"retention.ms": "-1"})
	c.ProduceN(harness.NewLedger(fillerTopic), harness.ProducerConfig{Name: fillerTopic, Partitions: partitions}, 1)
	c.WaitUploaded(fillerTopic, Timeout)
	// Every node takes a snapshot of the metadata when the cluster gets its first administrator.
	cl := c.Client(client.Config{})
	require.NoError(tb, client.NewAdmin(cl).CreateUser(tb.Context(), "admin", true))
	require.NoError(tb, cl.Close())
	harness.Eventually(tb, Timeout, "the snapshots and a backup have the topic", func(context.Context) error {
		_, state, err := c.NewestBackup()
		if err != nil {
			return err
		}
		if view, err = restore(state); err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if err := checkSnapshots(n, view.NumShards()); err != nil {
				return err
			}
		}
		return nil
	})
	for _, n := range c.Nodes {
		n.Stop()
	}
	return view
}

func metadataDir(n *harness.Node) string { return filepath.Join(n.Dir, "meta") }

func shardDir(n *harness.Node, shard uint32) string {
	return filepath.Join(n.Dir, "shards", strconv.Itoa(int(shard)))
}

// checkSnapshots returns an error unless a node has a snapshot of every shard, and one of the metadata with Topic.
func checkSnapshots(n *harness.Node, shards uint32) error {
	for shard := range shards {
		if _, err := snapshotFiles(shardDir(n, shard)); err != nil {
			return err
		}
	}
	files, err := snapshotFiles(metadataDir(n))
	if err != nil {
		return err
	}
	state, err := os.ReadFile(files[0])
	if err != nil {
		return err
	}
	_, err = restore(state)
	return err
}

// restore decodes a snapshot that has Topic.
func restore(snapshot []byte) (*fsm.View, error) {
	state := fsm.New()
	if err := state.Restore(bytes.NewReader(snapshot)); err != nil {
		return nil, err
	}
	if _, ok := state.View().Topic(Topic); !ok {
		return nil, fmt.Errorf("the metadata has no topic %s", Topic)
	}
	return state.View(), nil
}

func (c *Cluster) backups() []attributes {
	return c.Bucket.store.list(c.clusterID+"/metadata/", "", math.MaxInt32)
}

// NewestBackup returns the name and the content of the newest metadata backup.
func (c *Cluster) NewestBackup() (name string, data []byte, err error) {
	backups := c.backups()
	if len(backups) == 0 {
		return "", nil, errors.New("the bucket has no metadata backup")
	}
	name = backups[len(backups)-1].name
	data, err = c.Bucket.store.read(name)
	return name, data, err
}

// BackedUp returns the metadata in the newest backup.
func (c *Cluster) BackedUp() (*fsm.View, error) {
	_, data, err := c.NewestBackup()
	if err != nil {
		return nil, err
	}
	return restore(data)
}

// CheckManifest returns an error unless a view and its pages list exactly the segments of the history, and no object of
// the history was deleted. It reads every page.
func (c *Cluster) CheckManifest(view *fsm.View) error {
	h := c.History
	if n := c.Bucket.DeletedObjects(); n > 0 {
		return fmt.Errorf("%d objects of the history were deleted", n)
	}
	for number := range h.Partitions {
		p, ok := view.Partition(h.partitions[number].id)
		if !ok {
			return fmt.Errorf("partition %d is missing", number)
		}
		got, err := c.entriesOf(view, p)
		if err != nil {
			return fmt.Errorf("partition %d: %w", number, err)
		}
		if !slices.Equal(got, h.appendEntries(nil, number, 0, h.slots)) {
			return fmt.Errorf("the %d segments of partition %d differ from the %d of the history", len(got), number, h.slots)
		}
	}
	return nil
}

func (c *Cluster) entriesOf(view *fsm.View, p *fsm.Partition) (entries []fsm.PageEntry, _ error) {
	for i := range p.Segments {
		s := &p.Segments[i]
		if !s.Sealed() {
			entries = append(entries, view.PageEntry(s))
			continue
		}
		data, err := c.Bucket.store.read(s.Object)
		if err != nil {
			return nil, err
		}
		sealed, err := fsm.ReadPage(bytes.NewReader(data), p.ID)
		if err != nil {
			return nil, fmt.Errorf("read page %s: %w", s.Object, err)
		}
		sealed = slices.DeleteFunc(sealed, func(e fsm.PageEntry) bool { return e.BaseOffset < s.BaseOffset || e.EndOffset > s.EndOffset })
		if !s.StandsFor(sealed) {
			return nil, fmt.Errorf("page %s does not match its reference", s.Object)
		}
		entries = append(entries, sealed...)
	}
	return entries, nil
}

// PreparePages computes the pages for the offsets in [from, to) of a partition, so that the bucket does not take CPU
// time for that while a read is measured.
func (c *Cluster) PreparePages(partition int32, from, to int64) {
	c.tb.Helper()
	h := c.History
	for _, id := range h.pages(partition) {
		if h.Offset(id.From) < to && from < h.Offset(id.To) {
			_, err := c.Bucket.store.read(h.pageName(id))
			require.NoError(c.tb, err)
		}
	}
}

// CheckRecords reads the records on both sides of the boundary before a slot through a node, and verifies them and the
// high watermark.
func (c *Cluster) CheckRecords(ctx context.Context, n *harness.Node, partition int32, slot int64) error {
	next, end := max(c.History.Offset(slot)-BatchRecords, 0), min(c.History.Offset(slot)+BatchRecords, c.History.Offset(c.History.slots))
	ends, err := n.HighWatermarks(ctx, Topic)
	if err != nil {
		return err
	}
	if want := c.History.Offset(c.History.slots); ends[partition] != want {
		return fmt.Errorf("partition %d has the high watermark %d; expected %d", partition, ends[partition], want)
	}
	return n.Read(ctx, Topic, partition, next, end, func(r *streamhousev1.ConsumedRecord) error {
		if r.GetOffset() != next {
			return fmt.Errorf("partition %d delivered offset %d; expected %d", partition, r.GetOffset(), next)
		}
		next++
		return CheckValue(partition, r.GetOffset(), r.GetValue())
	})
}

// Recover runs `streamhouse cluster recover --execute` with further arguments, and then empties the data directories.
// It leaves no offset gaps, so that CheckManifest can still compare the manifest with the history.
// The nodes must be stopped.
func (c *Cluster) Recover(args ...string) {
	tb := c.tb
	tb.Helper()
	p := harness.Start(tb, harness.Command{
		Name: "recover", Path: harness.Binary(tb), Env: harness.S3Env(), LogPath: filepath.Join(tb.TempDir(), "recover.log"),
		Args: append([]string{"cluster", "recover", "--object-store", c.Bucket.URL(), "--execute", "--offset-gap", "0"}, args...),
	})
	<-p.Done() // The command has a timeout of its own.
	require.Zero(tb, p.ExitCode(), p.LogTail())
	for _, n := range c.Nodes {
		n.Wipe()
	}
}
