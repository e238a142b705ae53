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
	probe := object.AccessProbe{Bucket: m.cfg.Bucket, NodeID: m.cfg.NodeID}
	failed, written := false, false
	for pause.For(ctx, pause.Aligned(storeProbeInterval)) == nil {
		var result fitness.Figures
		probeCtx, cancel := context.WithTimeout(ctx, fitness.StoreTimeout)
		if len(m.peers()) > 0 && (failed || m.cfg.StoreFailing() || m.anyNode(fitness.State.DoubtsStore)) {
			result.Observe(fitness.StoreProbe, 0)
			if failed, written = probe.Check(probeCtx) != nil, true; failed {
				result.Observe(fitness.StoreProbe, fitness.StoreTimeout)
			}
		} else if written {
			written = false
			_ = probe.Remove(probeCtx) // At most one small object remains for each node, and the next probe reuses it.
		}
		cancel()
		m.mu.Lock()
		m.store = result
		m.mu.Unlock()
	}
}
