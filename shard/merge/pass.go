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
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// clockCheckInterval is how long a successful check of the clock is valid.
	clockCheckInterval = time.Minute
	// maxLoadFailures is how often in a row an object may be unavailable before a partition abandons a round that it has
	// started.
	maxLoadFailures = 3
)

// pass compacts some partitions of a shard, one job at a time. The merges and purges of other partitions run between its
// jobs. New uploads do not extend a pass, because a busy partition would then never finish one.
type pass struct {
	shard uint32
	// queue holds the unfinished partitions. They share the key set, so only the first can be in the middle of a round.
	queue []*compactor
	keys  *keySet
	// loadFailures counts the consecutive jobs that failed to read their input.
	loadFailures int
	startedAt    time.Time
	// overtakenAt holds when the small partitions of each shard last interrupted the pass.
	overtakenAt map[uint32]time.Time
}

// checkClock returns an error if the clock must not be used for compaction. A clock that is ahead would remove records
// that are younger than min.compaction.lag.ms, and one that is behind would shorten the life of tombstones.
func (m *Merger) checkClock(ctx context.Context) error {
	// The wall clock is compared, so that a jump causes another check.
	now := time.Now().Round(0)
	if now.Sub(m.clockCheckedAt).Abs() < clockCheckInterval {
		return nil
	}
	if err := m.cfg.CheckClock(ctx); err != nil {
		return fmt.Errorf("compaction is paused: %w", err)
	}
	m.clockCheckedAt = now
	return nil
}

func (m *Merger) startPass(shard uint32, due []compaction) error {
	p := &pass{shard: shard, startedAt: time.Now(), overtakenAt: make(map[uint32]time.Time)}
	var maxKeys int64
	for _, c := range due {
		compactor := newCompactor(c)
		p.queue = append(p.queue, compactor)
		maxKeys = max(maxKeys, compactor.maxKeys())
	}
	var err error
	if p.keys, err = newKeySet(maxKeys, m.cfg.Policy.MemoryBytes/2); err != nil {
		return err
	}
	m.pass = p
	return nil
}

func (m *Merger) endPass() {
	if m.pass != nil {
		m.pass.keys.close()
		m.pass = nil
	}
}

// partitions returns the ids of the unfinished partitions. p may be nil.
func (p *pass) partitions() map[uint64]bool {
	ids := make(map[uint64]bool)
	if p != nil {
		for _, c := range p.queue {
			ids[c.ID] = true
		}
	}
	return ids
}

// isCurrent reports whether the partition is still in its shard, and its topic has the config with which the pass started.
// After a move, the leader of the new shard starts its own pass.
func (c *compactor) isCurrent(view *fsm.View) bool {
	p, ok := view.Partition(c.ID)
	return ok && p.Shard == c.Shard && *rulesOf(view.TopicOf(p)) == *c.rules
}

// chunk is the share of one partition in a job of a pass.
type chunk struct {
	*compactor

	run     Run
	last    bool // whether the partition's round ends with this chunk
	written bool // whether the job replaces the run
}

// nextChunks returns the next chunk of the first partition, and of the following ones while rounds end and the job has
// room. The job has the runs that are not empty.
func (p *pass) nextChunks(view *fsm.View, objectBytes int64) ([]chunk, *Job) {
	p.queue = slices.DeleteFunc(p.queue, func(c *compactor) bool { return c.failed || !c.isCurrent(view) })
	var chunks []chunk
	job := &Job{Shard: p.shard, Reason: Compact}
	for _, c := range p.queue {
		current, _ := view.Partition(c.ID)
		run, last := c.chunk(current.LogStart, objectBytes)
		if len(run.Inputs) > 0 && !job.add(run, objectBytes) {
			break
		}
		if chunks = append(chunks, chunk{compactor: c, run: run, last: last}); !last {
			break
		}
	}
	return chunks, job
}

// continuePass runs the next job of the pass, and ends the pass if that was its last. Its writes may outlast it.
//
// A partition leaves the pass if one of its chunks cannot be committed, and the next pass starts over. The chunks that
// are committed already remain. Only a partition whose chunks were all committed is noted as compacted, because its
// tombstones may be removed after that.
func (m *Merger) continuePass(ctx context.Context) error {
	p, view := m.pass, m.cfg.Metadata.View()
	defer func() {
		if p.queue = slices.DeleteFunc(p.queue, func(c *compactor) bool { return c.failed }); len(p.queue) == 0 {
			m.endPass()
		}
	}()
	chunks, job := p.nextChunks(view, m.cfg.Policy.chunkBytes())
	m.awaitCapacity(ctx, job) // The keys of a new pass use no memory before its first visit.
	if slices.ContainsFunc(chunks, func(c chunk) bool { return c.failed }) {
		return nil
	}
	in, err := m.load(ctx, job)
	if err != nil {
		return err // No chunk was visited, so the job can be repeated.
	}
	if len(chunks) > 0 && chunks[0].round.started {
		// Starting over may cost hours, so a transient error gets a few more attempts.
		err := in.failureOf(&chunks[0].run)
		if p.loadFailures++; object.MayRetry(err) && p.loadFailures < maxLoadFailures {
			return err
		}
	}
	p.loadFailures = 0
	p.queue = p.queue[len(chunks):]
	var outputs []output
	var visited []chunk
	for _, c := range chunks {
		out, err := m.compactChunk(ctx, in, &c)
		if err != nil {
			m.failRun(ctx, job, &c.run, err)
			continue
		}
		if c.written = out != nil; c.written {
			outputs = append(outputs, *out)
		}
		visited = append(visited, c)
	}
	newRound := p.requeue(visited)
	err = m.write(ctx, view, job, outputs, visited)
	if newRound {
		m.awaitWrites(ctx, 0) // The next round reads what this one has written.
	}
	return err
}

