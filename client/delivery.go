package client

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Reasons that concern queues. A request about a queue that does not exist fails with [ErrGroupNotFound].
const (
	// ErrQueueExists means that a queue with this name already exists.
	ErrQueueExists Reason = "QUEUE_EXISTS"
	// ErrWrongGroupType means that the name of a queue was used for a consumer group, or the reverse.
	ErrWrongGroupType Reason = "WRONG_GROUP_TYPE"
	// ErrQueueFull means that a queue has too many unsettled records for a redrive to continue.
	ErrQueueFull Reason = "QUEUE_FULL"
	// ErrAlreadySettled means that the record will not be delivered again. An earlier attempt of the same request may
	// have settled it.
	ErrAlreadySettled Reason = "ALREADY_SETTLED"
	// ErrLockLost means that the lock of a delivery has expired or was released, or that the queue was reset.
	ErrLockLost Reason = "LOCK_LOST"
)

const (
	queuesUnsupported = "this node is too old to support queues"
	// maxDeliveriesPerRequest is the nodes' limit for Receive and for Settle.
	maxDeliveriesPerRequest = 10_000
	maxReceiveWait          = 20 * time.Second
)

// DeliverAtHeader is the key of the header that holds a record's due time, in milliseconds since the Unix epoch.
const DeliverAtHeader = "streamhouse-deliver-at"

// DeliverAt returns a header that keeps queues from delivering its record before t. It affects only queues with the
// config share.delay.enable=true. Other consumers see the record immediately.
func DeliverAt(t time.Time) Header {
	roundedUp := t.Add(time.Millisecond - 1).UnixMilli()
	return Header{Key: DeliverAtHeader, Value: strconv.AppendInt(nil, max(roundedUp, 0), 10)}
}

// Delivery is a record that a queue has locked for its receiver.
type Delivery struct {
	Record

	// DeliveryCount is 1 for the first delivery of the record, and for the first one after a redrive.
	DeliveryCount int
	// Receipt identifies this delivery to [Client.Settle].
	Receipt string
	// LockDuration is how long the lock lasts unless it is renewed.
	LockDuration time.Duration
	// Suspect reports that the record's previous delivery ended with a crash or an expired lock, so the record may be one
	// that crashes its workers.
	Suspect bool
	// Isolated reports that this delivery is suspect, and the record's last. A process should hold no
	// other suspect delivery at the same time.
	Isolated bool
}

// ReceiveOptions configures [Client.Receive]. A field's zero value selects its default.
type ReceiveOptions struct {
	// MaxRecords limits the records, to at most 10,000. The default is 1.
	MaxRecords int
	// MaxBytes roughly limits the size of the records. The first record may exceed it. The default is 1 MiB.
	MaxBytes int
	// MaxWait is how long to wait while there is no record, at most 20 s. By default, Receive does not wait.
	MaxWait time.Duration
	// Worker is an optional name of at most 128 bytes, which operators see as the holder of the records.
	Worker string
	// SkipIsolated passes over the records whose deliveries would be isolated. Set it while you hold a suspect [Delivery].
	SkipIsolated bool
	// SkipSuspect passes over the records whose deliveries would be suspect. Set it while you hold an isolated [Delivery].
	SkipSuspect bool
}

// Receive locks records of a queue and returns them. It returns no records and no error if none became available in
// time. The caller must pass each delivery to [Client.Settle] before its lock expires. Most applications use a [Worker]
// instead.
//
// If ctx is canceled or the response is lost, records may stay locked until their locks expire, which counts as a
// delivery. Receive therefore waits for at most half of the time until the context's deadline.
func (c *Client) Receive(ctx context.Context, queue string, opts ReceiveOptions) ([]Delivery, error) {
	wait := min(opts.MaxWait, maxReceiveWait)
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, 2*max(wait, 0)+c.cfg.RequestTimeout)
		defer cancel()
	}
	deadline, _ := ctx.Deadline()
	res, err := call(ctx, c, nonIdempotent, func(ctx context.Context, n *conn) (*streamhousev1.ReceiveResponse, error) {
		res, err := n.api().Receive(ctx, &streamhousev1.ReceiveRequest{
			Queue: queue, MaxRecords: int32(min(opts.MaxRecords, maxDeliveriesPerRequest)), MaxBytes: int32(min(opts.MaxBytes, maxMessageBytes/2)),
			MaxWaitMs: min(wait, max(time.Until(deadline)/2, 0)).Milliseconds(), Worker: opts.Worker,
			SkipIsolated: opts.SkipIsolated || opts.SkipSuspect, SkipSuspect: opts.SkipSuspect, // Older nodes know only the first.
		})
		if retryable(err, idempotent) { // Even if this call cannot retry, the next one should avoid the node.
			c.rotateFrom(n)
		}
		return res, err
	})
	if err != nil {
		return nil, explainUnimplemented(err, queuesUnsupported)
	}
	out := make([]Delivery, len(res.GetDeliveries()))
	for i, d := range res.GetDeliveries() {
		out[i] = deliveryFrom(d)
		c.metrics.consumed.of(d.GetTopic()).Inc()
		c.metrics.consumedBytes.of(d.GetTopic()).Add(float64(out[i].payloadBytes()))
	}
	return out, nil
}

