package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// runNative receives records through random nodes, and processes each response concurrently with the next requests.
func (w *worker) runNative(ctx context.Context) {
	for w.x.plan.Steady && w.x.feeding(ctx) {
		think(ctx, w.r, 100*time.Millisecond)
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	for ; !w.x.stopping(ctx); think(ctx, w.r, 80*time.Millisecond) {
		records, wait := w.randomLimits()
		attemptCtx, cancel := w.attemptContext(ctx)
		tasks := w.receive(attemptCtx, w.x.clients[w.r.IntN(nodes)], records, wait)
		cancel()
		handler := *w
		handler.r = rand.New(rand.NewPCG(w.r.Uint64(), 0))
		handlers.Go(func() { handler.handle(ctx, tasks) })
	}
}

// attemptContext cancels some requests while their step is being committed.
func (w *worker) attemptContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if w.r.IntN(20) == 0 && !w.x.draining.Load() {
		return context.WithTimeout(ctx, time.Duration(w.r.Int64N(int64(4*time.Millisecond))))
	}
	return context.WithTimeout(ctx, nativeTimeout)
}

func (w *worker) handle(ctx context.Context, tasks []task) {
	settle := func(tasks []task) {
		for len(tasks) > 0 && !w.x.stopping(ctx) {
			attemptCtx, cancel := w.attemptContext(ctx)
			tasks = w.settle(attemptCtx, w.x.clients[w.r.IntN(nodes)], tasks)
			cancel()
			if len(tasks) > 0 {
				think(ctx, w.r, retryInterval)
			}
		}
	}
	for i, t := range tasks {
		if t.action == history.Release && w.r.IntN(4) == 0 {
			tasks[i].delay = time.Duration(1+w.r.IntN(600)) * time.Millisecond
		}
	}
	if w.process(ctx, tasks, settle) {
		settle(tasks)
	}
}

// receive makes one attempt to receive records.
func (w *worker) receive(ctx context.Context, nc *nodeClient, records int32, wait time.Duration) []task {
	op := w.q.Receive(w.name, nil, w.x.sample(w.q))
	resp, err := nc.queues.Receive(ctx, &streamhousev1.ReceiveRequest{Queue: w.q.Name, MaxRecords: records, MaxWaitMs: wait.Milliseconds(), Worker: w.name})
	if err != nil {
		w.x.trace.Event(w.name, "failed to receive from %s: %v", nc.node, err)
		w.inspect(errorReason(err), err)
		op.Unknown()
		return nil
	}
	var deliveries []*history.Delivery
	for _, d := range resp.GetDeliveries() {
		deliveries = append(deliveries, &history.Delivery{
			Partition: history.Partition{Topic: d.GetTopic(), Number: d.GetPartition()}, Count: int(d.GetDeliveryCount()),
			Record: history.Record{Offset: d.GetRecord().GetOffset(), Value: string(d.GetRecord().GetValue())},
		})
	}
	tasks := w.received(op, nativeDeliveries, deliveries)
	for i, d := range resp.GetDeliveries() {
		tasks[i].receipt = d.GetReceipt()
	}
	return tasks
}

// settle makes one attempt, and returns the tasks whose outcome is unknown.
func (w *worker) settle(ctx context.Context, nc *nodeClient, tasks []task) (remaining []task) {
	req := &streamhousev1.SettleRequest{Queue: w.q.Name}
	for _, t := range tasks {
		s := &streamhousev1.Settlement{Receipt: t.receipt, Action: streamhousev1.SettleAction(t.action)}
		if t.delay > 0 {
			s.DelayMs = new(t.delay.Milliseconds())
		}
		req.Settlements = append(req.Settlements, s)
	}
	ops := w.attempt(tasks)
	resp, requestErr := nc.queues.Settle(ctx, req)
	w.inspect(errorReason(requestErr), requestErr)
	for i, t := range tasks {
		err := requestErr
		if err == nil {
			err = w.errorOf(resp.GetResults()[i].GetError())
		}
		if !w.settled(t, ops[i], err) {
			remaining = append(remaining, t)
		}
	}
	return remaining
}

func (w *worker) errorOf(e *streamhousev1.Error) error {
	switch why := strings.TrimPrefix(e.GetReason().String(), "ERROR_REASON_"); {
	case e == nil:
		return nil
	case why == "LOCK_LOST":
		return errLockLost
	case why == "ALREADY_SETTLED":
		return errAlreadySettled
	default:
		err := fmt.Errorf("%s: %s", why, e.GetMessage())
		w.inspect(why, err)
		return err
	}
}

// inspect records an error that would stop a real worker, although its requests are valid and its queue is never deleted.
func (w *worker) inspect(why string, err error) {
	if strings.HasSuffix(why, "_NOT_FOUND") || slices.Contains([]string{"MOVED", "INVALID_FIELD", "OFFSET_OUT_OF_RANGE", "FEATURE_LEVEL_TOO_LOW"}, why) {
		w.x.h.WrongError(w.name, history.Partition{Topic: w.q.Name, Number: -1}, err)
	}
}
