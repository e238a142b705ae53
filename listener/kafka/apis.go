package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// apis returns the table of supported requests. Produce has no handler here, because dispatch pipelines it.
//
// A version range starts at the oldest version that Kafka 4 supports, or lower if clients still send older ones. It
// ends at the newest version whose semantics are implemented, because clients rely on every feature of an advertised
// version.
func apis() map[kmsg.Key]api {
	return map[kmsg.Key]api{
		// librdkafka before 2.8 compresses only if v0 is advertised, although it never sends v0.
		kmsg.Produce: api{min: 3, advertisedMin: 0, advertisedMax: 12}.withUnlisted(13).fromLevel(fsm.FeatureLevelTransactions, produceV2Version).
			needs(auth.WriteTopic, auth.WriteTransactionalID).withQuota(access.ProduceBytes),
		kmsg.Fetch:           newAPI(4, 16, (*requestContext).fetch).withUnlisted(18).needs(auth.ReadTopic).withQuota(access.ConsumeBytes),
		kmsg.ListOffsets:     newAPI(0, 9, (*requestContext).listOffsets).withUnlisted(11).needs(auth.DescribeTopic),
		kmsg.Metadata:        newAPI(0, 13, (*requestContext).metadata).needs(auth.DescribeTopic).forAnyUser(),
		kmsg.OffsetCommit:    newAPI(1, 9, (*requestContext).offsetCommit).withUnlisted(10).needs(auth.ReadGroup, auth.ReadTopic).committing(),
		kmsg.OffsetFetch:     newAPI(1, 9, (*requestContext).offsetFetch).withUnlisted(10).needs(auth.DescribeGroup, auth.DescribeTopic),
		kmsg.FindCoordinator: newAPI(0, 6, (*requestContext).findCoordinator).needs(auth.DescribeGroup, auth.DescribeTransactionalID),
		kmsg.JoinGroup:       newAPI(0, 9, (*requestContext).joinGroup).needs(auth.ReadGroup),
		kmsg.Heartbeat:       newAPI(0, 4, (*requestContext).heartbeat).needs(auth.ReadGroup),
		kmsg.LeaveGroup:      newAPI(0, 5, (*requestContext).leaveGroup).needs(auth.ReadGroup),
		kmsg.SyncGroup:       newAPI(0, 5, (*requestContext).syncGroup).needs(auth.ReadGroup),
		kmsg.DescribeGroups:  newAPI(0, 5, (*requestContext).describeGroups).withUnlisted(6).needs(auth.DescribeGroup),
		kmsg.ListGroups:      newAPI(0, 5, (*requestContext).listGroups).needs(auth.DescribeGroup).forAnyUser(),
		kmsg.ApiVersions:     newAPI(0, 4, (*requestContext).apiVersions).beforeLogin(),
		kmsg.SASLHandshake:   newAPI(0, 1, (*requestContext).saslHandshake).beforeLogin(),
		// kafka-go and sarama send versions of CreateTopics and DeleteTopics that Kafka 4 has removed.
		kmsg.CreateTopics:         newAPI(0, 7, (*requestContext).createTopics).needs(auth.CreateTopic),
		kmsg.DeleteTopics:         newAPI(0, 6, (*requestContext).deleteTopics).needs(auth.DeleteTopic),
		kmsg.DeleteRecords:        newAPI(0, 2, (*requestContext).deleteRecords).needs(auth.DeleteTopic),
		kmsg.DescribeProducers:    newAPI(0, 0, (*requestContext).describeProducers).needs(auth.ReadTopic),
		kmsg.InitProducerID:       newAPI(0, 5, (*requestContext).initProducerID).needs(auth.WriteTopic, auth.WriteTransactionalID),
		kmsg.OffsetForLeaderEpoch: newAPI(2, 4, (*requestContext).offsetForLeaderEpoch).needs(auth.DescribeTopic),
		kmsg.AddPartitionsToTxn: newAPI(0, 3, (*requestContext).addPartitionsToTxn).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.WriteTransactionalID, auth.WriteTopic),
		kmsg.AddOffsetsToTxn: newAPI(0, 4, (*requestContext).addOffsetsToTxn).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.WriteTransactionalID, auth.ReadGroup),
		kmsg.EndTxn: newAPI(0, 5, (*requestContext).endTxn).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.WriteTransactionalID),
		kmsg.WriteTxnMarkers: newAPI(1, 1, (*requestContext).writeTxnMarkers).withUnlisted(2).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.AlterCluster), // or WriteTransactionalID
		kmsg.TxnOffsetCommit: newAPI(0, 5, (*requestContext).txnOffsetCommit).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.WriteTransactionalID, auth.ReadGroup, auth.ReadTopic).committing(),
		kmsg.DescribeACLs: newAPI(1, 3, (*requestContext).describeACLs).needs(auth.DescribeCluster),
		kmsg.CreateACLs:   newAPI(1, 3, (*requestContext).createACLs).needs(auth.AlterCluster),
		kmsg.DeleteACLs:   newAPI(1, 3, (*requestContext).deleteACLs).needs(auth.AlterCluster),
		kmsg.DescribeConfigs: newAPI(0, 4, (*requestContext).describeConfigs).
			needs(auth.DescribeTopicConfigs, auth.DescribeGroupConfigs, auth.DescribeClusterConfigs),
		kmsg.AlterConfigs: newAPI(0, 2, (*requestContext).alterConfigs).
			needs(auth.AlterTopicConfigs, auth.AlterGroupConfigs, auth.AlterClusterConfigs),
		kmsg.AlterReplicaLogDirs: newAPI(1, 2, (*requestContext).alterReplicaLogDirs).needs(auth.AlterCluster),
		kmsg.DescribeLogDirs:     newAPI(1, 5, (*requestContext).describeLogDirs).needs(auth.DescribeCluster),
		kmsg.SASLAuthenticate:    newAPI(0, 2, (*requestContext).saslAuthenticate).beforeLogin(),
		kmsg.CreatePartitions:    newAPI(0, 3, (*requestContext).createPartitions).needs(auth.AlterTopic),
		kmsg.DeleteGroups:        newAPI(0, 2, (*requestContext).deleteGroups).needs(auth.DeleteGroup),
		kmsg.ElectLeaders:        newAPI(0, 2, (*requestContext).electLeaders).needs(auth.AlterCluster),
		kmsg.IncrementalAlterConfigs: newAPI(0, 1, (*requestContext).incrementalAlterConfigs).
			needs(auth.AlterTopicConfigs, auth.AlterGroupConfigs, auth.AlterClusterConfigs),
		kmsg.AlterPartitionAssignments:    newAPI(0, 1, (*requestContext).alterReassignments).needs(auth.AlterCluster),
		kmsg.ListPartitionReassignments:   newAPI(0, 0, (*requestContext).listReassignments).needs(auth.DescribeCluster),
		kmsg.OffsetDelete:                 newAPI(0, 0, (*requestContext).offsetDelete).needs(auth.DeleteGroup, auth.ReadTopic),
		kmsg.DescribeClientQuotas:         newAPI(0, 1, (*requestContext).describeClientQuotas).needs(auth.DescribeCluster),
		kmsg.AlterClientQuotas:            newAPI(0, 1, (*requestContext).alterClientQuotas).needs(auth.AlterCluster),
		kmsg.DescribeUserSCRAMCredentials: newAPI(0, 0, (*requestContext).describeScramCredentials).needs(auth.DescribeCluster),
		kmsg.AlterUserSCRAMCredentials:    newAPI(0, 0, (*requestContext).alterScramCredentials).needs(auth.AlterCluster),
		kmsg.DescribeQuorum:               newAPI(0, 2, (*requestContext).describeQuorum).needs(auth.DescribeCluster),
		kmsg.DescribeCluster:              newAPI(0, 2, (*requestContext).describeCluster).forAnyUser(),
		kmsg.DescribeTransactions: newAPI(0, 0, (*requestContext).describeTransactions).fromLevel(fsm.FeatureLevelTransactions, 0).
			needs(auth.DescribeTransactionalID),
		kmsg.ListTransactions: newAPI(0, 2, (*requestContext).listTransactions).needs(auth.DescribeTransactionalID).forAnyUser(),
		kmsg.ShareGroupHeartbeat: newAPI(1, 1, (*requestContext).shareGroupHeartbeat).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.ReadGroup, auth.ReadTopic),
		kmsg.ShareGroupDescribe: newAPI(1, 1, (*requestContext).shareGroupDescribe).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.DescribeGroup),
		kmsg.DescribeShareGroupOffsets: newAPI(0, 1, (*requestContext).describeShareGroupOffsets).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.DescribeGroup, auth.DescribeTopic),
		kmsg.AlterShareGroupOffsets: newAPI(0, 0, (*requestContext).alterShareGroupOffsets).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.ReadGroup, auth.ReadTopic),
		kmsg.DeleteShareGroupOffsets: newAPI(0, 0, (*requestContext).deleteShareGroupOffsets).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.DeleteGroup, auth.ReadTopic),
		kmsg.ConsumerGroupHeartbeat:  newAPI(0, 1, (*requestContext).consumerGroupHeartbeat).needs(auth.ReadGroup, auth.ReadTopic),
		kmsg.ConsumerGroupDescribe:   newAPI(0, 1, (*requestContext).consumerGroupDescribe).needs(auth.DescribeGroup),
		kmsg.ListConfigResources:     newAPI(0, 1, (*requestContext).listConfigResources).needs(auth.DescribeClusterConfigs),
		kmsg.DescribeTopicPartitions: newAPI(0, 0, (*requestContext).describeTopicPartitions).needs(auth.DescribeTopic).forAnyUser(),
		kmsg.ShareFetch: newAPI(1, 2, (*requestContext).shareFetch).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.ReadGroup, auth.ReadTopic).withQuota(access.ConsumeBytes),
		kmsg.ShareAcknowledge: newAPI(1, 2, (*requestContext).shareAcknowledge).fromLevel(fsm.FeatureLevelQueues, 0).
			needs(auth.ReadGroup, auth.ReadTopic).committing(),
	}
}
