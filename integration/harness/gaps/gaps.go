// Package gaps creates a compacted topic that has every kind of gap, for the tests of consumers.
package gaps

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const timeout = 2 * time.Minute

// layout describes the records of a partition. Each string is uploaded separately, each word is a batch, and each letter
// is a record:
//
//	k  the only record of its key, which stays
//	o  an old value of the key "updated"
//	u  the last value of that key, which stays
//	d  the value of a key that is deleted later
//	t  the tombstone of such a key, which expires
//
// A capital letter marks a removed record at whose offset a consumer starts. Every upload is written once with each
// codec.
var layout = []string{
	"oo",                      // a gap at the start of the partition
	"OkOokkO oOo kkk dk ookd", // gaps at the start, in the middle and at the end of a batch, and a removed batch
	"oo oO",                   // a segment without records
	"t kTk",                   // removed tombstones
	"ou",
}

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// Flags returns the node flags with which compaction finishes within seconds.
func Flags() map[string]string {
	return map[string]string{"upload-interval": "200ms", "object-grace": "1s"}
}

// Record is a record of the topic. Its value is its key repeated 20 times, so that every codec can compress it.
type Record struct {
	Partition  int32
	Offset     int64
	Key, Value string
}

// Topic is a compacted topic whose partitions all have the same records and gaps.
type Topic struct {
	Name string
	// Starts has an offset for each partition. The first is 0, and each of the others is in another kind of gap.
	Starts []int64
	// End is the high watermark of every partition.
	End int64

	cluster *harness.Cluster
	uploads [][]batch
	kept    []Record
}

type batch struct {
	codec   string
	records []kgo.Record
}

// Create writes the topic through a plaintext Kafka listener, and starts its compaction. The codecs have Kafka's names.
func Create(tb testing.TB, c *harness.Cluster, kafkaAddr, name string, codecNames []string) *Topic {
	tb.Helper()
	tp := &Topic{Name: name, Starts: []int64{0}, cluster: c}
	tp.plan(codecNames)
	// Segments are combined only within the difference of the two lags, so these values keep the empty segments apart.
	c.CreateTopic(name, int32(len(tp.Starts)), map[string]string{
		"min.compaction.lag.ms": "1", "max.compaction.lag.ms": "1", "delete.retention.ms": "0", "retention.ms": "-1",
	})
	producers := make(map[string]*kgo.Client)
	for _, codec := range codecNames {
		producer, err := kgo.NewClient(kgo.SeedBrokers(kafkaAddr), kgo.DefaultProduceTopic(name), kgo.ManualFlushing(),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(codecs[codec]))
		require.NoError(tb, err)
		defer producer.Close() // The producers are used after the loop.
		producers[codec] = producer
	}
	for _, upload := range tp.uploads {
		for _, b := range upload {
			tp.produce(tb, producers[b.codec], b)
		}
		c.WaitUploaded(name, timeout)
	}
	change := client.TopicChange{Set: map[string]string{"cleanup.policy": "compact"}, Confirm: true}
	_, err := client.NewAdmin(c.Client(client.Config{})).AlterTopic(tb.Context(), name, change)
	require.NoError(tb, err)
	return tp
}

// plan expands the layout into batches.
func (tp *Topic) plan(codecNames []string) {
	counts := make(map[rune]int)
	for _, words := range layout {
		var upload []batch
		for i, codec := range codecNames {
			last := i == len(codecNames)-1
			for word := range strings.FieldsSeq(words) {
				b := batch{codec: codec}
				for _, letter := range word {
					kind := unicode.ToLower(letter)
					if kind != letter && last {
						tp.Starts = append(tp.Starts, tp.End)
					}
					r := newRecord(kind, counts[kind], tp.End)
					if kind == 'k' || kind == 'u' && last {
						tp.kept = append(tp.kept, Record{Offset: r.Offset, Key: string(r.Key), Value: string(r.Value)})
					}
					b.records = append(b.records, r)
					counts[kind]++
					tp.End++
				}
				upload = append(upload, b)
			}
		}
		tp.uploads = append(tp.uploads, upload)
	}
}

