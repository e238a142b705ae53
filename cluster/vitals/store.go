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
			result[fitness.StoreProbe], result[fitness.FailedUploadKiB] = 1, uint32((uploadBytes+1023)>>10)
			start, limit := time.Now(), m.cfg.Gossip.Fitness(m.cfg.NodeID).StoreLimit()
			timedOut, err := m.tryStore(ctx, result[fitness.FailedUploadKiB], limit)
			failed = err != nil
			own := m.cfg.Gossip.Fitness(m.cfg.NodeID)
			switch {
			case timedOut && own.StoreLimit() > limit && !own.Faults.Has(fitness.StoreUnavailable): // The node has become busy.
				result = fitness.Figures{}
			case failed:
				result.Observe(fitness.StoreProbe, fitness.StoreTimeout)
			case limit > fitness.StoreTimeout && time.Since(start) >= fitness.StoreTimeout:
				result = fitness.Figures{} // Such a success must not count against the peers, which have less time.
			}
		}
		m.mu.Lock()
		m.store = result
		m.mu.Unlock()
	}
}

// tryStore probes with the largest size that fails on any node, because a gateway may reject only large uploads.
func (m *Monitor) tryStore(ctx context.Context, kiB uint32, limit time.Duration) (timedOut bool, err error) {
	for _, p := range m.cfg.Gossip.Members() {
		kiB = max(kiB, p.Fitness().Figures[fitness.FailedUploadKiB])
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = object.ProbeAccess(ctx, m.cfg.Bucket, m.cfg.NodeID, int(kiB)<<10, m.cfg.NewestObject())
	return err != nil && ctx.Err() != nil, err
}
