package client

import (
	"context"
	"sync"
	"time"
)

// settler combines the concurrent settlements of a worker into requests. Each lane has one request in flight, and the
// settlements that arrive meanwhile form the next one.
type settler struct {
	c       *Client
	queue   string
	senders sync.WaitGroup

	mu sync.Mutex
	// lanes has an entry for each lane whose sender is running.
	lanes map[settleLane][]pendingSettlement
}

// settleLane identifies the settlements that may share a request. A response waits for its slowest shard, so shards have
// separate lanes, and one without a leader delays no other. Renewals need no commit, and do not wait for one.
type settleLane struct {
	shard uint32
	// partition is set only while the shard is unknown.
	partition TopicPartition
	renew     bool
}

type pendingSettlement struct {
	Settlement

	timeout time.Duration
	result  chan<- SettleResult
}

func newSettler(c *Client, queue string) *settler {
	return &settler{c: c, queue: queue, lanes: make(map[settleLane][]pendingSettlement)}
}

// settle adds a settlement to the next request of its lane, and waits for the result or for the end of ctx.
func (s *settler) settle(ctx context.Context, tp TopicPartition, settlement Settlement, timeout time.Duration) SettleResult {
	lane := settleLane{renew: settlement.Action == SettleRenew}
	var known bool
	if lane.shard, known = s.c.cachedShard(tp); !known {
		lane.partition = tp
	}
	result := make(chan SettleResult, 1)
	s.mu.Lock()
	pending, running := s.lanes[lane]
	s.lanes[lane] = append(pending, pendingSettlement{settlement, timeout, result})
	s.mu.Unlock()
	if !running {
		s.senders.Go(func() {
			for batch := s.next(lane); len(batch) > 0; batch = s.next(lane) {
				s.send(context.WithoutCancel(ctx), batch)
			}
		})
	}
	select {
	case res := <-result:
		return res
	case <-ctx.Done():
		return SettleResult{Err: ctx.Err()}
	}
}

// next takes the settlements of a lane's next request. If there are none, the lane's sender must stop.
func (s *settler) next(lane settleLane) []pendingSettlement {
	s.mu.Lock()
	defer s.mu.Unlock()
	pending := s.lanes[lane]
	if len(pending) == 0 {
		delete(s.lanes, lane)
		return nil
	}
	n := min(len(pending), maxDeliveriesPerRequest)
	s.lanes[lane] = pending[n:]
	return pending[:n]
}

func (s *settler) send(ctx context.Context, batch []pendingSettlement) {
	var timeout time.Duration
	settlements := make([]Settlement, len(batch))
	for i, p := range batch {
		settlements[i], timeout = p.Settlement, max(timeout, p.timeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := s.c.settle(ctx, s.queue, settlements)
	for i, p := range batch {
		if err != nil {
			results[i].Err = err
		}
		p.result <- results[i]
	}
}