// newRecord returns the nth record of a kind.
func newRecord(kind rune, n int, offset int64) kgo.Record {
	key := "updated"
	switch kind {
	case 'k':
		key = fmt.Sprint("kept-", n)
	case 'd', 't':
		key = fmt.Sprint("deleted-", n)
	}
	r := kgo.Record{Offset: offset, Key: []byte(key)}
	if kind != 't' {
		r.Value = []byte(strings.Repeat(key, 20))
	}
	return r
}

// produce writes a batch to every partition.
func (tp *Topic) produce(tb testing.TB, producer *kgo.Client, b batch) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), timeout)
	defer cancel()
	for partition := range tp.Starts {
		for _, r := range b.records {
			producer.Produce(ctx, &kgo.Record{Partition: int32(partition), Key: r.Key, Value: r.Value}, func(stored *kgo.Record, err error) {
				if err != nil || stored.Offset != r.Offset {
					tb.Errorf("record %d of %s/%d got offset %d, error: %v", r.Offset, tp.Name, partition, stored.Offset, err)
				}
			})
		}
	}
	require.NoError(tb, producer.Flush(ctx))
}

// WaitCompacted waits until every node serves only the records that stay. It may be called from parallel subtests.
func (tp *Topic) WaitCompacted(tb testing.TB) {
	tb.Helper()
	for _, n := range tp.cluster.Nodes {
		for partition := range int32(len(tp.Starts)) {
			harness.Eventually(tb, timeout, fmt.Sprintf("%s/%d is compacted on %s", tp.Name, partition, n.ID), func(ctx context.Context) error {
				var got []Record
				err := n.Read(ctx, tp.Name, partition, 0, tp.End, func(r *streamhousev1.ConsumedRecord) error {
					got = append(got, Record{Offset: r.GetOffset(), Key: string(r.GetKey()), Value: string(r.GetValue())})
					return nil
				})
				if err == nil && !slices.Equal(got, tp.kept) {
					err = fmt.Errorf("read %d records, want the %d that stay", len(got), len(tp.kept))
				}
				return err
			})
		}
	}
	described, err := tp.cluster.TryTopic(tb.Context(), tp.Name)
	require.NoError(tb, err)
	for _, p := range described.GetPartitions() {
		require.GreaterOrEqual(tb, p.GetSegments(), int64(len(layout)), "the empty segments must not be merged")
	}
}

// Records returns what a consumer reads if it starts the partitions at the given offsets, ordered by partition.
func (tp *Topic) Records(starts []int64) []Record {
	var records []Record
	for partition, start := range starts {
		for _, r := range tp.kept {
			if r.Partition = int32(partition); r.Offset >= start {
				records = append(records, r)
			}
		}
	}
	return records
}

// CommitStarts makes a group continue at Starts. Partition 0 gets no committed offset.
func (tp *Topic) CommitStarts(tb testing.TB, admin *client.Admin, group string) {
	tb.Helper()
	offsets := make(map[int32]client.Committed)
	for partition, start := range tp.Starts[1:] {
		offsets[int32(partition+1)] = client.Committed{Offset: start}
	}
	require.NoError(tb, admin.CommitOffsets(tb.Context(), group, tp.Name, offsets))
}

// RequireNoLag fails the test unless the group has committed the end of every partition.
func (tp *Topic) RequireNoLag(tb testing.TB, admin *client.Admin, group string) {
	tb.Helper()
	g, err := admin.DescribeGroup(tb.Context(), group)
	require.NoError(tb, err)
	require.Len(tb, g.Partitions, len(tp.Starts))
	for _, p := range g.Partitions {
		require.Zero(tb, p.Lag, "lag of partition %d", p.Partition)
		require.Equal(tb, tp.End, p.Committed.Offset, "committed offset of partition %d", p.Partition)
	}
}
