package merge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// maxGetBytes limits the size of one GET request, which is the unit in which reads are paced.
	maxGetBytes = 4 << 20
	// maxSkippedBytes is the largest distance between two ranges that share a GET request.
	maxSkippedBytes = 256 << 10
	// parallelGets is the number of GET requests in flight.
	parallelGets = 4
	// A GET request may take minGetTimeout, and the time for its bytes at minGetBytesPerSecond. The limit is tight because
	// all other jobs wait for a request that hangs.
	minGetTimeout        = 10 * time.Second
	minGetBytesPerSecond = 32 << 10
)

// sourceError means that an object cannot be read.
type sourceError struct {
	object string
	err    error
}

func (e *sourceError) Error() string { return fmt.Sprintf("read object %s: %v", e.object, e.err) }
func (e *sourceError) Unwrap() error { return e.err }

// piece is a range of an object in memory.
type piece struct {
	position int64
	data     []byte
}

func (p piece) end() int64 { return p.position + int64(len(p.data)) }

// input holds the segments and indexes of a job in memory. Reading them together takes a few requests for each source,
// however many partitions the job has.
type input struct {
	pieces map[string][]piece // by object, in order of their positions

	mu     sync.Mutex
	failed map[string]error // by object
	// abandoned holds the objects whose remaining requests are not sent, because all of their runs have failed.
	abandoned map[string]bool
}

// newInput assigns a part of buffer to each range that the job reads.
func newInput(job *Job, buffer []byte) *input {
	in := &input{pieces: make(map[string][]piece), failed: make(map[string]error)}
	for i := range job.Runs {
		for _, s := range job.Runs[i].Inputs {
			if needsLoading(&s) {
				data, index := buffer[:s.SizeBytes], buffer[s.SizeBytes:storedBytes(&s)]
				if len(data) > 0 {
					in.pieces[s.Object] = append(in.pieces[s.Object], piece{int64(s.Position), data})
				}
				in.pieces[s.Object] = append(in.pieces[s.Object], piece{int64(s.IndexPosition), index})
				buffer = buffer[storedBytes(&s):]
			}
		}
	}
	for _, pieces := range in.pieces {
		slices.SortFunc(pieces, func(a, b piece) int { return cmp.Compare(a.position, b.position) })
	}
	return in
}

// ReadRange implements segment.RangeReader for exactly the ranges that the job has loaded.
func (in *input) ReadRange(_ context.Context, name string, offset, length int64) ([]byte, error) {
	if err := in.failed[name]; err != nil {
		return nil, err
	}
	pieces := in.pieces[name]
	i := sort.Search(len(pieces), func(i int) bool { return pieces[i].position >= offset })
	if i == len(pieces) || pieces[i].position != offset || int64(len(pieces[i].data)) != length {
		return nil, fmt.Errorf("%w: the index describes %d bytes at position %d, but the manifest does not", segment.ErrCorrupt, length, offset)
	}
	return pieces[i].data, nil
}

// batches verifies the segments of a run, and returns the batches of each. The error is a *sourceError.
func (in *input) batches(ctx context.Context, run *Run) ([][]record.Batch, error) {
	if err := in.failureOf(run); err != nil {
		return nil, err
	}
	all := make([][]record.Batch, len(run.Inputs))
	for i := range run.Inputs {
		s := &run.Inputs[i]
		data, err := segment.ReadAll(ctx, in, s.Ref(run.ID))
		if err == nil {
			all[i], err = record.SplitVerified(data) // ReadAll has verified the CRC of each batch.
		}
		if err != nil {
			return nil, &sourceError{s.Object, err}
		}
	}
	return all, nil
}

// failureOf returns a *sourceError if an object of the run could not be loaded.
func (in *input) failureOf(run *Run) error {
	for i := range run.Inputs {
		if s := &run.Inputs[i]; needsLoading(s) && in.failed[s.Object] != nil {
			return &sourceError{s.Object, in.failed[s.Object]}
		}
	}
	return nil
}

func needsLoading(s *fsm.Segment) bool {
	return s.SizeBytes > 0 || s.Transactions.HasOpen || s.Transactions.HasAborted
}

