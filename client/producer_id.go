package client

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// initProducerTimeout is the timeout of one InitProducer request. The sender repeats the request until the delivery
// timeout expires.
const initProducerTimeout = 5 * time.Second

// startInitProducerLocked requests a producer ID or a new epoch for q in the background, so that the shard's other
// queues keep sending. q must have no batches in flight. The sender is woken when the request completes.
func (s *sender) startInitProducerLocked(q *queue) {
	q.initPending = true
	req := &streamhousev1.InitProducerRequest{}
	if q.producerID >= 0 {
		req.ProducerId, req.ProducerEpoch = q.producerID, q.epoch
	}
	s.p.wg.Go(func() { s.initProducer(q, req) })
}

func (s *sender) initProducer(q *queue, req *streamhousev1.InitProducerRequest) {
	ctx, cancel := context.WithTimeout(s.p.ctx, initProducerTimeout)
	defer cancel()
	res, err := request(ctx, s.p.c, idempotent, api.InitProducer, req)
	s.p.mu.Lock()
	defer s.p.mu.Unlock()
	defer q.wakeLocked()
	q.initPending, q.initErr = false, err
	if err != nil {
		q.initFailures++
		q.notBefore = time.Now().Add(backoffAfter(q.initFailures))
		return
	}
	q.initFailures = 0
	if s.p.producerID < 0 && q.producerID < 0 { // An evicted topic may have used the ID that q already had.
		s.p.producerID = res.GetProducerId()
	}
	q.startEpoch(res.GetProducerId(), res.GetProducerEpoch())
}
