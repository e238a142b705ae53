package routing

import (
	"errors"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

const (
	// QueryTimeout limits one query to another node.
	QueryTimeout = time.Second
	// electionWait is how long LiveLeader waits for an election.
	electionWait = 2 * time.Second
	// shortElectionWait applies instead of electionWait after a wait has timed out, because clients keep asking for the
	// leader and their other requests are blocked while they wait. It is extended until a replica has responded or all
	// queries have failed, or a node on a slow link would never find the leader again.
	shortElectionWait = 100 * time.Millisecond
)

// Config configures a Router. All fields except Fitness and TracerProvider are required.
type Config struct {
	// NodeID is the id of this node.
	NodeID string
	// View returns the latest metadata that this node has applied.
	View func() *fsm.View
	// Replicas finds this node's replicas.
	Replicas Replicas
	Peers    Peers
	// Fitness returns what a node announces about its faults.
	Fitness func(nodeID string) fitness.State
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
	checks  leaderChecks
	tracer  tracing.Tracer
	// service handles the requests for leaders on this node.
	service *service
}

// New returns a Router. It starts no goroutines.
func New(cfg Config) (*Router, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.Fitness == nil {
		cfg.Fitness = func(string) fitness.State { return fitness.State{} }
	}
	return &Router{
		cfg: cfg, leaders: newLeaderCache(), tracer: tracing.New(cfg.TracerProvider),
		service: &service{cfg: ServerConfig{Replicas: cfg.Replicas, View: cfg.View}, polls: NewPolls()},
	}, nil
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