// requeue counts the visited chunks as pending, and returns their partitions to the queue if they have more. It reports
// whether any of them starts another round.
func (p *pass) requeue(visited []chunk) (newRound bool) {
	for _, c := range visited {
		c.pending++
		switch {
		case !c.last:
			p.queue = slices.Insert(p.queue, 0, c.compactor)
		case c.startNextRound():
			p.queue, newRound = append(p.queue, c.compactor), true
		default:
			c.scanned = true
		}
	}
	return newRound
}

// finishChunks applies the result of a job's write to its chunks, and notes the partitions that are now compacted. It
// returns writeErr if that is not nil.
func (m *Merger) finishChunks(ctx context.Context, chunks []chunk, committed map[uint64]*fsm.Segment, writeErr error) error {
	if writeErr != nil {
		for _, c := range chunks {
			c.failed = true
			if c.written && !object.MayRetry(writeErr) && !errors.Is(writeErr, object.ErrDenied) {
				m.delayAfterWrite(c.ID) // The cause may be its records, so other partitions go first.
			}
		}
		return writeErr
	}
	var finished []*compactor
	for _, c := range chunks {
		if s := committed[c.ID]; s != nil {
			c.replace(s)
		} else if c.written {
			c.failed = true
		}
		if c.pending--; c.scanned && c.pending == 0 && !c.failed {
			m.partitionDelays.reset(c.ID)
			finished = append(finished, c.compactor)
		}
	}
	return m.noteCompactions(ctx, finished)
}

// compactChunk visits a chunk, and returns what replaces it. It returns nil if the chunk stays as it is for now.
func (m *Merger) compactChunk(ctx context.Context, in *input, c *chunk) (*output, error) {
	if len(c.run.Inputs) == 0 {
		return nil, nil //nolint:nilnil // Having nothing to write is not an error.
	}
	batches, err := in.batches(ctx, &c.run)
	if err != nil {
		return nil, err
	}
	indexes := jobIndexes{m, in}
	hadAborted, err := c.removeAborted(ctx, indexes, &c.run, batches)
	if err == nil {
		err = c.visit(m.pass.keys, &c.run, batches)
	}
	// Rewriting a chunk that a later round visits again costs a write, but frees the memory of its bits.
	if err != nil || c.overflowed() && c.obsoleteBytes() <= m.cfg.Policy.MemoryBytes/16 {
		return nil, err
	}
	hadObsolete, err := c.remove(&c.run, batches)
	if err != nil {
		return nil, err
	}
	out, err := newOutput(ctx, in, c.run, batches)
	if err != nil {
		return nil, err
	}
	if hadMarkers, err := c.removeMarkers(ctx, indexes, out); err != nil || !hadAborted && !hadObsolete && !hadMarkers {
		return nil, err
	}
	return out, nil
}

// noteCompactions records in the metadata that the partitions are compacted.
func (m *Merger) noteCompactions(ctx context.Context, finished []*compactor) error {
	if len(finished) == 0 {
		return nil
	}
	if err := m.checkClock(ctx); err != nil { // It may have jumped during the upload.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	notes := make([]*metav1.Command, len(finished))
	for i, c := range finished {
		notes[i] = fsm.NewCommand(&metav1.NoteCompaction{
			PartitionId: c.ID, EndOffset: c.end, RemovedTombstonesEndOffset: c.tombstonesEnd, KeptTombstones: c.keptTombstones,
			TimeMs: clustertime.Now().UnixMilli(),
		})
	}
	for cmd := range fsm.Batches(fsm.FeatureLevelMerges, notes) {
		// A note is rejected if its topic was deleted or is no longer compacted, and is then not needed.
		_, err := m.cfg.Metadata.Propose(ctx, cmd)
		if _, rejected := errors.AsType[*fsm.Rejection](err); err != nil && !rejected {
			return fmt.Errorf("record the end of a compaction pass: %w", err)
		}
	}
	m.metrics.compactions.Add(float64(len(finished)))
	return m.cfg.Metadata.Barrier(ctx)
}
