package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
)

// api describes one request type: the supported versions and the handler.
type api struct {
	min, max int16
	handle   func(*requestContext, context.Context, kmsg.Request) (kmsg.Response, error)
	// advertisedMin is the oldest version that ApiVersions lists. It can be lower than min, but requests below min are
	// still rejected.
	advertisedMin int16
	// unlisted is the number of versions up to max that ApiVersions omits; see withUnlisted.
	unlisted int16
}

// newAPI returns the table entry for a handler of request type R.
func newAPI[R kmsg.Request](minVersion, maxVersion int16, handle func(*requestContext, context.Context, R) (kmsg.Response, error)) api {
	return api{min: minVersion, max: maxVersion, advertisedMin: minVersion, handle: func(c *requestContext, ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
		return handle(c, ctx, r.(R)) //nolint:forcetypeassert // kmsg returns this type for the key
	}}
}

// withUnlisted returns an entry that also serves the versions up to maxVersion, without advertising them.
//
// Some clients infer a Kafka release from a single advertised version, or are configured with a release, and then send
// the versions of that release. DescribeLogDirs v5 implies Kafka 4.3, so every request is served up to its version in
// that release. Advertising those versions would change the behavior of the clients that negotiate. For example, their
// writes to a recreated topic would fail with UNKNOWN_TOPIC_ID.
func (a api) withUnlisted(maxVersion int16) api {
	a.unlisted, a.max = maxVersion-a.max, maxVersion
	return a
}

// apisWithoutTransactions returns the table of a cluster that is below fsm.FeatureLevelTransactions.
func apisWithoutTransactions() map[kmsg.Key]api {
	table := apis()
	for _, key := range []kmsg.Key{kmsg.AddPartitionsToTxn, kmsg.AddOffsetsToTxn, kmsg.EndTxn, kmsg.WriteTxnMarkers, kmsg.TxnOffsetCommit, kmsg.DescribeTransactions} {
		delete(table, key)
	}
	produce := table[kmsg.Produce]
	produce.max, produce.unlisted = produceV2Version-1, 0
	table[kmsg.Produce] = produce
	return table
}

// transactionsEnabled reports whether all nodes of the cluster support transactions, as far as this node knows.
func (s *Server) transactionsEnabled() bool {
	return s.broker.View().FeatureLevel() >= fsm.FeatureLevelTransactions
}

// apisFor returns the table of the requests that a cluster with or without transactions supports.
func (s *Server) apisFor(transactions bool) map[kmsg.Key]api {
	if transactions {
		return s.apis
	}
	return s.apisWithoutTransactions
}

