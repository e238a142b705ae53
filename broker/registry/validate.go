package registry

import (
	"context"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// observeTimeout limits how long a request is observed. Its remaining records are accepted unchecked.
	observeTimeout = 250 * time.Millisecond
	// The deadline is checked at the start of each batch, and after every deadlineRecords records or deadlineBytes bytes.
	deadlineRecords = 64
	deadlineBytes   = 64 << 10
	// syncBackoff is how long validators do not wait for a metadata leader that has failed to respond.
	syncBackoff = 3 * time.Second
	// maxListedRecords limits the invalid records that the errors of one request list. Beyond it, the validation of a
	// batch ends at its first invalid record.
	maxListedRecords = 100
)

// Validator validates the records of one produce request, one batch at a time. It waits for the metadata leader at most
// once. It is not safe for concurrent use.
type Validator struct {
	r *Registry

	// synced is set once the request has taken its barrier.
	synced bool
	// observeUntil is zero until the request reaches a topic in the mode observe.
	observeUntil time.Time
	listed       int

	topic      *fsm.Topic
	rules      fsm.SchemaValidation
	key, value part

	// The state of the current batch.
	ctx     context.Context // record.Inspector has no context parameter
	counts  Counts
	invalid []InvalidRecord
	stopped bool
	// bytes counts the keys and values since the last check of the deadline.
	bytes int
	// unavailable is the reason why a record could not be checked.
	unavailable error
}

var _ record.Inspector = (*Validator)(nil)

// NewValidator returns the Validator for one request.
func (r *Registry) NewValidator() *Validator { return &Validator{r: r} }

// Begin starts a batch of a topic. The caller passes each record to Inspect or InspectRecord, and then calls End.
func (v *Validator) Begin(ctx context.Context, t *fsm.Topic, rules fsm.SchemaValidation) {
	if v.topic != t {
		v.topic, v.rules = t, rules
		v.key, v.value = part{name: "key", strategy: rules.Key}, part{name: "value", strategy: rules.Value}
	}
	v.ctx, v.counts, v.invalid, v.stopped, v.unavailable = ctx, Counts{}, nil, false, nil
	if v.observes() && v.observeUntil.IsZero() {
		v.observeUntil = time.Now().Add(observeTimeout)
	}
	v.checkDeadline()
}

// Inspect validates a record of a batch that a client has built.
func (v *Validator) Inspect(index int32, key, value []byte, headers record.EncodedHeaders) {
	var keyHeader, valueHeader []byte
	if len(headers) > 0 && v.rules.Key != "" {
		keyHeader = headers.Last(schema.KeyHeader)
	}
	if len(headers) > 0 && v.rules.Value != "" {
		valueHeader = headers.Last(schema.ValueHeader)
	}
	v.inspect(index, key, keyHeader, value, valueHeader)
}

// InspectRecord validates a record that is not in a batch yet.
func (v *Validator) InspectRecord(index int32, r *record.Record) {
	var keyHeader, valueHeader []byte
	for _, h := range r.Headers {
		switch h.Key {
		case schema.KeyHeader:
			keyHeader = h.Value
		case schema.ValueHeader:
			valueHeader = h.Value
		}
	}
	v.inspect(index, r.Key, keyHeader, r.Value, valueHeader)
}

// End returns the results of the batch's records, and an error if the batch must not be stored. The error is an
// *InvalidRecordsError, or has the retriable reason NO_LEADER or DEADLINE_EXCEEDED. It is always nil in the mode observe.
func (v *Validator) End() (Counts, error) {
	switch {
	case v.observes():
		return v.counts, nil
	case len(v.invalid) > 0:
		return v.counts, &InvalidRecordsError{Records: v.invalid}
	default:
		return v.counts, v.unavailable
	}
}

func (v *Validator) observes() bool { return v.rules.Mode == fsm.ValidationObserve }

func (v *Validator) inspect(index int32, key, keyHeader, value, valueHeader []byte) {
	if (index%deadlineRecords == deadlineRecords-1 || v.bytes >= deadlineBytes) && !v.stopped {
		v.checkDeadline()
	}
	v.bytes += len(key) + len(value)
	if v.stopped {
		v.counts[Unchecked]++
		return
	}
	if key != nil && v.key.strategy != "" {
		if f := v.check(&v.key, key, keyHeader); f != nil {
			v.fail(index, &v.key, f)
			return
		}
	}
	if value != nil && v.value.strategy != "" {
		if f := v.check(&v.value, value, valueHeader); f != nil {
			v.fail(index, &v.value, f)
			return
		}
	}
	v.counts[Valid]++
}

func (v *Validator) fail(index int32, p *part, f *failure) {
	v.counts[f.result]++
	switch {
	case v.observes():
	case f.result == Unchecked:
		v.stopped, v.unavailable = true, f.err
	default:
		v.invalid = append(v.invalid, InvalidRecord{Index: index, Result: f.result, Message: v.explain(p, f)})
		v.listed++
		v.stopped = v.listed >= maxListedRecords
	}
}

// checkDeadline stops the batch if the request has run out of time.
func (v *Validator) checkDeadline() {
	v.bytes = 0
	if v.observes() {
		v.stopped = time.Now().After(v.observeUntil)
	} else if v.ctx.Err() != nil {
		v.stopped, v.unavailable = true, errOutOfTime(v.ctx)
	}
}

// waitContext returns the context for waiting on the leader or on a parser.
func (v *Validator) waitContext() (context.Context, context.CancelFunc) {
	if v.observes() {
		return context.WithDeadline(v.ctx, v.observeUntil)
	}
	return context.WithTimeout(v.ctx, leaderTimeout)
}

var errCannotSync = reason.Sentinel(reason.NoLeader,
	"cannot validate a record: this node does not know its schema ID in the topic's subject, and cannot reach the metadata leader")

// sync takes the request's barrier, unless it has been taken. One is enough, because the producer has registered all of
// its schemas before it sent the request.
//
// The wait delays all later requests of the connection, even those for other topics. After the leader has failed to
// respond, the node's validators therefore fail at once for a while.
func (v *Validator) sync() error {
	if v.synced {
		return nil
	}
	if time.Now().UnixNano() < v.r.skipSyncUntil.Load() {
		return errCannotSync
	}
	request, cancel := v.waitContext()
	defer cancel()
	if request.Err() != nil {
		return errOutOfTime(request)
	}
	ctx, cancel := context.WithTimeout(request, staleAfter)
	defer cancel()
	err := v.r.meta.Barrier(ctx)
	switch {
	case err == nil:
		v.synced = true
		return nil
	case v.ctx.Err() != nil:
		return errOutOfTime(v.ctx)
	case v.observes(): // Its wait is too short to prove that the leader is unavailable.
		v.observeUntil = time.Now()
		return errCannotSync
	default:
		v.r.skipSyncUntil.Store(time.Now().Add(syncBackoff).UnixNano())
		return errCannotSync
	}
}

func errOutOfTime(ctx context.Context) error {
	return fmt.Errorf("the request ended during schema validation; send smaller batches: %w", ctx.Err())
}
