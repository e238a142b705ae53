package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"
	"unicode"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// joinMetadata is the part of the metadata group that Joiner needs.
type joinMetadata interface {
	ReadIndexLocal(ctx context.Context) (uint64, error)
	View() *fsm.View
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// liveness is the part of gossip that Joiner needs.
type liveness interface {
	IncarnationAlive(nodeID, incarnation string) bool
}

// Joiner handles join requests on the metadata leader.
type Joiner struct {
	clusterName string
	metadata    joinMetadata
	gossip      liveness
	log         *slog.Logger
}

// Join registers a new node or a new incarnation of a known node. A rejected request returns a *fsm.Rejection. On a
// node other than the leader, Join returns metadata.ErrNotLeader.
func (j *Joiner) Join(ctx context.Context, req *nodev1.JoinRequest) (*nodev1.JoinResponse, error) {
	if _, err := j.metadata.ReadIndexLocal(ctx); err != nil {
		return nil, err
	}
	view := j.metadata.View()
	err := j.check(view, req)
	if r, ok := errors.AsType[*fsm.Rejection](err); ok && r.Field == incarnationField && req.GetFresh() {
		known, _ := view.Node(req.GetNodeId())
		return &nodev1.JoinResponse{ClusterId: view.ClusterID(), LaterIncarnation: known.Incarnation}, nil
	}
	if err != nil {
		return nil, err
	}
	if isRegistered(view, req) {
		return &nodev1.JoinResponse{ClusterId: view.ClusterID(), Index: view.Index()}, nil
	}
	_, err = j.metadata.Propose(ctx, fsm.NewCommand(&metav1.RegisterNode{
		NodeId:            req.GetNodeId(),
		Incarnation:       req.GetIncarnation(),
		MetadataReplicaId: req.GetMetadataReplicaId(),
		Zone:              req.GetZone(),
		RaftAddr:          req.GetRaftAddr(),
		GrpcAddr:          req.GetGrpcAddr(),
		HttpAddr:          req.GetHttpAddr(),
		GossipAddr:        req.GetGossipAddr(),
		FeatureLevel:      req.GetFeatureLevel(),
		TimeMs:            time.Now().UnixMilli(),
		Listeners:         req.GetListeners(),
	}))
	if err != nil {
		return nil, err
	}
	j.log.Info("registered node", "node", req.GetNodeId(), "incarnation", req.GetIncarnation(), "raft_addr", req.GetRaftAddr())
	return &nodev1.JoinResponse{ClusterId: view.ClusterID(), Index: j.metadata.View().Index()}, nil
}

// isRegistered reports whether the metadata already matches req.
func isRegistered(view *fsm.View, req *nodev1.JoinRequest) bool {
	n, ok := view.Node(req.GetNodeId())
	return ok && n.Incarnation == req.GetIncarnation() && n.MetadataReplicaID == req.GetMetadataReplicaId() &&
		n.Zone == req.GetZone() && n.RaftAddr == req.GetRaftAddr() && n.GossipAddr == req.GetGossipAddr() &&
		maps.Equal(n.Listeners, view.Listeners(req, req.GetListeners())) && n.FeatureLevel == req.GetFeatureLevel()
}

func reject(reason reason.Reason, format string, args ...any) error {
	return &fsm.Rejection{Reason: reason, Message: fmt.Sprintf(format, args...)}
}

// check returns an error if the node must not join.
func (j *Joiner) check(view *fsm.View, req *nodev1.JoinRequest) error {
	if view.ClusterID() == "" {
		return metadata.ErrNoLeader // The cluster is not initialized yet.
	}
	if req.GetClusterName() != j.clusterName {
		return reject(reason.WrongCluster,
			"this cluster is named %q, but the node has --cluster-name %q", j.clusterName, req.GetClusterName())
	}
	if c := req.GetClusterId(); c != "" && c != view.ClusterID() {
		return reject(reason.WrongCluster,
			"this is cluster %s, but the node's --data-dir belongs to cluster %s", view.ClusterID(), c)
	}
	if req.GetFeatureLevel() < view.FeatureLevel() {
		return reject(reason.WrongNodeState,
			"the cluster is at feature level %d, but the node supports only level %d; upgrade the node", view.FeatureLevel(), req.GetFeatureLevel())
	}
	if fsm.NodeOf(req.GetMetadataReplicaId()) != req.GetNodeId() {
		return &fsm.Rejection{
			Reason: reason.InvalidField, Field: "metadata_replica_id",
			Message: "metadata_replica_id must start with the node's id",
		}
	}
	if err := checkPrintable(req); err != nil {
		return err
	}
	return j.checkIncarnation(view, req)
}

// checkPrintable rejects control characters, which would otherwise reach the cluster status that clients print. The
// state machine cannot do this check, because replicas of older versions accept such characters.
func checkPrintable(req *nodev1.JoinRequest) error {
	fields := [][2]string{
		{"zone", req.GetZone()},
		{"raft_addr", req.GetRaftAddr()},
		{"grpc_addr", req.GetGrpcAddr()},
		{"http_addr", req.GetHttpAddr()},
		{"gossip_addr", req.GetGossipAddr()},
	}
	for name, addr := range req.GetListeners() {
		fields = append(fields, [2]string{"listeners", name + "=" + addr})
	}
	for _, f := range fields {
		if strings.ContainsFunc(f[1], func(r rune) bool { return !unicode.IsPrint(r) }) {
			return &fsm.Rejection{Reason: reason.InvalidField, Field: f[0], Message: fmt.Sprintf("%s %+.64q contains a non-printable character", f[0], f[1])}
		}
	}
	return nil
}

// checkIncarnation accepts a new incarnation of a node only if it is newer than the registered one, and the registered
// one is dead.
func (j *Joiner) checkIncarnation(view *fsm.View, req *nodev1.JoinRequest) error {
	known, ok := view.Node(req.GetNodeId())
	if !ok && req.GetRegistered() && req.GetRecoveryId() != view.RecoveryID() {
		return metadata.ErrNoLeader // The node belongs to another recovery epoch, whose leader must handle the request.
	}
	if !ok && req.GetRegistered() {
		return &fsm.Rejection{
			Reason: reason.WrongNodeState, Field: removedField,
			Message: fmt.Sprintf("node %q was removed from the cluster; to add it as a new node, empty its --data-dir, or start it with --rejoin and --join", req.GetNodeId()),
		}
	}
	if !ok || known.Incarnation == req.GetIncarnation() {
		return nil
	}
	// ULIDs sort by creation time.
	if req.GetIncarnation() < known.Incarnation {
		return &fsm.Rejection{
			Reason: reason.WrongNodeState, Field: incarnationField,
			Message: fmt.Sprintf("node %q has since registered with a newer data directory, which its clock dated %s, whereas it dated this one %s; "+
				"check the node's clock, and then empty this --data-dir, or use another --node-id",
				req.GetNodeId(), creationTime(known.Incarnation), creationTime(req.GetIncarnation())),
		}
	}
	if j.gossip.IncarnationAlive(req.GetNodeId(), known.Incarnation) {
		return reject(reason.NodeIDInUse,
			"node id %q is in use by a live node at %s; use another --node-id", req.GetNodeId(), known.RaftAddr)
	}
	return nil
}
