package balancer

import (
	"context"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
)

// queryTimeout limits the queries to the nodes. A node needs up to 750 ms to find that the object store is unavailable.
const queryTimeout = 1500 * time.Millisecond

// observe queries all live nodes concurrently.
func (b *Balancer) observe(ctx context.Context, window time.Duration) *observation {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	view := b.cfg.Metadata.View()
	o := &observation{nodes: make(map[string]nodeReport), groups: make(map[uint32]group)}
	var mu sync.Mutex // guards o
	var wg sync.WaitGroup
	for _, n := range view.Nodes() {
		client, err := b.cfg.Peers.Client(n.ID)
		if err != nil || !b.cfg.Alive(n.ID) {
			continue
		}
		wg.Go(func() {
			if report, err := queryNode(ctx, client, window); err == nil {
				report.fitness = b.cfg.Fitness(n.ID)
				mu.Lock()
				defer mu.Unlock()
				o.nodes[n.ID] = report
			}
		})
		wg.Go(func() {
			res, _ := client.GetReplicas(ctx, &nodev1.GetReplicasRequest{Shards: view.ShardNumbers()}) // A failure leaves its shards without a leader.
			mu.Lock()
			defer mu.Unlock()
			for number, status := range res.GetReplicas() {
				if s := replica.StatusFromProto(status); s.Leads() && s.Term > o.groups[number].term {
					o.groups[number] = groupOf(s)
				}
			}
		})
	}
	wg.Wait()
	// The view is taken last, so that a move during the queries makes the reports stale.
	o.view, o.now = b.cfg.Metadata.View(), time.Now()
	return o
}

func queryNode(ctx context.Context, client nodev1.NodeServiceClient, window time.Duration) (nodeReport, error) {
	load, err := client.GetLoad(ctx, &nodev1.GetLoadRequest{WindowMs: window.Milliseconds()})
	if err != nil {
		return nodeReport{}, err
	}
	health, err := client.GetNodeReport(ctx, &nodev1.GetNodeReportRequest{})
	return nodeReport{
		measurement: measurement{
			shards: convert(load.GetShards(), shardFromProto), window: time.Duration(load.GetWindowMs()) * time.Millisecond, index: load.GetMetadataIndex(),
		},
		diskBytes: load.GetNode().GetDiskBytes(), diskFreeBytes: load.GetNode().GetDiskFreeBytes(),
		storeUnavailable: health.GetReport().GetObjectStoreError() != "",
	}, err
}

func groupOf(leader *replica.Status) group {
	g := group{leader: leader.ReplicaID, term: leader.Term, inSync: leader.InSync}
	for _, s := range leader.Servers {
		if s.Voter {
			g.voters = append(g.voters, s.ReplicaID)
		}
	}
	return g
}
