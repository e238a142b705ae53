package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// KafkaRequest is a Kafka client's request that one node forwards to another.
type KafkaRequest struct {
	Key, Version int16
	// Body is the request without its header.
	Body               []byte
	ClientID, Listener string
	// User is the user that the forwarding node has authenticated, or empty for an anonymous client. Host is the
	// client's host.
	User, Host string
	// FromAdminClient is set if the forwarding node has recognized the client as Java's Admin.
	FromAdminClient bool
}

// ForwardKafka sends a request to another node, and returns the body of the response.
func (r *Router) ForwardKafka(ctx context.Context, nodeID string, k KafkaRequest) ([]byte, error) {
	client, err := r.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil, &reason.Error{Reason: reason.NoLeader, Message: "node " + nodeID + " is unreachable", Cause: err}
	}
	res, err := call(ctx, &nodev1.ForwardKafkaRequest{
		Key: int32(k.Key), Version: int32(k.Version), Body: k.Body, ClientId: []byte(k.ClientID), Listener: k.Listener, User: k.User, Host: k.Host,
		FromAdminClient: k.FromAdminClient,
	}, client.ForwardKafka)
	return res.GetBody(), err
}

// ForwardKafka implements nodev1.NodeServiceServer.
func (s *service) ForwardKafka(ctx context.Context, req *nodev1.ForwardKafkaRequest) (*nodev1.ForwardKafkaResponse, error) {
	if s.cfg.ServeKafka == nil {
		return nil, reason.Invalid("listener", "this node has no Kafka listener")
	}
	body, err := s.cfg.ServeKafka(ctx, KafkaRequest{
		Key: int16(req.GetKey()), Version: int16(req.GetVersion()), Body: req.GetBody(),
		ClientID: string(req.GetClientId()), Listener: req.GetListener(), User: req.GetUser(), Host: req.GetHost(),
		FromAdminClient: req.GetFromAdminClient(),
	})
	return &nodev1.ForwardKafkaResponse{Body: body}, err
}
