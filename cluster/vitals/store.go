package vitals

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const storeProbeInterval = 2 * time.Second

// probeStore probes the object store while any node has trouble with it, until ctx is done. The nodes' own requests cannot
// be compared, because an idle node would look healthy in a general outage. A healthy cluster sends no probes.
func (m *Monitor) probeStore(ctx context.Context) {
	failed := false
	for pause.For(ctx, pause.Aligned(storeProbeInterval)) == nil {
		var result fitness.Figures
		failing, uploadBytes := m.cfg.StoreFailing()
		if len(m.peers()) > 0 && (failed || failing || m.anyNode(fitness.State.DoubtsStore)) {
			p := m.tryStore(ctx, uint32((uploadBytes+1023)>>10))
			result, failed = p.figures(m.cfg.Gossip.Fitness(m.cfg.NodeID)), p.failed
		}
		m.mu.Lock()
		m.store = result
		m.mu.Unlock()
	}
}

// storeProbe is a finished probe of the object store.
type storeProbe struct {
	failedUploadKiB  uint32 // the size from which this node's own uploads fail, or 0
	took, limit      time.Duration
	failed, timedOut bool
}

// tryStore probes with the largest size that fails on any node, because a gateway may reject only large uploads.
func (m *Monitor) tryStore(ctx context.Context, failedUploadKiB uint32) storeProbe {
	kiB := failedUploadKiB
	for _, p := range m.cfg.Gossip.Members() {
		kiB = max(kiB, p.Fitness().Figures[fitness.FailedUploadKiB])
	}
	start, limit := time.Now(), m.cfg.Gossip.Fitness(m.cfg.NodeID).StoreLimit()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	failed := object.ProbeAccess(ctx, m.cfg.Bucket, m.cfg.NodeID, int(kiB)<<10, m.cfg.NewestObject()) != nil
	return storeProbe{
		failedUploadKiB: failedUploadKiB, took: time.Since(start), limit: limit, failed: failed, timedOut: failed && ctx.Err() != nil,
	}
}

// figures returns what a node in the state own announces about the probe. A congested node has a longer limit than its
// peers, so it announces nothing if the limit alone may have decided the result: a timeout would count against a node
// that has only become busy, and a late success would count against the peers.
func (p storeProbe) figures(own fitness.State) (result fitness.Figures) {
	becameBusy := p.timedOut && own.StoreLimit() > p.limit && !own.Faults.Has(fitness.StoreUnavailable)
	lateSuccess := !p.failed && p.limit > fitness.StoreTimeout && p.took >= fitness.StoreTimeout
	if becameBusy || lateSuccess {
		return result
	}
	result[fitness.StoreProbe], result[fitness.FailedUploadKiB] = 1, p.failedUploadKiB
	if p.failed {
		result.Observe(fitness.StoreProbe, fitness.StoreTimeout)
	}
	return result
}
