package balancer

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// BenchmarkMetadata measures the metadata state machine with 30 nodes, 60 shards and 100,000 partitions, all of which
// are active. It lives here because it uses the balancer's model of that cluster. Each partition ends with ten segments.
func BenchmarkMetadata(b *testing.B) {
	const rounds = 10
	liveHeap := func() float64 {
		runtime.GC()
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc) / mb
	}
	milliseconds := func(f func()) float64 {
		start := time.Now()
		f()
		return time.Since(start).Seconds() * 1000
	}
	for b.Loop() {
		before := liveHeap()
		m := newModel(b, 30)
		for topic := range noisyTopics {
			m.createTopic(fmt.Sprintf("t%03d", topic), partitionsPerTopic, 0)
		}
		b.ReportMetric(liveHeap()-before, "empty-heap-MiB")

		applyMs, logBytes := 0.0, 0
		for round := range int64(rounds) {
			for _, cmd := range uploadRound(m, round) {
				logBytes += proto.Size(cmd)
				applyMs += milliseconds(func() { m.apply(cmd) })
			}
		}
		last, _ := m.view().Partition(noisyTopics * partitionsPerTopic)
		require.Len(b, last.Segments, rounds)
		b.ReportMetric(applyMs/rounds, "upload-round-ms")
		b.ReportMetric(float64(logBytes)/rounds/mb, "upload-round-MiB")
		b.ReportMetric(liveHeap()-before, "heap-MiB")

		var ids []uint64
		for id := uint64(1); len(ids) < fsm.MaxMovePartitions; id++ {
			if m.shardOf[id] == 0 {
				ids = append(ids, id)
			}
		}
		move := m.startMove(1, ids...)
		b.ReportMetric(milliseconds(func() { m.finishMove(move, m.now) }), "finish-move-ms")

		var snapshot bytes.Buffer
		b.ReportMetric(milliseconds(func() { require.NoError(b, fsm.WriteSnapshot(m.view(), &snapshot)) }), "snapshot-ms")
		b.ReportMetric(float64(snapshot.Len())/mb, "snapshot-MiB")
	}
}

// uploadRound returns the commands with which each shard commits an object that has a segment of each of its partitions.
func uploadRound(m *model, round int64) (commands []*metav1.Command) {
	const records, segmentBytes, indexBytes = 100, 10_000, 40
	commits := make([]*metav1.CommitSegments, m.view().NumShards())
	for number := range m.view().NumShards() {
		commits[number] = &metav1.CommitSegments{Object: fmt.Sprintf("segments/%04d/%026d.seg", number, round), Shard: number, TimeMs: m.now.UnixMilli()}
		commands = append(commands, &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: commits[number]}})
	}
	for id := uint64(1); id < uint64(len(m.shardOf)); id++ {
		c := commits[m.shardOf[id]]
		c.Segments = append(c.Segments, &metav1.SegmentEntry{
			PartitionId: id, BaseOffset: round * records, EndOffset: (round + 1) * records, MaxTimestampMs: m.now.UnixMilli(),
			Position: c.GetObjectBytes(), SizeBytes: segmentBytes, IndexPosition: c.GetObjectBytes() + segmentBytes, IndexBytes: indexBytes,
		})
		c.ObjectBytes += segmentBytes + indexBytes
	}
	return commands
}