func deliveryFrom(d *streamhousev1.Delivery) Delivery {
	in := d.GetRecord()
	r := Record{
		Topic: d.GetTopic(), Partition: d.GetPartition(), Offset: in.GetOffset(), Timestamp: time.UnixMilli(in.GetTimestampMs()),
		Key: in.GetKey(), Value: in.GetValue(),
	}
	for _, h := range in.GetHeaders() {
		r.Headers = append(r.Headers, Header{Key: h.GetKey(), Value: h.GetValue()})
	}
	return Delivery{
		Record: r, DeliveryCount: int(d.GetDeliveryCount()), Receipt: d.GetReceipt(), Isolated: d.GetIsolated(),
		Suspect: d.GetSuspect() || d.GetIsolated(), LockDuration: time.Duration(d.GetLockDurationMs()) * time.Millisecond,
	}
}

// SettleAction says what happens to a delivered record.
type SettleAction string

// The actions of a [Settlement].
const (
	// SettleAccept means that the record was processed. It is not delivered again.
	SettleAccept SettleAction = "accept"
	// SettleRelease delivers the record again after the queue's backoff, or makes it a dead letter at the delivery limit.
	SettleRelease SettleAction = "release"
	// SettleReject makes the record a dead letter immediately. A queue without a dead-letter topic drops it.
	SettleReject SettleAction = "reject"
	// SettleRenew restarts the lock with its full duration.
	SettleRenew SettleAction = "renew"
)

// Settlement is the action for one delivery.
type Settlement struct {
	// Receipt is the receipt of the [Delivery].
	Receipt string
	// Action says what happens to the record.
	Action SettleAction
	// Delay, if not nil, replaces the queue's backoff for a release.
	Delay *time.Duration
}

func (s Settlement) proto() *streamhousev1.Settlement {
	action := streamhousev1.SettleAction_value["SETTLE_ACTION_"+strings.ToUpper(string(s.Action))]
	out := &streamhousev1.Settlement{Receipt: s.Receipt, Action: streamhousev1.SettleAction(action)}
	if s.Delay != nil {
		out.DelayMs = new(nonzeroMilliseconds(*s.Delay))
	}
	return out
}

// SettleResult is the outcome of one [Settlement].
type SettleResult struct {
	// Err is nil on success. [ErrAlreadySettled] and [ErrLockLost] are final. If the partition was unavailable, the
	// outcome is unknown, and it is safe to repeat the settlement.
	Err error
	// LockDuration is how long the lock lasts after a renewal.
	LockDuration time.Duration
	// MaybeApplied reports that an attempt had an unknown outcome. It may have succeeded, and be the cause of
	// ErrAlreadySettled or, for a release, of ErrLockLost.
	MaybeApplied bool
}

func (r *SettleResult) noteAttempt(err error) {
	if e, ok := errors.AsType[*Error](err); ok && e.NotSent {
		return
	}
	r.MaybeApplied = r.MaybeApplied || err != nil && !notWritten(err)
}

// Settle accepts, releases, rejects or renews up to 10,000 deliveries, and returns a result for each, in order. It
// retries those whose partitions are unavailable until the deadline. It returns an error only if it has no results.
func (c *Client) Settle(ctx context.Context, queue string, settlements ...Settlement) ([]SettleResult, error) {
	if len(settlements) == 0 {
		return nil, nil
	}
	results, err := c.settle(ctx, queue, settlements)
	if err != nil {
		return nil, err
	}
	return results, nil
}

// settle is like Settle, but also returns results with an error. Only their MaybeApplied is then set.
func (c *Client) settle(ctx context.Context, queue string, settlements []Settlement) ([]SettleResult, error) {
	results, pending := make([]SettleResult, len(settlements)), make([]int, len(settlements))
	for i := range pending {
		pending[i] = i
	}
	responded := false
	_, err := call(ctx, c, idempotent, func(ctx context.Context, n *conn) (none struct{}, _ error) {
		req := &streamhousev1.SettleRequest{Queue: queue}
		for _, i := range pending {
			req.Settlements = append(req.Settlements, settlements[i].proto())
		}
		res, err := n.api().Settle(ctx, req)
		if err == nil && len(res.GetResults()) != len(pending) {
			err = &Error{Code: codes.Internal, Message: n.addr + " did not return one result for each settlement"}
		}
		if err != nil {
			for _, i := range pending {
				results[i].noteAttempt(err)
			}
			return none, err
		}
		responded = true
		for i, r := range res.GetResults() {
			out := &results[pending[i]]
			out.Err, out.LockDuration = fromProto(r.GetError()), time.Duration(r.GetLockDurationMs())*time.Millisecond
			out.noteAttempt(out.Err)
		}
		pending = slices.DeleteFunc(pending, func(i int) bool { return !retryable(results[i].Err, idempotent) })
		if len(pending) > 0 {
			return none, results[pending[0]].Err
		}
		return none, nil
	})
	if !responded {
		return results, explainUnimplemented(err, queuesUnsupported)
	}
	return results, nil
}
