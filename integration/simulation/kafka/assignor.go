package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// assign computes a balanced assignment as the leader of a classic group. Each member keeps its share of the partitions
// that it reports as owned. The rest of them go to no one until the member has revoked them (KIP-429). Eager members
// report none, so their partitions are shuffled in every generation.
func (m *classicMember) assign(members []kmsg.JoinGroupResponseMember) (all []kmsg.SyncGroupRequestGroupAssignment, _ error) {
	type candidate struct {
		id         string
		partitions []int32
	}
	var candidates []candidate
	taken := make(map[int32]bool)
	for _, member := range members {
		var subscription kmsg.ConsumerMemberMetadata
		if err := subscription.ReadFrom(member.ProtocolMetadata); err != nil {
			return nil, errors.Join(ErrProtocol, fmt.Errorf("decode the subscription of %s: %w", member.MemberID, err))
		}
		c := candidate{id: member.MemberID}
		for _, t := range subscription.OwnedPartitions {
			for _, p := range t.Partitions {
				if !taken[p] {
					c.partitions, taken[p] = append(c.partitions, p), true
				}
			}
		}
		candidates = append(candidates, c)
	}
	free := slices.DeleteFunc(m.cfg.Rand.Perm(int(m.Partitions)), func(p int) bool { return taken[int32(p)] })
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(len(b.partitions), len(a.partitions)) })
	for i, c := range candidates {
		share := (int(m.Partitions) + len(candidates) - 1 - i) / len(candidates)
		partitions := c.partitions[:min(share, len(c.partitions))]
		for ; len(partitions) < share && len(free) > 0; free = free[1:] {
			partitions = append(partitions, int32(free[0]))
		}
		assignment := kmsg.ConsumerMemberAssignment{
			Version: m.version(1, 3), Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: m.Topic, Partitions: partitions}},
		}
		all = append(all, kmsg.SyncGroupRequestGroupAssignment{MemberID: c.id, MemberAssignment: assignment.AppendTo(nil)})
	}
	return all, nil
}
