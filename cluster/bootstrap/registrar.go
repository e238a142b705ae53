package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// registrar registers this node with its cluster.
type registrar struct {
	cfg *Config
	// local is set once this node's metadata group is open.
	local *Joiner
}

const joinAttemptTimeout = 5 * time.Second

// request returns the request that registers this node.
func (r *registrar) request(clusterID, replicaID string) *nodev1.JoinRequest {
	self, id := r.cfg.Gossip.Self(), r.cfg.Identity.Get()
	return &nodev1.JoinRequest{
		ClusterName:       r.cfg.ClusterName,
		ClusterId:         clusterID,
		NodeId:            self.NodeID,
		Incarnation:       self.Incarnation,
		MetadataReplicaId: replicaID,
		Zone:              self.Zone,
		RaftAddr:          self.RaftAddr,
		GrpcAddr:          r.cfg.Listeners[fsm.ListenerGRPC],
		HttpAddr:          r.cfg.Listeners[fsm.ListenerHTTP],
		Listeners:         r.cfg.Listeners,
		GossipAddr:        self.GossipAddr,
		FeatureLevel:      fsm.FeatureLevel,
		Registered:        id.Registered || len(id.MetadataVoters) > 0, // Older versions recorded only the voters.
		RecoveryId:        id.RecoveryID,
		Fresh:             id.MetadataReplicaID == "",
	}
}

// register makes one attempt to register. It tries each known node until it reaches the leader.
func (r *registrar) register(ctx context.Context, clusterID, replicaID string) error {
	req := r.request(clusterID, replicaID)
	var errs []error
	if r.local != nil {
		_, err := r.local.Join(ctx, req)
		if !errors.Is(err, metadata.ErrNotLeader) {
			return err
		}
	}
	for _, addr := range r.addrs(clusterID) {
		err := r.sendJoin(ctx, addr, req)
		if _, rejected := errors.AsType[*fsm.Rejection](err); err == nil || rejected || isPermanentRejection(err, 0) {
			return err
		}
		errs = append(errs, fmt.Errorf("%s: %w", addr, err))
	}
	if len(errs) == 0 {
		return errors.New("no live member of the cluster is known")
	}
	return errors.Join(errs...)
}

// addrs returns the Raft addresses of the other cluster members, from gossip and node.json.
func (r *registrar) addrs(clusterID string) []string {
	var addrs []string
	add := func(nodeID, addr string) {
		if nodeID != r.cfg.NodeID && addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	for _, m := range r.cfg.Gossip.Members() {
		if m.ClusterID == clusterID {
			add(m.NodeID, m.RaftAddr)
		}
	}
	for _, p := range r.cfg.Identity.Get().Peers {
		add(p.NodeID, p.RaftAddr)
	}
	return addrs
}

func (r *registrar) sendJoin(ctx context.Context, addr string, req *nodev1.JoinRequest) error {
	client, err := r.cfg.Peers.ClientAt(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, joinAttemptTimeout)
	defer cancel()
	resp, err := client.Join(ctx, req)
	if err != nil {
		return rejectionOf(err)
	}
	if resp.GetClusterId() != req.GetClusterId() {
		return reject(reason.WrongCluster,
			"the node at %s belongs to cluster %s; expected cluster %s", addr, resp.GetClusterId(), req.GetClusterId())
	}
	if later := resp.GetLaterIncarnation(); later != "" {
		return &earlyIncarnationError{registered: later}
	}
	return nil
}

// rejectionOf converts a gRPC status that carries a rejection back to a *fsm.Rejection. It returns other errors
// unchanged.
func rejectionOf(err error) error {
	st, ok := status.FromError(err)
	if !ok {
		return err
	}
	info, errReason := streamhousev1.FindErrorInfo(st)
	switch rejectionReason := reason.Reason(errReason); rejectionReason {
	case reason.NodeIDInUse,
		reason.WrongCluster,
		reason.WrongNodeState,
		reason.InvalidField:
		return &fsm.Rejection{Reason: rejectionReason, Message: st.Message(), Field: info.GetMetadata()["field"]}
	default:
		return err
	}
}

// registerWithRetry calls register until the cluster accepts this node or rejects it permanently.
func registerWithRetry(ctx context.Context, clusterID string, log *slog.Logger, register func(context.Context) error) error {
	start := time.Now()
	var lastLogged time.Time
	for {
		err := register(ctx)
		if err == nil {
			return nil
		}
		if isPermanentRejection(err, time.Since(start)) {
			return fmt.Errorf("cluster %s rejected this node: %w", clusterID, err)
		}
		if time.Since(start) > registerLogDelay && time.Since(lastLogged) > waitLogInterval && ctx.Err() == nil {
			log.Info("failed to register with the cluster; retrying", "error", err)
			lastLogged = time.Now()
		}
		if err := pause.For(ctx, registerRetryInterval); err != nil {
			return err
		}
	}
}

// isPermanentRejection reports whether retrying a join request is pointless.
func isPermanentRejection(err error, waited time.Duration) bool {
	r, rejected := errors.AsType[*fsm.Rejection](err)
	if !rejected {
		_, early := errors.AsType[*earlyIncarnationError](err)
		return early
	}
	switch r.Reason {
	case reason.NodeIDInUse:
		return waited > idInUseWait
	case reason.WrongCluster,
		reason.WrongNodeState,
		reason.InvalidField:
		return true
	default:
		return false
	}
}
