package health

import (
	"cmp"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// checkFitness adds the unfit nodes. One node's fault can cause symptoms on the others, so the likely root cause comes
// first. A recovery is no problem, because the node serves as a follower and could lead if it had to.
func (list *problemList) checkFitness(c client.Cluster) {
	unfit := slices.DeleteFunc(slices.Clone(c.Nodes), func(n client.Node) bool { return c.Fitness[n.ID].State != client.FitnessUnfit })
	slices.SortStableFunc(unfit, func(a, b client.Node) int { return cmp.Compare(causeRank(c.Fitness[a.ID]), causeRank(c.Fitness[b.ID])) })
	for _, n := range unfit {
		list.add(Degraded, "%s is unfit to lead: %s", n.ID, c.Fitness[n.ID].Description)
	}
}

// causeRank is lower for a cause that can explain others. It is -1 if only a newer version knows the causes.
func causeRank(f client.Fitness) int {
	return slices.IndexFunc(fitness.AllCauses.List(), func(c fitness.Cause) bool { return slices.Contains(f.Causes, c.String()) })
}

// checkProgress adds the leaders that do not accept writes.
func (list *problemList) checkProgress(c client.Cluster) {
	if c.MetadataStalled {
		list.add(Unavailable, "%s leads the metadata group but makes no progress", c.MetadataLeader)
	}
	stalled := make(map[string][]uint32)
	for _, s := range c.Shards {
		if s.Stalled {
			stalled[s.Leader] = append(stalled[s.Leader], s.Number)
		}
	}
	for _, node := range slices.Sorted(maps.Keys(stalled)) {
		list.add(Unavailable, "%s leads %s but makes no progress", node, FormatShards(stalled[node]))
	}
}
