package simulation

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

// watchInterval is less than the time between two changes of a topic of which the second depends on the first.
const watchInterval = 2 * time.Millisecond

// topicsOf returns the live and the trashed topics of the workload.
func topicsOf(view *fsm.View) (topics []trash.Topic) {
	for t := range view.StoredTopics() {
		if !trash.Owns(t.Name) {
			continue
		}
		state := trash.Topic{ID: t.UUID, Name: t.Name}
		if t.Trashed() {
			state.Expires = time.UnixMilli(t.Deletion.ExpiresMs)
		}
		topics = append(topics, state)
	}
	return topics
}

// isTrashed reports whether a topic is in the trash because of the same deletion.
func isTrashed(view *fsm.View, t trash.Topic) bool {
	return view != nil && slices.Contains(topicsOf(view), t)
}

// watchMetadata checks each version of the metadata, and tells the workload which topics the nodes know.
func (x *undeleteRun) watchMetadata(ctx context.Context) {
	var known []*fsm.View
	for last := time.Now(); ; last = time.Now() {
		stopping := pause.For(ctx, watchInterval) != nil || x.stop.Load()
		if views := x.c.Views(); !slices.Equal(views, known) || stopping {
			known = views
			x.observe(ctx, last, x.c.Metadata(), views)
		}
		if stopping {
			return
		}
	}
}

func (x *undeleteRun) observe(ctx context.Context, since time.Time, newest *fsm.View, views []*fsm.View) {
	var older []trash.Topic
	for _, v := range views {
		if v.Index() != newest.Index() {
			older = append(older, topicsOf(v)...)
		}
	}
	topics := topicsOf(newest)
	x.workload.Observe(since, topics, older)
	if x.watched != nil && x.watched.Index() == newest.Index() {
		return
	}
	for _, t := range topics {
		if !t.Expires.IsZero() {
			x.checkTrashed(context.WithoutCancel(ctx), newest, t)
		} else if x.watched != nil {
			x.countTrims(newest, t)
		}
	}
	x.watched = newest
}

// countTrims counts the partitions of a restored topic that have lost records since the last version of the metadata.
func (x *undeleteRun) countTrims(view *fsm.View, t trash.Topic) {
	stored, _ := view.StoredTopic(t.ID)
	for p := range view.PartitionsOf(stored) {
		if before, known := x.watched.Partition(p.ID); known && stored.RestoreID != 0 && before.LogStart < p.LogStart {
			x.mover.count(trimmedRestores)
		}
	}
}

// checkTrashed checks that the segments of a trashed topic count as live, and that its partitions lose no offsets.
func (x *undeleteRun) checkTrashed(ctx context.Context, view *fsm.View, t trash.Topic) {
	stored, _ := view.StoredTopic(t.ID)
	for number, id := range stored.PartitionIDs {
		report := func(format string, args ...any) {
			x.workload.Report(history.TrashReleased, t.ID, int32(number), format, args...)
		}
		p, ok := view.Partition(id)
		if !ok || p.LogStart > 0 && x.plan.Retention == 0 {
			report("the manifest does not have the start of the partition")
			continue
		}
		if isTrashed(x.watched, t) {
			if before, known := x.watched.Partition(id); known && before.LogStart != p.LogStart {
				report("the log start offset has advanced from %d to %d in the trash", before.LogStart, p.LogStart)
			}
		}
		for i := range p.Segments {
			s := &p.Segments[i]
			if view.ObjectSegments(s.Object) < segmentsIn(view, s.Object) || view.ObjectDropped(s.Object) {
				report("object %s has offset %d, but %d of its %d segments count as live (marked for deletion: %t)",
					s.Object, s.BaseOffset, view.ObjectSegments(s.Object), segmentsIn(view, s.Object), view.ObjectDropped(s.Object))
			} else if !s.Sealed() && !x.c.Bucket.Has(ctx, s.Object) { // checkSealed covers the pages
				report("object %s has offset %d, but is not in the bucket", s.Object, s.BaseOffset)
			}
		}
		if x.watched != nil {
			x.countChanges(isTrashed(x.watched, t), p)
		}
	}
}

// segmentsIn returns the number of entries in memory that refer to an object.
func segmentsIn(view *fsm.View, object string) (n int) {
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			if p, ok := view.Partition(id); ok {
				for i := range p.Segments {
					if p.Segments[i].Object == object {
						n++
					}
				}
			}
		}
	}
	return n
}

