package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Election types (KIP-460).
const (
	preferredElection int8 = 0
	uncleanElection   int8 = 1
)

// electLeaders handles ElectLeaders v0-v2 (KIP-183, KIP-460).
//
// Unlike Kafka, it never starts an election. The cluster balances leaders automatically, so the preferred leader of a
// partition is always its current leader. A partition without a leader either has no quorum or is already holding an
// election, and an unclean election would lose acknowledged records.
func (c *requestContext) electLeaders(ctx context.Context, r *kmsg.ElectLeadersRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrElectLeadersResponse()
	view, err := c.clusterView(ctx, access.Alter)
	if err == nil && r.ElectionType != preferredElection && r.ElectionType != uncleanElection {
		err = reason.Invalid("election_type", "got %d; must be 0 (preferred) or 1 (unclean)", r.ElectionType)
	}
	var message *string
	res.ErrorCode, message = c.clusterError(ctx, err)
	topics, all := r.Topics, r.Topics == nil
	var layout placements
	if err == nil {
		if all {
			for t := range view.Topics() {
				topics = append(topics, kmsg.ElectLeadersRequestTopic{Topic: t.Name, Partitions: allPartitions(t)})
			}
		}
		names := make([]string, len(topics))
		for i := range topics {
			names[i] = topics[i].Topic
		}
		layout = c.placements(ctx, view, names)
	}
	for _, t := range topics {
		out := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
		for _, number := range t.Partitions {
			result := kmsg.ElectLeadersResponseTopicPartition{Partition: number, ErrorCode: res.ErrorCode, ErrorMessage: message}
			if err == nil {
				result.ErrorCode, result.ErrorMessage = electionResult(layout.partition(t.Topic, number), r.ElectionType)
			}
			if !all || result.ErrorCode != codeElectionNotNeeded {
				out.Partitions = append(out.Partitions, result)
			}
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

func electionResult(p *kmsg.MetadataResponseTopicPartition, electionType int8) (int16, *string) {
	switch {
	case p == nil:
		return codeUnknownTopicOrPartition, nil
	case p.Leader >= 0:
		return codeElectionNotNeeded, nil
	case electionType == preferredElection:
		return codePreferredLeaderNotAvailable, new("the partition has no leader; its replicas elect one as soon as a majority is reachable")
	default:
		return codeEligibleLeadersNotAvailable, new("unclean elections are not supported; a leader needs a majority of the replicas")
	}
}
