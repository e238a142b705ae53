package copier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// maxUploads limits the uploads that a stream has in flight.
	maxUploads = 6
	// uploadTimeout limits the upload of one object, and separately its commit.
	uploadTimeout = 5 * time.Minute
)

var (
	// errOvertaken means that a segment does not continue the manifest, for example because another leader came first.
	errOvertaken = errors.New("a segment does not continue the manifest")
	// errAfterFailure means that an object was not committed, because the stream has restarted after an earlier upload.
	errAfterFailure = errors.New("an earlier upload has failed")
)

// draft collects the chunks of the next object.
type draft struct {
	chunks    map[*partition]chunk
	heldBytes int64
	// openedAt is when the first chunk arrived. The source had none of the records at oldest.
	openedAt, oldest time.Time
}

// pendingUpload orders the commits of a stream. err is valid once done is closed.
type pendingUpload struct {
	done chan struct{}
	err  error
}

// plannedSegment is a chunk with its description for the footer.
type plannedSegment struct {
	chunk

	partition   *partition // only the stream's goroutine may use it
	description segment.Partition
	records     int
}

// add appends a chunk that starts at the partition's position, and advances the position.
func (d *draft) add(p *partition, c chunk) {
	if c.end == c.base {
		return
	}
	if d.chunks == nil {
		d.chunks, d.openedAt, d.oldest = make(map[*partition]chunk), time.Now(), p.caughtUpAt
	}
	if p.caughtUpAt.Before(d.oldest) {
		d.oldest = p.caughtUpAt
	}
	if earlier, ok := d.chunks[p]; ok {
		c.base, c.batches = earlier.base, append(earlier.batches, c.batches...)
	}
	d.chunks[p], p.target.Offset = c, c.end
}

// uploadIfDue uploads the open draft if it is large or old enough, or if a partition cannot continue before that.
func (s *stream) uploadIfDue(ctx context.Context, now time.Time) {
	d := &s.open
	maps.DeleteFunc(d.chunks, func(p *partition, _ chunk) bool { return p.dropped })
	if len(d.chunks) == 0 {
		s.memory.release(d.heldBytes)
		*d = draft{}
		return
	}
	// A backlog is old already, but its objects should be full. Only its last object does not wait.
	since, urgent := d.oldest, d.heldBytes >= s.memory.objectBytes()
	for _, p := range s.partitions {
		if p.step == fetching && p.behind {
			since = d.openedAt
		} else if p.awaitsCommit() && d.chunks[p].end > 0 {
			urgent = true
		}
	}
	limit := maxUploads
	if s.cfg.Connections != nil {
		limit = min(limit, s.cfg.Connections())
	}
	if s.uploads < limit && (urgent || s.due(now, since.Add(s.interval))) {
		s.startUpload(ctx)
	}
}

func (s *stream) startUpload(ctx context.Context) {
	var segments []plannedSegment
	for p, c := range s.open.chunks {
		segments = append(segments, p.planSegment(c))
	}
	slices.SortFunc(segments, func(a, b plannedSegment) int { return cmp.Compare(a.description.ID, b.description.ID) })
	heldBytes, previous, this := s.open.heldBytes, s.lastUpload, &pendingUpload{done: make(chan struct{})}
	s.open, s.lastUpload = draft{}, this
	s.uploads++
	s.start(func() func() {
		accepted, err := s.upload(ctx, segments, previous)
		s.memory.release(heldBytes)
		this.err = err
		return func() {
			close(this.done) // Closing it here makes the stream see the results in order.
			s.uploads--
			s.applyUpload(segments, accepted, err)
		}
	})
}

// planSegment completes the partition's next segment, and advances the data end.
func (p *partition) planSegment(c chunk) plannedSegment {
	// A Kafka consumer advances only by the batches that it receives, and must be able to reach the end.
	if n := len(c.batches); n == 0 || c.batches[n-1].NextOffset() < c.end {
		c.batches = append(c.batches, record.NewFiller(c.end-1))
	}
	s := plannedSegment{chunk: c, partition: p, description: segment.Partition{
		ID: p.id, Topic: p.topic.Name, TopicUUID: p.topic.UUID, Number: p.number, Mirrored: true, OffsetGaps: c.offsetGaps().Encode(),
	}}
	for _, b := range c.batches {
		if p.transactional = p.transactional || b.Transactional(); !b.Control() {
			p.dataEnd = b.NextOffset()
			s.records += int(b.NumRecords())
		}
	}
	if p.transactional {
		s.description.Transactions = &segment.Transactions{DataEnd: p.dataEnd}
	}
	return s
}

