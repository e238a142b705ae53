package merge

import (
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// batchOverheadBytes approximates the memory that a write needs for each batch, besides the batch itself.
const batchOverheadBytes = 128

// backgroundWrite is the upload and the commit of a job, which may continue during later jobs. Those jobs take other
// partitions or other chunks of the same round, so the order of the commits does not matter.
type backgroundWrite struct {
	job         *Job
	outputs     []output
	chunks      []chunk
	buffer      []byte // holds the batches of outputs
	memoryBytes int64

	done      chan struct{} // closed when the fields below are set
	committed map[uint64]*fsm.Segment
	err       error
}

// write uploads the outputs as one object, commits it, and finishes the chunks if the job belongs to a pass. It leaves a
// large upload running if that is still unfinished when the merger's rate allows the next request. Uploads thus overlap
// only if one connection cannot sustain that rate.
func (m *Merger) write(ctx context.Context, view *fsm.View, job *Job, outputs []output, chunks []chunk) error {
	if len(outputs) == 0 {
		return m.finishChunks(ctx, chunks, nil, nil)
	}
	if err := m.pace(ctx, outputBytes(outputs)); err != nil {
		return err
	}
	w := &backgroundWrite{job: job, outputs: outputs, chunks: chunks, buffer: m.buffer, memoryBytes: int64(cap(m.buffer)), done: make(chan struct{})}
	for i := range outputs {
		w.memoryBytes += batchOverheadBytes * int64(len(outputs[i].batches))
	}
	m.buffer = nil
	var after <-chan struct{}
	if n := len(m.writes); n > 0 {
		after = m.writes[n-1].done
	}
	go func() { // joined by finishWrite
		defer close(w.done)
		w.committed, w.err = m.store(ctx, view, job, outputs, after)
	}()
	if m.cfg.Connections == nil || job.bytes < min(smallBytes, m.cfg.Policy.chunkBytes()/2) {
		return m.finishWrite(ctx, w)
	}
	select {
	case <-w.done:
		return m.finishWrite(ctx, w)
	case <-time.After(m.pacer.delay()):
		m.writes = append(m.writes, w)
		return nil
	}
}

// finishWrite waits for a write, and returns its error.
func (m *Merger) finishWrite(ctx context.Context, w *backgroundWrite) error {
	// The buffer is not reused after an error, because an abandoned request may still be reading from it.
	if <-w.done; w.err == nil {
		m.buffer = w.buffer
		m.delayOvertaken(w.outputs, w.committed)
	}
	return m.finishChunks(ctx, w.chunks, w.committed, w.err)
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
		if err := m.finishWrite(ctx, w); err != nil && ctx.Err() == nil {
			t := turn{w.job.Shard, w.job.Reason}
			m.turnDelays.fail(t)
			for i := range w.outputs { // Only these delays grow, because starting a write resets that of its turn.
				m.delayAfterWrite(w.outputs[i].run.ID)
			}
			m.report(ctx, t, err)
		}
		return true
	})
}

// delayAfterWrite delays a partition whose write has failed. Overlapping writes that fail together count once.
func (m *Merger) delayAfterWrite(id uint64) {
	if !m.partitionDelays.active(id) {
		m.partitionDelays.fail(id)
	}
}

// awaitCapacity waits until the writes in the background leave a connection and enough memory for a job.
func (m *Merger) awaitCapacity(ctx context.Context, job *Job) {
	limit := m.cfg.Policy.MemoryBytes
	if m.pass != nil { // The garbage of decoding lets the heap grow to twice the buffers.
		limit = (limit - int64(len(m.pass.keys.memory))) / 2
	}
	for len(m.writes) > 0 {
		bytes := max(bufferBytes(job), int64(cap(m.buffer)))
		for _, w := range m.writes {
			bytes += w.memoryBytes
		}
		if bytes <= limit && len(m.writes) < m.cfg.Connections() {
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
		for _, c := range w.chunks { // An unchanged chunk also waits for the write before its pass is noted.
			ids[c.ID] = true
		}
	}
	return ids
}
