package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// uploadPipeline writes a shard's objects concurrently, and commits them in the order in which they were added. Only
// the goroutine of runUploader calls its methods.
type uploadPipeline struct {
	s *Shard
	// queue holds the unfinished objects, oldest first. The first inFlight of them have a goroutine.
	queue    []*queuedObject
	inFlight int
	// cuts and bytes describe the queue. Each cut but the oldest holds a slot of the node's UploadMemory.
	cuts  int
	bytes int64
	// fullAt is the value of AppliedBytes below which the batches that follow the queue cannot fill an upload.
	fullAt int64
	// intervalStart is the start of the current upload interval.
	intervalStart time.Time
	// diverged means that the manifest has rejected a segment, so the queue no longer tells where the next one starts.
	diverged bool
	// failing limits the pipeline to one object from a failure until the next success. Otherwise, each retry could
	// leave more objects in the bucket that are never committed.
	failing bool
}

// queuedObject is an object in the pipeline.
type queuedObject struct {
	plannedObject

	cut    *cut
	cancel context.CancelFunc
	done   chan struct{} // closed when the goroutine has set the fields below
	// accepted means that the manifest lists all of the object's segments.
	accepted bool
	err      error
	// rejected holds the rejected segments of this object, and of those that were in flight before it.
	rejected []*metav1.SegmentRef
}

func (p *uploadPipeline) busy() bool { return len(p.queue) > 0 }

func (p *uploadPipeline) connections() int {
	if p.failing || p.s.cfg.UploadConnections == nil {
		return 1
	}
	return p.s.cfg.UploadConnections()
}

// nextSlot returns the channel on which to take the memory for another upload, or nil if none should start yet.
func (p *uploadPipeline) nextSlot() chan<- struct{} {
	if !p.busy() || p.diverged || p.s.AppliedBytes() < p.fullAt || len(p.queue) >= p.connections() ||
		p.s.uploadableBytes()-p.bytes < p.s.cfg.UploadBytes {
		return nil
	}
	return p.s.cfg.UploadMemory.slots
}

// addWithSlot calls add after the caller has sent on the channel of nextSlot.
func (p *uploadPipeline) addWithSlot(ctx context.Context) error {
	p.s.uploadSlots.Add(1)
	p.s.cfg.Metrics.uploadMemory.Add(float64(p.s.cfg.UploadBytes))
	defer p.releaseSlots()
	return p.add(ctx)
}

func (p *uploadPipeline) releaseSlots() {
	for ; int(p.s.uploadSlots.Load()) > max(p.cuts-1, 0); p.s.uploadSlots.Add(-1) {
		p.s.cfg.Metrics.uploadMemory.Sub(float64(p.s.cfg.UploadBytes))
		<-p.s.cfg.UploadMemory.slots
	}
}

// add queues the oldest pending records that are not queued yet, up to about UploadBytes. Only a full upload may follow
// one that is unfinished, so parallel uploads never make objects smaller or more numerous.
func (p *uploadPipeline) add(ctx context.Context) error {
	s, applied, start := p.s, p.s.AppliedBytes(), time.Now()
	queuedEnds := make(map[uint64]int64)
	for _, o := range p.queue {
		for _, id := range o.ids {
			queuedEnds[id] = o.cut.runs[id].end(0)
		}
	}
	c, err := s.collectPending(ctx, queuedEnds)
	if err == nil && len(c.outdated) > 0 {
		s.adopted.Store(true) // their remaining batches must not wait for the upload interval
		err = s.logUploaded(ctx, s.manifestEnds(c.outdated))
	}
	if err != nil {
		return err
	}
	// The backlog is an upper bound, because it includes deleted partitions and partly uploaded runs.
	if p.fullAt = applied + s.cfg.UploadBytes - c.bytes; p.busy() && c.bytes < s.cfg.UploadBytes {
		return nil
	}
	if p.intervalStart = start; c.bytes == 0 {
		return nil
	}
	if err := s.awaitSchemas(ctx); err != nil {
		return err
	}
	c.links = s.durableTraces.take()
	for _, o := range planObjects(c.runs) {
		p.queue = append(p.queue, &queuedObject{plannedObject: o, cut: &c, done: make(chan struct{})})
	}
	p.cuts++
	p.bytes += c.bytes
	return nil
}

// start starts as many queued objects as there are connections. pop joins their goroutines.
func (p *uploadPipeline) start(ctx context.Context) {
	for ; p.inFlight < len(p.queue) && p.inFlight < p.connections(); p.inFlight++ {
		var previous *queuedObject
		if p.inFlight > 0 {
			previous = p.queue[p.inFlight-1]
			p.s.cfg.Metrics.parallelUploads.Inc()
		}
		o := p.queue[p.inFlight]
		objectCtx, cancel := context.WithCancel(ctx)
		o.cancel = cancel
		go func() {
			defer close(o.done)
			defer cancel()
			o.accepted, o.err = p.s.uploadObject(objectCtx, o, previous)
		}()
	}
}