func (s *stream) applyUpload(segments []plannedSegment, accepted []bool, err error) {
	if errors.Is(err, errAfterFailure) {
		return
	}
	failed := err != nil && !errors.Is(err, errOvertaken)
	rejected := make(map[*partition]bool)
	for i := range segments {
		switch p := segments[i].partition; {
		case failed:
			p.err, p.uploadFailed, s.failure = err, true, err
		case !accepted[i]:
			rejected[p] = true
		default:
			if p.committed = segments[i].end; p.uploadFailed && p.step == fetching {
				p.clearError()
			}
		}
	}
	if err != nil {
		s.lastUpload = nil
	}
	s.restart(func(p *partition) bool { return err != nil || rejected[p] })
}

// upload writes one object, and commits it after the previous upload, which may be nil. It reports which segments the
// manifest has accepted, unless the error is another one than errOvertaken.
func (s *stream) upload(ctx context.Context, segments []plannedSegment, previous *pendingUpload) (accepted []bool, err error) {
	name, obj, err := s.put(ctx, segments, previous)
	if previous != nil {
		<-previous.done
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	// If another leader has committed the previous offsets, they may be from a history that our records do not continue.
	if previous != nil && previous.err != nil {
		// The janitor would keep an unlisted object for as long as it extends past the end of a partition.
		return nil, errors.Join(errAfterFailure, s.propose(ctx, "drop an object", fsm.NewCommand(&metav1.DropObjects{
			Objects: []string{name}, TimeMs: clustertime.Now().UnixMilli(),
		})))
	}
	if err != nil {
		return nil, err
	}
	res, err := upload.Commit(ctx, s.cfg.Metadata, s.log, name, fsm.NewCommand(&metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Shard: s.shard, Segments: obj.Segments, TimeMs: clustertime.Now().UnixMilli(),
	}))
	if err != nil {
		return nil, err
	}
	accepted = make([]bool, len(segments))
	for i, outcome := range res.GetSegments() {
		switch e := obj.Segments[i]; outcome {
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED, metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED:
			accepted[i] = true
			s.link.bytes.Add(float64(e.GetSizeBytes()))
			s.link.records.Add(float64(segments[i].records))
			s.cfg.CountIn(e.GetPartitionId(), int(e.GetSizeBytes()))
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE:
			err = errOvertaken
		default: // The partition has moved, or is no longer copied.
		}
	}
	return accepted, err
}

func (s *stream) put(ctx context.Context, segments []plannedSegment, previous *pendingUpload) (string, *segment.Object, error) {
	view := s.cfg.Metadata.View()
	name, w := upload.NewObject(view, s.cfg.NodeID, s.shard)
	for i := range segments {
		if p, ok := view.Partition(segments[i].description.ID); ok {
			segments[i].description.Merge.LogStart = p.LogStart // A recovery then knows that no earlier object is missing.
		}
		w.BeginRange(segments[i].description, segments[i].base, segments[i].end)
		for _, b := range segments[i].batches {
			w.Append(b, b.BaseOffset())
		}
	}
	obj, err := w.Finish()
	if err != nil {
		return name, nil, fmt.Errorf("build object %s: %w", name, err)
	}
	r := upload.Request{Bytes: obj.SizeBytes, Timeout: uploadTimeout}
	if previous != nil {
		r.After = previous.done
	}
	err = s.cfg.Scheduler.Put(ctx, r, func(ctx context.Context) error { return s.cfg.Bucket.Put(ctx, name, obj.Body(), obj.SizeBytes) })
	if err != nil {
		return name, nil, fmt.Errorf("put object %s: %w", name, err)
	}
	return name, obj, nil
}
