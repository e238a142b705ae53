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
	// getTimeout limits one GET request.
	getTimeout = 2 * time.Minute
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
}

// newInput assigns a part of buffer to each range that the job reads.
func newInput(job *Job, buffer []byte) *input {
	in := &input{pieces: make(map[string][]piece), failed: make(map[string]error)}
	for i := range job.Runs {
		for _, s := range job.Runs[i].Inputs {
			if s.SizeBytes > 0 || s.Transactions.HasOpen || s.Transactions.HasAborted {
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
	all := make([][]record.Batch, len(run.Inputs))
	for i := range run.Inputs {
		s := &run.Inputs[i]
		data, err := segment.ReadAll(ctx, in, s.Ref(run.ID))
		if err == nil {
			all[i], err = record.SplitStored(data)
		}
		if err != nil {
			return nil, &sourceError{s.Object, err}
		}
	}
	return all, nil
}

// load reads the input of a job, which is valid until the next call. If an object is missing, denied or truncated, the runs
// in that object fail later, and the others are not affected. Any other error may affect the whole object store, so load
// stops and returns it as a *sourceError.
func (m *Merger) load(ctx context.Context, job *Job) (*input, error) {
	if int64(cap(m.buffer)) < job.bytes {
		m.buffer = nil                                 // Let the collector free the old buffer first.
		m.buffer = make([]byte, job.bytes+job.bytes/8) // The next job is often slightly larger.
	}
	in := newInput(job, m.buffer)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(parallelGets)
	for _, name := range job.Sources {
		for _, pieces := range groupIntoGets(in.pieces[name]) {
			eg.Go(func() error {
				err := m.get(ctx, job.Reason, name, pieces)
				if err == nil {
					return nil
				}
				if !affectsOnlyObject(err) {
					return &sourceError{name, err}
				}
				in.mu.Lock()
				defer in.mu.Unlock()
				in.failed[name] = err
				return nil
			})
		}
	}
	return in, eg.Wait()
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
	if err := m.pacer.wait(ctx, length); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, getTimeout)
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
