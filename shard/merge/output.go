package merge

import (
	"context"
	"errors"
	"fmt"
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
	// putTimeout limits the upload of one object.
	putTimeout = 5 * time.Minute
	// commitTimeout limits the attempts to commit one job.
	commitTimeout = time.Minute
)

// errNoReadableRun means that every run of a job has failed, and that these failures are reported already.
var errNoReadableRun = errors.New("no run is readable")

// output is the segment that replaces a run.
type output struct {
	run     Run
	batches []record.Batch
	// transactions is nil if the partition has had none.
	transactions *segment.Transactions
}

// newOutput returns the segment with the given batches of a run, without the records below the log start offset.
func newOutput(ctx context.Context, in *input, run Run, inputs [][]record.Batch) (*output, error) {
	base, _ := run.Offsets()
	batches := slices.DeleteFunc(slices.Concat(inputs...), func(b record.Batch) bool { return b.NextOffset() <= base })
	transactions, err := in.transactions(ctx, &run)
	if err != nil {
		return nil, err
	}
	if len(batches) > 0 {
		if batches[0], err = batches[0].TrimBefore(base); err != nil {
			return nil, &sourceError{run.Inputs[0].Object, err}
		}
	}
	return &output{run, batches, transactions}, nil
}

// copyRuns executes a job that keeps all live records.
func (m *Merger) copyRuns(ctx context.Context, view *fsm.View, job *Job) error {
	m.awaitCapacity(ctx, job)
	in, err := m.load(ctx, job)
	if err != nil {
		return err
	}
	var outputs []output
	for i := range job.Runs {
		var out *output
		batches, err := in.batches(ctx, &job.Runs[i])
		if err == nil {
			out, err = newOutput(ctx, in, job.Runs[i], batches)
		}
		if err == nil && job.Runs[i].expires {
			err = out.removeExpired()
		}
		if err != nil {
			m.failRun(ctx, job, &job.Runs[i], err)
			continue
		}
		outputs = append(outputs, *out)
	}
	m.failObjects(ctx, job, in)
	if len(outputs) == 0 {
		return errNoReadableRun
	}
	return m.write(ctx, view, job, outputs, nil)
}

func outputBytes(outputs []output) (bytes int64) {
	for i := range outputs {
		for _, b := range outputs[i].batches {
			bytes += int64(len(b))
		}
	}
	return bytes
}

// delayOvertaken postpones the partitions in which retention or another leader came first. The delay prevents a loop if
// that keeps happening.
func (m *Merger) delayOvertaken(outputs []output, committed map[uint64]*fsm.Segment) {
	for i := range outputs {
		if id := outputs[i].run.ID; committed[id] == nil {
			m.partitionDelays.fail(id)
		}
	}
}

// store is the part of write that is safe for concurrent use. It returns the segments that the manifest now lists, by
// partition id. A segment is missing if its run has changed since it was read. After an error, the outcome is unknown.
// after is upload.Request.After.
func (m *Merger) store(
	ctx context.Context, view *fsm.View, job *Job, outputs []output, after <-chan struct{},
) (map[uint64]*fsm.Segment, error) {
	committed := make(map[uint64]*fsm.Segment)
	name, obj, err := m.build(view, job, outputs)
	if err != nil {
		return nil, err
	}
	checkedIndex, err := upload.Watch(m.cfg.Metadata, name, func() error { return m.put(ctx, job, name, obj, after) })
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err = upload.Commit(ctx, m.cfg.Metadata, m.log, name, fsm.NewCommand(&metav1.MergeSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Shard: job.Shard, Sources: job.Sources, Segments: obj.Segments,
		Compacted: job.Reason == Compact, TimeMs: clustertime.Now().UnixMilli(), CheckedIndex: checkedIndex,
		ExpiredMs: expiryTimes(outputs),
	}))
	if err == nil {
		err = m.cfg.Metadata.Barrier(ctx) // The next plan must see this job's result.
	}
	if err != nil {
		return nil, err
	}
	view = m.cfg.Metadata.View()
	for _, e := range obj.Segments {
		p, ok := view.Partition(e.GetPartitionId())
		if !ok {
			continue
		}
		if s, ok := p.FindSegment(e.GetEndOffset() - 1); ok && s.Object == name {
			committed[p.ID] = s
		}
	}
	m.metrics.objects.WithLabelValues(job.Reason.String()).Inc()
	m.log.DebugContext(ctx, "rewrote segments", "shard", job.Shard, "reason", job.Reason.String(), "object", name, "bytes", obj.SizeBytes,
		"sources", len(job.Sources), "runs", len(outputs), "committed", len(committed))
	return committed, nil
}

func (m *Merger) build(view *fsm.View, job *Job, outputs []output) (string, *segment.Object, error) {
	name, w := upload.NewObject(view, m.cfg.NodeID, job.Shard)
	for i := range outputs {
		run := &outputs[i].run
		base, end := run.Offsets()
		p := upload.Describe(view, run.Partition)
		p.Merge, p.Transactions = run.Origin(), outputs[i].transactions
		w.BeginRange(p, base, end)
		for _, b := range outputs[i].batches {
			w.Append(b, b.BaseOffset())
		}
	}
	obj, err := w.Finish()
	if err != nil {
		return "", nil, fmt.Errorf("build object %s: %w", name, err)
	}
	return name, obj, nil
}

func (m *Merger) put(ctx context.Context, job *Job, name string, obj *segment.Object, after <-chan struct{}) error {
	err := m.cfg.Scheduler.Put(ctx, upload.Request{Bytes: obj.SizeBytes, After: after, Timeout: putTimeout}, func(ctx context.Context) error {
		return m.cfg.Bucket.Put(ctx, name, obj.Body(), obj.SizeBytes)
	})
	if err != nil {
		return fmt.Errorf("put object %s: %w", name, err)
	}
	m.metrics.bytes.WithLabelValues(job.Reason.String(), "written").Add(float64(obj.SizeBytes))
	return nil
}
