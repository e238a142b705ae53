package timesync

import (
	"context"
	"slices"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

const (
	// queryTimeout limits the request for another node's time.
	queryTimeout = time.Second
	// maxRoundTrip is the age at which a response is ignored, because this process must have been paused.
	maxRoundTrip = 5 * queryTimeout
)

// survey is the result of one comparison of the clocks.
type survey struct {
	// nodes is the size of the cluster.
	nodes int
	// offsets holds how far the clock of each responding node is ahead of this node's, including this node's own 0.
	offsets []time.Duration
}

// majority returns the median offset of the nodes that agree, if they are a majority of the cluster. A majority of the
// responding nodes is not enough, because machines that boot together without a time source agree on a wrong date.
func (s survey) majority() (offset time.Duration, ok bool) {
	sorted, quorum := slices.Sorted(slices.Values(s.offsets)), s.nodes/2+1
	for i := 0; i+quorum <= len(sorted); i++ {
		// The difference of two offsets could overflow.
		if agreeing := sorted[i : i+quorum]; agreeing[quorum-1]/2-agreeing[0]/2 <= clustertime.Tolerance/2 {
			return agreeing[quorum/2], true
		}
	}
	return 0, false
}

// dissenters counts the responding nodes that disagree with this one.
func (s survey) dissenters() (n int) {
	for _, offset := range s.offsets {
		if offset.Abs() > clustertime.Tolerance {
			n++
		}
	}
	return n
}

// compare queries the other nodes concurrently. It returns as soon as a majority agrees, so that an unresponsive node
// delays nothing.
func (m *Monitor) compare(ctx context.Context) survey {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	var others []string
	for _, n := range m.cfg.View().Nodes() {
		if n.ID != m.cfg.NodeID {
			others = append(others, n.ID)
		}
	}
	s := survey{nodes: len(others) + 1, offsets: []time.Duration{0}}
	var mu sync.Mutex // guards s.offsets
	var wg sync.WaitGroup
	for _, nodeID := range others {
		wg.Go(func() {
			offset, ok := m.query(ctx, nodeID)
			if !ok {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			s.offsets = append(s.offsets, offset)
			if _, agreed := s.majority(); agreed {
				cancel()
			}
		})
	}
	wg.Wait()
	return s
}

// query returns how far a node's system clock is ahead of this node's, or false if the node does not tell its time.
func (m *Monitor) query(ctx context.Context, nodeID string) (offset time.Duration, ok bool) {
	client, err := m.cfg.Peers.Client(nodeID)
	if err != nil {
		return 0, false
	}
	sent := time.Now()
	status, err := replica.QueryStatus(ctx, client, &nodev1.Group{Metadata: true})
	now := time.Now()
	if err != nil || status.TimeMs == 0 || now.Round(0).Sub(sent.Round(0)).Abs() > maxRoundTrip {
		return 0, false
	}
	return time.UnixMilli(status.TimeMs).Sub(now), true
}
