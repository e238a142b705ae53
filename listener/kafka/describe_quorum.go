package kafka

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// metadataTopic is Kafka's name for the log of the metadata quorum. It has one partition.
const metadataTopic = "__cluster_metadata"

// describeQuorum handles DescribeQuorum v0-v2 (KIP-595, KIP-836, KIP-853). It describes the metadata group.
//
// Deviations from Apache Kafka:
//   - Offsets are Raft indexes, and the epoch is the Raft term.
//   - Replicas do not fetch. The last fetch time is the current time for a replica that follows the leader, and the
//     last caught-up time is the current time for a replica that is caught up. Otherwise these times are unknown.
func (c *requestContext) describeQuorum(ctx context.Context, r *kmsg.DescribeQuorumRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeQuorumResponse()
	quorum, err := c.admin.Quorum(ctx)
	if err != nil && reason.Of(err).Reason != reason.NoLeader {
		res.ErrorCode, res.ErrorMessage = c.clusterError(ctx, err)
		return res, nil
	}
	valid := len(r.Topics) == 1 && r.Topics[0].Topic == metadataTopic && len(r.Topics[0].Partitions) == 1 && r.Topics[0].Partitions[0].Partition == 0
	for _, t := range r.Topics {
		out := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			result := kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition}
			switch {
			case !valid:
				result.ErrorCode = codeUnknownTopicOrPartition
			case err != nil:
				result.ErrorCode, result.ErrorMessage, result.LeaderID = codeNotLeader, c.message(ctx, err), -1
			default:
				result, res.Nodes = quorumState(c.broker.View(), quorum, time.Now())
			}
			out.Partitions = append(out.Partitions, result)
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

func quorumState(view *fsm.View, q *admin.Quorum, now time.Time) (out kmsg.DescribeQuorumResponseTopicPartition, voters []kmsg.DescribeQuorumResponseNode) {
	number := func(nodeID string) int32 {
		if n, ok := view.Node(nodeID); ok {
			return n.Number
		}
		return -1
	}
	out.LeaderID, out.LeaderEpoch, out.HighWatermark = number(q.Leader), int32(q.Term), int64(q.CommitIndex)+1 //nolint:gosec // neither value comes near the limit
	for _, m := range q.Members {
		// Like a directory id, a replica id changes when a node loses its disk.
		directory := sha256.Sum256([]byte(m.ReplicaID))
		state := kmsg.DescribeQuorumResponseTopicPartitionReplicaState{
			ReplicaID: number(fsm.NodeOf(m.ReplicaID)), ReplicaDirectoryID: [16]byte(directory[:]),
			LogEndOffset: -1, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1,
		}
		if m.Responded {
			state.LogEndOffset = int64(m.LastIndex) + 1 //nolint:gosec // a Raft index never comes near the limit
		}
		if m.Following {
			state.LastFetchTimestamp = now.UnixMilli()
		}
		if m.CaughtUp {
			state.LastCaughtUpTimestamp = now.UnixMilli()
		}
		if !m.Voter {
			out.Observers = append(out.Observers, state)
			continue
		}
		out.CurrentVoters = append(out.CurrentVoters, state)
		// Clients index the nodes by id, so list each node once. A node appears twice among the voters while its
		// replica is being replaced.
		if !slices.ContainsFunc(voters, func(n kmsg.DescribeQuorumResponseNode) bool { return n.NodeID == state.ReplicaID }) {
			host, port := hostPort(m.Address)
			listener := kmsg.DescribeQuorumResponseNodeListener{Name: "CONTROLLER", Host: host, Port: uint16(port)} //nolint:gosec // it was parsed as 16 bits
			voters = append(voters, kmsg.DescribeQuorumResponseNode{NodeID: state.ReplicaID, Listeners: []kmsg.DescribeQuorumResponseNodeListener{listener}})
		}
	}
	return out, voters
}
