package host

import (
	"context"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/singleflight"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
)

const (
	// lagRequestTimeout limits one request to another node during a scrape.
	lagRequestTimeout = 500 * time.Millisecond
	// lagScrapeTimeout limits all requests of a scrape together.
	lagScrapeTimeout = 2 * time.Second
	// lagCatchUpTimeout is how long a scrape waits for the local replica to reach the applied index that the leader
	// reported. The wait is needed because a follower lags slightly under load. lagPollInterval is the polling interval
	// during the wait.
	lagCatchUpTimeout = 100 * time.Millisecond
	lagPollInterval   = 5 * time.Millisecond
	// scrapeDiskTimeout limits how long a scrape waits for the disk.
	scrapeDiskTimeout = time.Second
)

// scrapedReplica is the part of *shard.Shard that a scrape needs. LeaderBounds can wait briefly for the lease, and
// AppliedIndex can block.
type scrapedReplica interface {
	// Leader returns the replica id of the shard's leader.
	Leader() (replicaID string, ok bool)
	// LeaderBounds returns the ends of a partition, or an error if this replica is not the leader.
	LeaderBounds(partitionID uint64) (shard.Bounds, error)
	// Bounds returns the ends of a partition on this replica.
	Bounds(partitionID uint64) shard.Bounds
	// Holds reports whether the partition is neither leaving this replica nor still arriving.
	Holds(partitionID uint64) bool
	// AppliedIndex returns the last Raft index that this replica has applied. It may read the log from disk.
	AppliedIndex() uint64
}

// watermarkLookup finds the high watermarks for one scrape. In a partition with transactions it uses the data end,
// because markers and aborted records after it are not lag. It looks up each partition once, regardless of how many
// groups consume the partition. A node that has timed out gets no further requests, because they could exhaust the
// scrape's timeout. A watermarkLookup is not safe for concurrent use.
type watermarkLookup struct {
	cfg   Config
	view  *fsm.View
	local func(shard uint32) (scrapedReplica, bool)
	seen  *routing.Watermarks // highest values seen in this scrape and earlier ones

	found    map[uint64]watermarkResult // by partition
	caughtUp map[uint32]bool            // by shard: whether the local replica has caught up
	timedOut map[string]bool            // nodes that timed out

	diskReads    *singleflight.Group
	diskTimedOut bool
}

// watermarkResult is the cached result of one lookup.
type watermarkResult struct {
	watermark int64
	known     bool
}

func newWatermarkLookup(h *Host, seen *routing.Watermarks) *watermarkLookup {
	return &watermarkLookup{
		cfg: h.cfg, view: h.cfg.Metadata.View(), seen: seen, diskReads: &h.scrapeReads,
		local: func(number uint32) (scrapedReplica, bool) {
			sh, ok := h.Get(number)
			return sh, ok
		},
		found: make(map[uint64]watermarkResult), caughtUp: make(map[uint32]bool), timedOut: make(map[string]bool),
	}
}

// get returns a partition's high watermark. If the leader is unreachable and this node has a replica, it returns the
// highest known value, which gives a lower bound for the lag.
func (m *watermarkLookup) get(ctx context.Context, p *fsm.Partition) (int64, bool) {
	result, ok := m.found[p.ID]
	if !ok {
		if result.watermark, result.known = m.find(ctx, p); result.known {
			result.watermark = m.seen.Raise(p.ID, shard.Bounds{DataEnd: max(result.watermark, routing.ManifestBounds(p).DataEnd)}).DataEnd
		}
		m.found[p.ID] = result
	}
	return result.watermark, result.known
}

// find looks up a high watermark with as few requests as possible. A leader sends no requests, and a follower that has
// caught up sends one per shard. In all other cases find queries the leader for each partition, because the local
// replica may be missing, empty or lagging.
func (m *watermarkLookup) find(ctx context.Context, p *fsm.Partition) (int64, bool) {
	local, isLocal := m.local(p.Shard)
	if !isLocal {
		return m.query(ctx, p, "")
	}
	if ends, err := local.LeaderBounds(p.ID); err == nil {
		return ends.DataEnd, true
	}
	id, _ := local.Leader()
	leader := fsm.NodeOf(id)
	caughtUp, ok := m.caughtUp[p.Shard]
	if !ok {
		caughtUp = m.isCaughtUp(ctx, p.Shard, local, leader)
		m.caughtUp[p.Shard] = caughtUp
	}
	holds := local.Holds(p.ID) // otherwise the replica's end is outdated or 0, which would hide the lag
	if !caughtUp || !holds {
		if watermark, ok := m.query(ctx, p, leader); ok {
			return watermark, true
		}
	}
	return local.Bounds(p.ID).DataEnd, holds
}

// isCaughtUp reports whether the local replica reaches the leader's applied index within lagCatchUpTimeout.
func (m *watermarkLookup) isCaughtUp(ctx context.Context, number uint32, local scrapedReplica, leader string) bool {
	var status *replica.Status
	responded := m.call(ctx, leader, func(ctx context.Context, client nodev1.NodeServiceClient) (err error) {
		status, err = replica.QueryStatus(ctx, client, &nodev1.Group{Shard: number})
		return err
	})
	if !responded || !status.Leads() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lagCatchUpTimeout)
	defer cancel()
	for {
		if index, ok := m.appliedIndex(number, local); !ok || index >= status.AppliedIndex {
			return ok
		}
		if pause.For(ctx, lagPollInterval) != nil {
			return false
		}
	}
}

// appliedIndex returns the applied index of a local replica, unless the disk is unresponsive. Scrapes share a read that
// hangs, so that their goroutines do not pile up.
func (m *watermarkLookup) appliedIndex(number uint32, local scrapedReplica) (index uint64, ok bool) {
	if m.diskTimedOut {
		return 0, false
	}
	select {
	case result := <-m.diskReads.DoChan(strconv.Itoa(int(number)), func() (any, error) { return local.AppliedIndex(), nil }):
		return result.Val.(uint64), true
	case <-time.After(scrapeDiskTimeout):
		m.diskTimedOut = true
		return 0, false
	}
}

// query requests the high watermark from each node that has a replica, starting with the presumed leader. Only the
// leader returns a value.
func (m *watermarkLookup) query(ctx context.Context, p *fsm.Partition, leader string) (watermark int64, ok bool) {
	sh, ok := m.view.Shard(p.Shard)
	if !ok {
		return 0, false
	}
	nodes := []string{leader}
	for _, r := range sh.Replicas {
		if node := r.GetNodeId(); node != m.cfg.NodeID && !slices.Contains(nodes, node) {
			nodes = append(nodes, node)
		}
	}
	for _, node := range nodes {
		responded := m.call(ctx, node, func(ctx context.Context, client nodev1.NodeServiceClient) error {
			res, err := client.GetHighWatermark(ctx, &nodev1.GetHighWatermarkRequest{Shard: p.Shard, PartitionId: p.ID})
			watermark = routing.BoundsFromProto(res).DataEnd
			return err
		})
		if responded {
			return watermark, true
		}
	}
	return 0, false
}

// call sends a request to another node and reports whether it succeeded.
func (m *watermarkLookup) call(ctx context.Context, node string, send func(context.Context, nodev1.NodeServiceClient) error) bool {
	if node == "" || node == m.cfg.NodeID || m.timedOut[node] || ctx.Err() != nil {
		return false
	}
	client, err := m.cfg.Peers.Client(node)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, lagRequestTimeout)
	defer cancel()
	if err := send(ctx, client); err != nil {
		m.timedOut[node] = ctx.Err() != nil
		return false
	}
	return true
}