// countChanges counts what has happened to a trashed partition since the last version of the metadata.
func (x *undeleteRun) countChanges(wasTrashed bool, p *fsm.Partition) {
	before, known := x.watched.Partition(p.ID)
	isKept := func(s fsm.Segment) bool {
		now, _ := p.FindSegment(s.BaseOffset)
		return s.Sealed() || now.Sealed() || now.Object == s.Object
	}
	switch {
	case !wasTrashed || !known:
		if slices.ContainsFunc(p.Segments, func(s fsm.Segment) bool { return s.Sealed() }) {
			x.mover.count(sealedInTrash)
		}
	case before.Shard != p.Shard:
		x.mover.count(trashMoves)
	case before.UploadedEnd < p.UploadedEnd:
		x.mover.count(trashUploads)
	case slices.ContainsFunc(before.Segments, func(s fsm.Segment) bool { return !isKept(s) }):
		x.mover.count(trashPurges)
	}
}

// recordRecovery checks that a recovery has kept the uploaded records of all topics, including those in the trash.
func (x *undeleteRun) recordRecovery(lost, recovered *fsm.View) {
	x.observe(context.Background(), time.Now(), lost, nil)
	topics, ends := topicsOf(recovered), make(map[trash.ID][trash.Partitions]int64)
	for _, t := range topics {
		if ends[t.ID] = storedEnds(recovered, t.ID); !t.Expires.IsZero() {
			x.mover.count(recoveredTrash)
		}
		stored, _ := recovered.StoredTopic(t.ID)
		for p := range recovered.PartitionsOf(stored) {
			if end, _ := p.PendingGapEnd(); end != p.NextBase()+fsm.OffsetGap {
				x.workload.Report(history.Reused, t.ID, p.Number, "topic %s ends at offset %d, and its offset gap at %d", t.Name, p.NextBase(), end)
			}
		}
	}
	for _, t := range topicsOf(lost) {
		for number, uploaded := range storedEnds(lost, t.ID) {
			if end := ends[t.ID][number]; end < uploaded {
				x.workload.Report(history.NotRestored, t.ID, int32(number),
					"topic %s was uploaded up to offset %d, but the recovery has kept %d records", t.Name, uploaded, end)
			}
		}
	}
	x.workload.Recover(topics, ends)
	x.watched = nil
}

func storedEnds(view *fsm.View, id trash.ID) (ends [trash.Partitions]int64) {
	t, _ := view.StoredTopic(id)
	for number, partitionID := range t.PartitionIDs {
		p, _ := view.Partition(partitionID)
		ends[number] = p.UploadedEnd
	}
	return ends
}

// knowsDeletion returns a function that reports whether a node has had a topic in its trash ever since this call.
func (x *undeleteRun) knowsDeletion(node int, t trash.Topic) func() bool {
	n := x.c.Nodes[node]
	incarnation, knew := n.Disk(), isTrashed(n.Metadata(), t)
	return func() bool { return knew && n.Disk() == incarnation && isTrashed(n.Metadata(), t) }
}

// probeTrash reads from a trashed partition by its id. It then sends its leader a write, as a node with stale metadata
// does.
func (x *undeleteRun) probeTrash(ctx context.Context, r *rand.Rand) error {
	view := x.c.Metadata()
	trashed := slices.DeleteFunc(topicsOf(view), func(t trash.Topic) bool { return t.Expires.IsZero() })
	if len(trashed) == 0 {
		return nil
	}
	t := trashed[r.IntN(len(trashed))]
	stored, _ := view.StoredTopic(t.ID)
	p, _ := view.Partition(stored.PartitionIDs[r.IntN(len(stored.PartitionIDs))])

	node := r.IntN(nodes)
	knows := x.knowsDeletion(node, t)
	_, err := x.clients[node].ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{
		Topic: t.Name, Partition: p.Number, PartitionId: p.ID,
	})
	if err == nil && knows() {
		x.workload.Report(history.TrashRead, t.ID, p.Number, "n%d has served a read, although it knew of the deletion", node+1)
	}

	leader := max(x.leaderOf(p.Shard), 0)
	if knows = x.knowsDeletion(leader, t); !knows() {
		return nil
	}
	w := x.workload.BeginByID(t.ID, p.Number)
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	builder.Append(record.Record{Value: []byte(w.Value), TimestampMs: time.Now().UnixMilli()})
	batch, err := builder.Build()
	if err != nil {
		return err
	}
	resp, err := x.mover.peer.Clients[leader].Append(ctx, &nodev1.AppendRequest{
		Shard: p.Shard, Batches: []*nodev1.PartitionBatch{{PartitionId: p.ID, RecordBatch: batch, Topic: t.Name}},
	})
	switch {
	case err != nil:
	case resp.GetResults()[0].GetReason() != 0:
		x.mover.count(rejectedAppends)
	case knows():
		x.workload.Report(history.TrashWritten, t.ID, p.Number, "n%d has stored a write, although it knew of the deletion", leader+1)
	}
	return err
}