// oldestDone returns a channel that is closed when finishOldest can be called, or nil if nothing is in flight.
func (p *uploadPipeline) oldestDone() <-chan struct{} {
	if p.inFlight == 0 {
		return nil
	}
	return p.queue[0].done
}

// finishOldest removes the oldest object. If that has failed, it abandons the others too, and returns the error.
func (p *uploadPipeline) finishOldest() error {
	o := p.queue[0]
	if p.failing = o.err != nil; p.failing {
		p.abandon()
		return o.err
	}
	p.diverged = p.diverged || !o.accepted
	p.pop()
	if o.accepted {
		signal(p.s.fsm.wake) // the uploader may have received the signal of the Uploaded entry while it was busy
	}
	return nil
}

// abandon cancels all objects and waits for them. Their records are still pending, so the next upload includes them.
func (p *uploadPipeline) abandon() {
	for _, o := range p.queue[:p.inFlight] {
		o.cancel()
	}
	for p.busy() {
		if c := p.pop(); c != nil {
			p.s.durableTraces.putBack(c.links)
		}
	}
}

// pop removes the oldest object. It returns the object's cut if no other object of that cut is left.
func (p *uploadPipeline) pop() (finished *cut) {
	o := p.queue[0]
	if p.inFlight > 0 {
		<-o.done
		p.inFlight--
	}
	p.queue = slices.Delete(p.queue, 0, 1)
	p.bytes -= o.bytes
	p.diverged = p.diverged && p.busy()
	if !p.busy() || p.queue[0].cut != o.cut {
		finished = o.cut
		p.cuts--
		p.releaseSlots()
	}
	o.cut = nil // the goroutine of the next object still refers to o, and must not keep its batches in memory
	return finished
}

// uploadObject writes an object to the bucket. Once previous, which may be nil, has succeeded, it commits the segments
// to the manifest and logs the new uploaded ends.
func (s *Shard) uploadObject(ctx context.Context, o, previous *queuedObject) (accepted bool, err error) {
	c := o.cut
	ctx, span := s.tracer.Root(ctx, "upload", c.links...)
	defer func() { tracing.End(span, err) }()
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("streamhouse.shard", int64(s.cfg.Shard)), attribute.Int("streamhouse.partitions", len(o.ids)),
			attribute.Int64("streamhouse.bytes", o.bytes))
	}
	name, obj, err := s.buildObject(o.ids, c.runs, c.uncommitted, func(p *fsm.Partition) *segment.Transactions {
		return transactionsOf(c.transactions[p.ID], p, c.runs[p.ID])
	})
	if err != nil {
		return false, err
	}
	if obj != nil {
		for _, e := range obj.Segments {
			s.cfg.Metrics.countSegments(s.cfg.Metadata.View(), e.GetPartitionId(), 1, 0)
		}
		if err := s.putObject(ctx, name, obj, previous); err != nil {
			return false, fmt.Errorf("put object %s: %w", name, err)
		}
	}
	if previous != nil {
		if <-previous.done; previous.err != nil {
			return false, previous.err
		}
		o.rejected = slices.Clip(previous.rejected)
	}
	if obj == nil {
		return true, nil
	}
	if err := s.checkRecoverable(o); err != nil {
		return false, err
	}
	ends, accepted, rejected, err := s.commitSegments(ctx, name, obj)
	if err != nil {
		return false, err
	}
	o.rejected = append(o.rejected, rejected...)
	return accepted, s.logUploaded(ctx, ends)
}

// checkRecoverable returns an error if a recovery would take an object for stranded. A deletion can let the manifest
// accept an object although it has rejected an earlier one. A recovery that misses the deletion then needs the rejected
// object to fill the gap, so that one must still exist, and must not overlap the manifest.
func (s *Shard) checkRecoverable(o *queuedObject) error {
	view := s.cfg.Metadata.View()
	for _, earlier := range o.rejected {
		e := earlier.GetEntry()
		p, ok := view.Partition(e.GetPartitionId())
		if !ok || !slices.Contains(o.ids, p.ID) {
			continue
		}
		overlaps := e.GetBaseOffset() < p.UploadedEnd && p.UploadedEnd < e.GetEndOffset()
		if overlaps || !view.ObjectKnown(earlier.GetObject()) {
			return fmt.Errorf("the manifest has rejected the preceding object %s", earlier.GetObject())
		}
	}
	return nil
}

// putObject writes an object to the bucket when the node's scheduler allows it. previous may be nil.
func (s *Shard) putObject(ctx context.Context, name string, obj *segment.Object, previous *queuedObject) error {
	r := upload.Request{Bytes: obj.SizeBytes, Backlog: true, Awaited: func() bool { return s.durableWaiters.Load() > 0 }}
	if previous != nil {
		r.After = previous.done
	}
	return s.cfg.Scheduler.Put(ctx, r, func(ctx context.Context) error { return s.cfg.Uploads.Put(ctx, name, obj.Body(), obj.SizeBytes) })
}
