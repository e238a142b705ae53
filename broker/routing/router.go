package routing

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/trace"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

const (
	// QueryTimeout limits one query to another node.
	QueryTimeout = time.Second
	// electionWait is how long LiveLeader waits for an election.
	electionWait = 2 * time.Second
	// shortElectionWait applies instead of electionWait after a wait has timed out, because clients keep asking for the
	// leader and their other requests are blocked while they wait.
	shortElectionWait = 100 * time.Millisecond
)

// Config configures a Router. All fields except TracerProvider are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID string
	// View returns the latest metadata that this node has applied.
	View func() *fsm.View
	// Replicas finds this node's replicas.
	Replicas Replicas
	Peers    Peers
	// TracerProvider creates the spans of forwarded writes.
	TracerProvider trace.TracerProvider
}

// Validate returns an error that names the first missing field.
func (c *Config) Validate() error {
	switch {
	case c.NodeID == "":
		return errors.New("routing: NodeID must be set")
	case c.View == nil:
		return errors.New("routing: View must be set")
	case c.Replicas == nil:
		return errors.New("routing: Replicas must be set")
	case c.Peers == nil:
		return errors.New("routing: Peers must be set")
	}
	return nil
}

// Router sends requests to shard leaders. It is safe for concurrent use.
type Router struct {
	cfg     Config
	leaders *leaderCache
	tracer  tracing.Tracer
}

// New returns a Router. It starts no goroutines.
func New(cfg Config) (*Router, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Router{cfg: cfg, leaders: newLeaderCache(), tracer: tracing.New(cfg.TracerProvider)}, nil
}

// Target is the presumed leader of a shard for one attempt of a request.
type Target struct {
	Leader
	NodeID string
	// Shard differs from that of the call if the call has followed a move.
	Shard uint32
	// MaybeWritten means that an earlier attempt of this request may have been applied.
	MaybeWritten bool
}

// Local returns this node's replica of a shard.
func (r *Router) Local(shard uint32) (Replica, bool) { return r.cfg.Replicas.Local(shard) }

// LocalLeader returns this node's replica of a shard, if it has one, and reports whether that replica is the leader.
func (r *Router) LocalLeader(shard uint32) (Replica, bool) {
	local, ok := r.cfg.Replicas.Local(shard)
	if !ok {
		return nil, false
	}
	id, ok := local.Leader()
	return local, ok && fsm.NodeOf(id) == r.cfg.NodeID
}

func (r *Router) target(shard uint32, nodeID string) (Target, error) {
	if nodeID == r.cfg.NodeID {
		replica, ok := r.cfg.Replicas.Local(shard)
		if !ok {
			return Target{}, NoLeader(shard, nil)
		}
		return Target{NodeID: nodeID, Leader: local{replica}}, nil
	}
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return Target{}, NoLeader(shard, err)
	}
	return Target{NodeID: nodeID, Leader: &remote{client: client, nodeID: nodeID, shard: shard, tracer: r.tracer}}, nil
}

// Status queries another node for the status of its replica of a Raft group. It returns nil if the query fails.
func (r *Router) Status(ctx context.Context, nodeID string, g transport.Group) *replica.Status {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	status, _ := replica.QueryStatus(ctx, client, groupToProto(g))
	return status
}

// Report queries another node for its report. It returns nil if the node does not respond or its release does not
// support reports.
func (r *Router) Report(ctx context.Context, nodeID string) *NodeReport {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
	defer cancel()
	res, err := client.GetNodeReport(ctx, &nodev1.GetNodeReportRequest{})
	if err != nil || res.GetReport() == nil {
		return nil
	}
	return reportFromProto(res.GetReport())
}

// FetchAny reads a partition from any replica on another node, without waiting for new records. It is the fallback
// while the shard has no leader.
// A committed fetch also succeeds, without batches, at a replica that has only the aborted ranges of the offset.
func (r *Router) FetchAny(ctx context.Context, shard uint32, f Fetch) (FetchResult, bool) {
	f.WaitMs = 0
	for _, nodeID := range r.otherNodes(shard) {
		t, err := r.target(shard, nodeID)
		if err != nil {
			continue
		}
		attemptCtx, cancel := context.WithTimeout(ctx, QueryTimeout)
		found, err := t.Fetch(attemptCtx, f)
		cancel()
		if err == nil && len(found.Batches) > 0 || f.Committed && errors.Is(err, ErrBelowLocalLogStart) {
			return found, true
		}
	}
	return FetchResult{}, false
}

// otherNodes returns the other nodes that are assigned a replica of the shard.
func (r *Router) otherNodes(number uint32) []string {
	sh, ok := r.cfg.View().Shard(number)
	if !ok {
		return nil
	}
	var nodes []string
	for _, replica := range sh.Replicas {
		if replica.GetNodeId() != r.cfg.NodeID {
			nodes = append(nodes, replica.GetNodeId())
		}
	}
	return nodes
}