// fail records that an object of the job cannot be read.
func (in *input) fail(job *Job, name string, err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.failed[name] = err
	in.abandoned = make(map[string]bool)
	for _, source := range job.Sources {
		in.abandoned[source] = true
	}
	for i := range job.Runs {
		if run := &job.Runs[i]; in.failureOf(run) == nil {
			for j := range run.Inputs {
				delete(in.abandoned, run.Inputs[j].Object)
			}
		}
	}
}

func (in *input) isAbandoned(name string) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.abandoned[name]
}

// bufferBytes returns the size of a new buffer for a job. The next job, which reuses it, is often slightly larger.
func bufferBytes(job *Job) int64 { return job.bytes + job.bytes/8 }

// load reads the input of a job, which is valid until the next call. If an object is unreadable, the runs in that object
// fail later, and the others are not affected. load returns an error only if the whole object store is failing.
func (m *Merger) load(ctx context.Context, job *Job) (*input, error) {
	if int64(cap(m.buffer)) < job.bytes {
		m.buffer = nil // Let the collector free the old buffer first.
		m.buffer = make([]byte, bufferBytes(job))
	}
	in := newInput(job, m.buffer)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(parallelGets)
	for _, name := range job.Sources {
		for _, pieces := range groupIntoGets(in.pieces[name]) {
			eg.Go(func() error {
				if in.isAbandoned(name) {
					return nil
				}
				err := m.get(ctx, job.Reason, name, pieces)
				if err == nil {
					return nil
				}
				if !m.blamesObject(ctx, err) {
					return &sourceError{name, err}
				}
				in.fail(job, name, err)
				return nil
			})
		}
	}
	return in, eg.Wait()
}

// blamesObject reports whether a read has failed because of its object. An object can fail with the same errors as the
// whole store, for example if it has lost its read quorum, so only a request for another object tells them apart.
func (m *Merger) blamesObject(ctx context.Context, err error) bool {
	if affectsOnlyObject(err) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, minGetTimeout)
	defer cancel()
	return ctx.Err() == nil && m.cfg.CheckStore(ctx) == nil
}

// affectsOnlyObject reports whether err may be caused by the object that was read. That includes a denial, for example if
// the object is archived or its encryption key is disabled.
func affectsOnlyObject(err error) bool {
	return errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrDenied) || errors.Is(err, segment.ErrCorrupt)
}

// groupIntoGets returns the pieces that each GET request fills. It splits large pieces and combines close ones.
func groupIntoGets(pieces []piece) (gets [][]piece) {
	for _, whole := range pieces {
		position := whole.position
		for data := range slices.Chunk(whole.data, maxGetBytes) {
			p := piece{position, data}
			position = p.end()
			if n := len(gets); n > 0 && canJoin(gets[n-1], p) {
				gets[n-1] = append(gets[n-1], p)
			} else {
				gets = append(gets, []piece{p})
			}
		}
	}
	return gets
}

func canJoin(get []piece, p piece) bool {
	skipped := p.position - get[len(get)-1].end()
	return skipped >= 0 && skipped <= maxSkippedBytes && p.end()-get[0].position <= maxGetBytes
}

// get fills the pieces with one request, and discards the bytes between them.
func (m *Merger) get(ctx context.Context, reason Reason, name string, pieces []piece) error {
	position := pieces[0].position
	length := pieces[len(pieces)-1].end() - position
	if err := m.pace(ctx, length); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, minGetTimeout+time.Duration(length/minGetBytesPerSecond)*time.Second)
	defer cancel()
	body, err := m.cfg.Bucket.Get(ctx, name, position, length)
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }() // A close error does not affect the bytes that were read.
	for _, p := range pieces {
		if _, err = io.CopyN(io.Discard, body, p.position-position); err == nil {
			_, err = io.ReadFull(body, p.data)
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF { //nolint:errorlint // The bucket wraps these errors if a connection breaks.
			return fmt.Errorf("%w: the object ends before position %d", segment.ErrCorrupt, p.end())
		}
		if err != nil {
			return err
		}
		position = p.end()
	}
	m.metrics.bytes.WithLabelValues(reason.String(), "read").Add(float64(length))
	return nil
}
