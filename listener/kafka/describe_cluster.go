package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// Endpoint types (KIP-919).
const (
	brokerEndpoint     int8 = 1
	controllerEndpoint int8 = 2
)

// describeCluster handles DescribeCluster v0-v2 (KIP-700, KIP-919, KIP-1073). A node that is down or shutting down is
// reported as fenced.
//
// Unlike Kafka, it treats endpoint type 0 as unset.
func (c *requestContext) describeCluster(ctx context.Context, r *kmsg.DescribeClusterRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeClusterResponse()
	res.EndpointType = brokerEndpoint
	switch r.EndpointType {
	case 0, brokerEndpoint:
	case controllerEndpoint:
		res.ErrorCode, res.ErrorMessage = codeMismatchedEndpointType, new("this is a broker endpoint; the cluster has no controller endpoints")
		return res, nil
	default:
		res.ErrorCode = codeUnsupportedEndpointType
		res.ErrorMessage = new(fmt.Sprintf("unsupported endpoint type %d: must be %d (broker)", r.EndpointType, brokerEndpoint))
		return res, nil
	}
	view := c.broker.View()
	nodes := c.endpoints(view)
	res.ClusterID, res.ControllerID = view.ClusterID(), nodes[c.controller(nodes)].number
	for _, id := range sortedKeys(nodes) {
		e, fenced := nodes[id], c.isFenced(id)
		if !fenced || r.IncludeFencedBrokers {
			res.Brokers = append(res.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: e.number, Host: e.host, Port: e.port, Rack: e.rack, IsFenced: fenced})
		}
	}
	if r.IncludeClusterAuthorizedOperations {
		res.ClusterAuthorizedOperations = c.authorizedOperations(ctx, access.Cluster)
	}
	return res, nil
}
