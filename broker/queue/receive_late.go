package queue

import (
	"context"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
)

// lateResponseTimeout is how long a request for locks continues after its caller has given up.
const lateResponseTimeout = 5 * time.Second

// lockAt locks records at a leader. If ctx ends first, the request continues in the background, and its records are refunded.
// Canceling it would discard a response that is on its way, whose records would stay locked and lose a delivery.
func (s *Service) lockAt(ctx context.Context, t routing.Target, req *nodev1.LockRecordsRequest) ([]*nodev1.LockedRecords, error) {
	if t.NodeID == s.cfg.NodeID || ctx.Err() != nil {
		return t.LockRecords(ctx, req)
	}
	type response struct {
		locks []*nodev1.LockedRecords
		err   error
	}
	responded := make(chan response, 1)
	requestCtx, cancelRequest := context.WithCancel(context.WithoutCancel(ctx))
	s.background.Go(func() {
		defer cancelRequest()
		locks, err := t.LockRecords(requestCtx, req)
		responded <- response{locks, err}
	})
	select {
	case res := <-responded:
		return res.locks, res.err
	case <-ctx.Done():
	}
	s.background.Go(func() {
		lateCtx, cancel := s.reader.Polls().WithTimeout(requestCtx, lateResponseTimeout)
		defer cancel()
		<-lateCtx.Done()
		cancelRequest()
		s.refund(ctx, req.GetFrom().GetQueue(), (<-responded).locks...)
	})
	return nil, ctx.Err()
}

// Wait waits for the work that requests have left in the background. Call it after the listeners have stopped. It returns
// promptly once the broker's long polls have been ended.
func (s *Service) Wait() { s.background.Wait() }
