package scrub

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const topicUUID = "uuid-of-topic-01"

// sealedCluster has the topic "t" with the partition ids 1 and 2. Every object has ten records of each.
type sealedCluster struct {
	fakeMetadata

	t       *testing.T
	bucket  *object.Memory
	objects []string
	replica *fakeReplica
	s       *Scrubber
	logs    bytes.Buffer

	mu       sync.Mutex
	requests map[string]int // by operation and name
	unseals  int
	fail     func(op, name string) error
}

// newSealedCluster uploads the given number of objects, which can all be sealed, except for the last.
func newSealedCluster(t *testing.T, objects int) *sealedCluster {
	t.Helper()
	c := &sealedCluster{fakeMetadata: fakeMetadata{fsm.New()}, t: t, bucket: object.NewMemory(), requests: make(map[string]int)}
	c.do(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1})
	c.do(&metav1.SetFeatureLevel{Level: fsm.FeatureLevelHistory})
	c.do(&metav1.CreateTopic{Name: "t", Uuid: []byte(topicUUID), Partitions: 2})
	c.do(&metav1.OpenGeneration{Generation: 1})
	for i := range objects {
		c.upload(fmt.Sprintf("C/g1/0/%03d.seg", i), int64(10*i))
	}
	c.do(&metav1.OpenGeneration{Generation: 2})
	c.do(&metav1.OpenGeneration{Generation: 3})
	c.do(&metav1.SweepGenerations{End: 2})
	c.bucket.Before = func(_ context.Context, op, name string) error {
		c.mu.Lock()
		c.requests[op+" "+name]++
		fail := c.fail
		c.mu.Unlock()
		if fail != nil {
			return fail(op, name)
		}
		return nil
	}
	c.replica = &fakeReplica{id: "n1/A", leader: true}
	c.s = newScrubber(t, c.fakeMetadata, c.bucket, LocalReplica{Replica: c.replica})
	c.s.cfg.History, c.s.cfg.Events = history.Editor{Metadata: c, Bucket: c.bucket}, new(events.Log)
	c.s.cfg.StatePath, c.s.cfg.Logger = filepath.Join(t.TempDir(), "scrub.json"), slog.New(slog.NewTextHandler(&c.logs, nil))
	c.s.cfg.Rewrite = func(context.Context, uint32, string, []*metav1.SegmentEntry) (int, error) {
		return 0, shard.ErrBelowLocalLogStart
	}
	c.restart()
	return c
}

func (c *sealedCluster) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cmd.GetUnsealSegments() != nil {
		c.unseals++
	}
	res, err := c.state.Apply(c.View().Index()+1, cmd)
	if r := res.GetRejection(); r != nil {
		return nil, &fsm.Rejection{Message: r.GetMessage()}
	}
	return res, err
}

func (c *sealedCluster) do(body proto.Message) {
	c.t.Helper()
	_, err := c.Propose(c.t.Context(), fsm.NewCommand(body))
	require.NoError(c.t, err)
}

func (c *sealedCluster) upload(name string, base int64) {
	c.t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	for range 10 {
		b.Append(record.Record{Value: []byte("value")})
	}
	batch, err := b.Build()
	require.NoError(c.t, err)
	w := segment.NewWriter(segment.Source{ClusterID: "C", NodeID: "n1"})
	for number := range int32(2) {
		w.Begin(segment.Partition{ID: uint64(number + 1), Number: number, Topic: "t", TopicUUID: [16]byte([]byte(topicUUID))})
		w.Append(batch, base)
	}
	o, err := w.Finish()
	require.NoError(c.t, err)
	require.NoError(c.t, c.bucket.Put(c.t.Context(), name, o.Body(), o.SizeBytes))
	c.do(&metav1.CommitSegments{Object: name, ObjectBytes: uint64(o.SizeBytes), Segments: o.Segments, CheckedIndex: c.View().Index()})
	c.objects = append(c.objects, name)
}

// seal moves a partition's entries for the objects in [from, to) into a new page, and returns its name.
func (c *sealedCluster) seal(id uint64, from, to int64) string {
	c.t.Helper()
	view := c.View()
	p, _ := view.Partition(id)
	var entries []fsm.PageEntry
	for i := p.SegmentIndex(10 * from); i < p.SegmentIndex(10*to); i++ {
		entries = append(entries, view.PageEntry(&p.Segments[i]))
	}
	name := page.NewName(view)
	sizeBytes, err := page.Write(c.t.Context(), c.bucket, name, id, entries)
	require.NoError(c.t, err)
	c.do(&metav1.SealSegments{
		Page: name, PageBytes: uint64(sizeBytes), PartitionId: id, BaseOffset: 10 * from, EndOffset: 10 * to,
		Hash: fsm.NewReference(name, entries).Page.Hash, CheckedIndex: view.Index(),
	})
	clear(c.requests)
	return name
}

// sealAll seals all objects but the last, and returns the page of each partition.
func (c *sealedCluster) sealAll() [2]string {
	c.t.Helper()
	n := int64(len(c.objects) - 1)
	return [2]string{c.seal(1, 0, n), c.seal(2, 0, n)}
}

// listedAt returns the object or the page that a partition's element for an offset names.
func (c *sealedCluster) listedAt(id uint64, offset int64) string {
	p, _ := c.View().Partition(id)
	s, _ := p.FindSegment(offset)
	return s.Object
}

// restart replaces the scrubber with one that knows only the state file.
func (c *sealedCluster) restart() {
	c.t.Helper()
	c.s.save()
	var err error
	c.s, err = New(c.s.cfg)
	require.NoError(c.t, err)
}

// run runs the scrubber for some time.
func (c *sealedCluster) run(d time.Duration) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), d)
	defer cancel()
	require.NoError(c.t, c.s.Run(ctx))
}

// scrubAll performs a round and a pass over the sealed segments.
func (c *sealedCluster) scrubAll() {
	c.s.round(c.t.Context())
	c.s.startPasses()
	c.s.checkSealed(c.t.Context(), time.Now().Add(time.Hour))
}

// recheck rechecks all findings after the usual interval.
func (c *sealedCluster) recheck() {
	<-time.After(recheckInterval)
	c.s.recheckPages(c.t.Context(), false)
	c.s.recheck(c.t.Context())
}

// remove deletes an object, and returns a function that restores it.
func (c *sealedCluster) remove(name string) (restore func()) {
	c.t.Helper()
	data := c.read(name)
	require.NoError(c.t, c.bucket.Delete(c.t.Context(), name))
	return func() {
		require.NoError(c.t, c.bucket.Put(c.t.Context(), name, bytes.NewReader(data), int64(len(data))))
	}
}

func (c *sealedCluster) flipBit(name string) {
	c.t.Helper()
	data := c.read(name)
	c.remove(name)
	data[len(data)/3] ^= 4
	require.NoError(c.t, c.bucket.Put(c.t.Context(), name, bytes.NewReader(data), int64(len(data))))
}

func (c *sealedCluster) read(name string) []byte {
	c.t.Helper()
	data, err := object.RangeReader{Getter: c.bucket}.ReadRange(c.t.Context(), name, 0, 1<<20)
	require.NoError(c.t, err)
	return data
}

func (c *sealedCluster) requireFindings(want int) {
	c.t.Helper()
	require.InDelta(c.t, want, testutil.ToFloat64(c.s.metrics.objects), 0)
}

func (c *sealedCluster) timesLogged(text string) int { return strings.Count(c.logs.String(), text) }
