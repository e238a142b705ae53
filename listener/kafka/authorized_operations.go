package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// resourceOperations lists the operations that Kafka defines for each type of resource.
var resourceOperations = map[access.ResourceType][]access.Operation{
	access.Topics: {
		access.Read, access.Write, access.Create, access.Delete, access.Alter, access.Describe, access.DescribeConfigs, access.AlterConfigs,
	},
	access.Groups: {access.Read, access.Delete, access.Describe, access.DescribeConfigs, access.AlterConfigs},
	access.Clusters: {
		access.Create, access.Alter, access.Describe, access.ClusterAction, access.DescribeConfigs, access.AlterConfigs, access.IdempotentWrite,
	},
}

// operationCodes maps operations to their codes in Kafka's protocol.
var operationCodes = map[access.Operation]kmsg.ACLOperation{
	access.Read:            kmsg.ACLOperationRead,
	access.Write:           kmsg.ACLOperationWrite,
	access.Create:          kmsg.ACLOperationCreate,
	access.Delete:          kmsg.ACLOperationDelete,
	access.Alter:           kmsg.ACLOperationAlter,
	access.Describe:        kmsg.ACLOperationDescribe,
	access.ClusterAction:   kmsg.ACLOperationClusterAction,
	access.DescribeConfigs: kmsg.ACLOperationDescribeConfigs,
	access.AlterConfigs:    kmsg.ACLOperationAlterConfigs,
	access.IdempotentWrite: kmsg.ACLOperationIdempotentWrite,
}

// authorizedOperations returns the operations that the caller may perform on a resource, as the bit field of KIP-430:
// bit n is set if the operation with code n is allowed. As in Kafka, the result for the cluster is 0 unless the caller
// may describe it. The method neither blocks nor writes to the audit log.
func (c *requestContext) authorizedOperations(ctx context.Context, r access.Resource) int32 {
	if r.Type == access.Clusters && !c.auth.Allows(ctx, access.Describe, r) {
		return 0
	}
	var bits int32
	for _, op := range resourceOperations[r.Type] {
		if c.auth.Allows(ctx, op, r) {
			bits |= 1 << operationCodes[op]
		}
	}
	return bits
}
