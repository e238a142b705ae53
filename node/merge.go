package node

import (
	"context"
	"maps"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/history"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/object"
)

// throttlePause is how long merges pause after the object store has throttled this node.
const throttlePause = 10 * time.Second

func (n *Node) mergePolicy() merge.Policy {
	return merge.Policy{PurgeWithin: n.cfg.PurgeWithin, ObjectGrace: n.cfg.ObjectGrace, MemoryBytes: n.cfg.MergeMemory}
}

// newMerger creates the merger without starting it, so that the node's report can refer to it.
func (n *Node) newMerger() {
	cpus := &contention{sample: n.sampleWorkload}
	n.merger = merge.New(merge.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Bucket: n.bucket, Policy: n.mergePolicy(), BytesPerSecond: n.cfg.MergeBytesPerSecond,
		LedShards: n.ledShards, MustYield: n.uploadsNeedStore, OnCorrupt: func(name string) { n.scrubber.ReportCorrupt(name) },
		CheckStore: func(ctx context.Context) error {
			_, err := object.RangeReader{Getter: n.bucketNoRetry}.ReadRange(ctx, object.ClusterFileName, 0, 1)
			return err
		},
		MustSlowDown:  func() bool { return cpus.delaysWrites() || n.uploads.Yielding() },
		CheckClock:    n.clock.Check,
		Connections:   n.uploadConnections(),
		Scheduler:     n.uploads,
		MetricsTopics: n.cfg.MetricsTopics, Logger: n.log, Registerer: n.reg,
	})
	history.RegisterSummary(n.reg, n.group.View, n.cfg.MetricsTopics)
}

// startMerger starts merging, purging and compacting the objects of the shards that this node leads.
func (n *Node) startMerger(ctx context.Context, st *stack) error {
	st.push("merger", serve(ctx, "merger", n.fatal, n.merger.Run).stop)
	return nil
}

// mergeReport describes this node's merges to the node that serves cluster storage or topic describe.
func (n *Node) mergeReport() *routing.MergeReport {
	r := &routing.MergeReport{Disabled: n.cfg.MergeBytesPerSecond == 0, Paused: n.uploadsNeedStore()}
	if n.serving.Load() { // the controller starts after the server that asks for this report
		r.OldestOverdueMarkMs = n.controller.OldestOverdueMarkMs()
	}
	failures := n.merger.Failures()
	for _, number := range slices.Sorted(maps.Keys(failures)) {
		f := failures[number]
		r.Failures = append(r.Failures, routing.MergeFailure{Shard: number, TimeMs: f.Time.UnixMilli(), Reason: f.Reason.String(), Message: f.Err.Error()})
	}
	return r
}

// historyReport describes this node's backups and its scrubber to the node that serves cluster storage.
func (n *Node) historyReport() *streamhousev1.HistoryReport {
	if !n.serving.Load() { // both start after the server that asks for this report
		return nil
	}
	p := n.scrubber.Progress()
	r := &streamhousev1.HistoryReport{
		BackupBytes: n.checkpointer.LastBackupBytes(), ScrubDisabled: !p.Enabled,
		SealedSegments: p.TotalSegments, ScrubbedSegments: p.CoveredSegments,
	}
	if !p.LastPassEnd.IsZero() {
		r.ScrubbedMs = p.LastPassEnd.UnixMilli()
	}
	return r
}

func (n *Node) ledShards() (numbers []uint32) {
	for _, sh := range n.shards.All() {
		if sh.LedTerm() != 0 {
			numbers = append(numbers, sh.Number())
		}
	}
	return numbers
}

// uploadsNeedStore reports whether the object store is throttling this node, or a shard's uploads are falling behind.
func (n *Node) uploadsNeedStore() bool {
	return n.store.ThrottledWithin(throttlePause) || slices.ContainsFunc(n.shards.All(), (*shard.Shard).UploadsLag)
}