// apis returns the table of supported requests. Produce has no handler here, because dispatch pipelines it.
//
// A version range starts at the oldest version that Kafka 4 supports, or lower if clients still send older ones. It
// ends at the newest version whose semantics are implemented, because clients rely on every feature of an advertised
// version.
func apis() map[kmsg.Key]api {
	return map[kmsg.Key]api{
		// librdkafka before 2.8 compresses only if v0 is advertised, although it never sends v0.
		kmsg.Produce:         api{min: 3, max: 12, advertisedMin: 0}.withUnlisted(13),
		kmsg.Fetch:           newAPI(4, 16, (*requestContext).fetch).withUnlisted(18),
		kmsg.ListOffsets:     newAPI(0, 9, (*requestContext).listOffsets).withUnlisted(11),
		kmsg.Metadata:        newAPI(0, 13, (*requestContext).metadata),
		kmsg.OffsetCommit:    newAPI(1, 9, (*requestContext).offsetCommit).withUnlisted(10),
		kmsg.OffsetFetch:     newAPI(1, 9, (*requestContext).offsetFetch).withUnlisted(10),
		kmsg.FindCoordinator: newAPI(0, 6, (*requestContext).findCoordinator),
		kmsg.JoinGroup:       newAPI(0, 9, (*requestContext).joinGroup),
		kmsg.Heartbeat:       newAPI(0, 4, (*requestContext).heartbeat),
		kmsg.LeaveGroup:      newAPI(0, 5, (*requestContext).leaveGroup),
		kmsg.SyncGroup:       newAPI(0, 5, (*requestContext).syncGroup),
		kmsg.DescribeGroups:  newAPI(0, 5, (*requestContext).describeGroups).withUnlisted(6),
		kmsg.ListGroups:      newAPI(0, 5, (*requestContext).listGroups),
		kmsg.ApiVersions:     newAPI(0, 4, (*requestContext).apiVersions),
		kmsg.SASLHandshake:   newAPI(0, 1, (*requestContext).saslHandshake),
		// kafka-go and sarama send versions of CreateTopics and DeleteTopics that Kafka 4 has removed.
		kmsg.CreateTopics:                 newAPI(0, 7, (*requestContext).createTopics),
		kmsg.DeleteTopics:                 newAPI(0, 6, (*requestContext).deleteTopics),
		kmsg.DeleteRecords:                newAPI(0, 2, (*requestContext).deleteRecords),
		kmsg.DescribeProducers:            newAPI(0, 0, (*requestContext).describeProducers),
		kmsg.InitProducerID:               newAPI(0, 5, (*requestContext).initProducerID),
		kmsg.OffsetForLeaderEpoch:         newAPI(2, 4, (*requestContext).offsetForLeaderEpoch),
		kmsg.AddPartitionsToTxn:           newAPI(0, 3, (*requestContext).addPartitionsToTxn),
		kmsg.AddOffsetsToTxn:              newAPI(0, 4, (*requestContext).addOffsetsToTxn),
		kmsg.EndTxn:                       newAPI(0, 5, (*requestContext).endTxn),
		kmsg.WriteTxnMarkers:              newAPI(1, 1, (*requestContext).writeTxnMarkers).withUnlisted(2),
		kmsg.TxnOffsetCommit:              newAPI(0, 5, (*requestContext).txnOffsetCommit),
		kmsg.DescribeACLs:                 newAPI(1, 3, (*requestContext).describeACLs),
		kmsg.CreateACLs:                   newAPI(1, 3, (*requestContext).createACLs),
		kmsg.DeleteACLs:                   newAPI(1, 3, (*requestContext).deleteACLs),
		kmsg.DescribeConfigs:              newAPI(0, 4, (*requestContext).describeConfigs),
		kmsg.AlterConfigs:                 newAPI(0, 2, (*requestContext).alterConfigs),
		kmsg.AlterReplicaLogDirs:          newAPI(1, 2, (*requestContext).alterReplicaLogDirs),
		kmsg.DescribeLogDirs:              newAPI(1, 5, (*requestContext).describeLogDirs),
		kmsg.SASLAuthenticate:             newAPI(0, 2, (*requestContext).saslAuthenticate),
		kmsg.CreatePartitions:             newAPI(0, 3, (*requestContext).createPartitions),
		kmsg.DeleteGroups:                 newAPI(0, 2, (*requestContext).deleteGroups),
		kmsg.ElectLeaders:                 newAPI(0, 2, (*requestContext).electLeaders),
		kmsg.IncrementalAlterConfigs:      newAPI(0, 1, (*requestContext).incrementalAlterConfigs),
		kmsg.AlterPartitionAssignments:    newAPI(0, 1, (*requestContext).alterReassignments),
		kmsg.ListPartitionReassignments:   newAPI(0, 0, (*requestContext).listReassignments),
		kmsg.OffsetDelete:                 newAPI(0, 0, (*requestContext).offsetDelete),
		kmsg.DescribeClientQuotas:         newAPI(0, 1, (*requestContext).describeClientQuotas),
		kmsg.AlterClientQuotas:            newAPI(0, 1, (*requestContext).alterClientQuotas),
		kmsg.DescribeUserSCRAMCredentials: newAPI(0, 0, (*requestContext).describeScramCredentials),
		kmsg.AlterUserSCRAMCredentials:    newAPI(0, 0, (*requestContext).alterScramCredentials),
		kmsg.DescribeQuorum:               newAPI(0, 2, (*requestContext).describeQuorum),
		kmsg.DescribeCluster:              newAPI(0, 2, (*requestContext).describeCluster),
		kmsg.DescribeTransactions:         newAPI(0, 0, (*requestContext).describeTransactions),
		kmsg.ListTransactions:             newAPI(0, 2, (*requestContext).listTransactions),
		kmsg.ConsumerGroupHeartbeat:       newAPI(0, 1, (*requestContext).consumerGroupHeartbeat),
		kmsg.ConsumerGroupDescribe:        newAPI(0, 1, (*requestContext).consumerGroupDescribe),
		kmsg.ListConfigResources:          newAPI(0, 1, (*requestContext).listConfigResources),
		kmsg.DescribeTopicPartitions:      newAPI(0, 0, (*requestContext).describeTopicPartitions),
	}
}
