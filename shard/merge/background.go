package merge

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// batchOverheadBytes approximates the memory that a write needs for each batch, besides the batch itself.
const batchOverheadBytes = 128

// backgroundWrite is the upload and the commit of a copy, which may continue during later jobs. Those jobs leave out its
// partitions, so the order of the commits does not matter.
type backgroundWrite struct {
	job         *Job
	outputs     []output
	buffer      []byte // holds the batches of outputs
	memoryBytes int64

	done      chan struct{} // closed when the fields below are set
	committed map[uint64]*fsm.Segment
	err       error
}

// writeCopy is like write, but leaves a large upload running if it is still unfinished when the merger's rate allows the
// next request. Uploads thus overlap only if one connection cannot sustain that rate.
func (m *Merger) writeCopy(ctx context.Context, view *fsm.View, job *Job, outputs []output) error {
	if m.pass != nil || m.cfg.Connections == nil || job.bytes < min(smallBytes, m.cfg.Policy.objectBytes()/2) {
		_, err := m.write(ctx, view, job, outputs) // A pass needs the remaining memory for its keys.
		return err
	}
	if err := m.pace(ctx, outputBytes(outputs)); err != nil {
		return err
	}
	w := &backgroundWrite{job: job, outputs: outputs, buffer: m.buffer, memoryBytes: int64(cap(m.buffer)), done: make(chan struct{})}
	for i := range outputs {
		w.memoryBytes += batchOverheadBytes * int64(len(outputs[i].batches))
	}
	m.buffer = nil
	go func() { // joined by finishWrite
		defer close(w.done)
		w.committed, w.err = m.store(ctx, view, job, outputs)
	}()
	select {
	case <-w.done:
		return m.finishWrite(w)
	case <-time.After(m.pacer.delay()):
		m.writes = append(m.writes, w)
		return nil
	}
}

// finishWrite waits for a write, and returns its error.
func (m *Merger) finishWrite(w *backgroundWrite) error {
	if <-w.done; w.err == nil {
		m.buffer = w.buffer
		m.delayOvertaken(w.outputs, w.committed)
	}
	return w.err
}

// awaitWrites finishes the oldest writes until at most limit are left, and then those that have ended too.
func (m *Merger) awaitWrites(ctx context.Context, limit int) {
	excess := len(m.writes) - limit
	m.writes = slices.DeleteFunc(m.writes, func(w *backgroundWrite) bool {
		if excess--; excess < 0 {
			select {
			case <-w.done:
			default:
				return false
			}
		}
		if err := m.finishWrite(w); err != nil && ctx.Err() == nil {
			t := turn{w.job.Shard, w.job.Reason}
			m.turnDelays.fail(t)
			for i := range w.outputs { // Only these delays grow, because starting a write resets that of its turn.
				m.partitionDelays.fail(w.outputs[i].run.ID)
			}
			m.report(ctx, t, err)
		}
		return true
	})
}

// awaitCapacity waits until the writes in the background leave a connection and enough memory for a job.
func (m *Merger) awaitCapacity(ctx context.Context, job *Job) {
	for len(m.writes) > 0 {
		bytes := max(bufferBytes(job), int64(cap(m.buffer)))
		for _, w := range m.writes {
			bytes += w.memoryBytes
		}
		if bytes <= m.cfg.Policy.MemoryBytes && len(m.writes) < m.cfg.Connections() {
			return
		}
		m.awaitWrites(ctx, len(m.writes)-1)
	}
}

// writingPartitions returns the ids of the partitions that a write in the background is rewriting.
func (m *Merger) writingPartitions() map[uint64]bool {
	ids := make(map[uint64]bool)
	for _, w := range m.writes {
		for i := range w.outputs {
			ids[w.outputs[i].run.ID] = true
		}
	}
	return ids
}
