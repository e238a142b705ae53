package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/client"
)

var podName = regexp.MustCompile(`^(.+)-([0-9]{1,9})$`)

// NodesToRemove returns the nodes to remove when a StatefulSet shrinks to size, highest ordinal first.
//
// It fails if the node ids do not belong to a single StatefulSet. It fails if too few nodes would remain, because the
// cluster would reject the last removal and leave the shrink half done. It also fails while a remaining node is down,
// because a subsequent rolling update would stop a second node.
func NodesToRemove(c client.Cluster, size int) ([]string, error) {
	var (
		statefulSet string
		surplus     []string
		remaining   int
	)
	ordinals := make(map[string]int)
	for _, n := range c.Nodes {
		m := podName.FindStringSubmatch(n.ID)
		if m == nil || statefulSet != "" && m[1] != statefulSet {
			return nil, fmt.Errorf("node %s is not named %s-NUMBER; decommission nodes by id instead", n.ID, cmp.Or(statefulSet, "NAME"))
		}
		statefulSet = m[1]
		ordinals[n.ID], _ = strconv.Atoi(m[2]) // podName matches only digits
		switch {
		case ordinals[n.ID] >= size:
			surplus = append(surplus, n.ID)
		case !n.Alive:
			return nil, fmt.Errorf("node %s is down; restart it first", n.ID)
		case n.State == client.NodeActive:
			remaining++
		}
	}
	if len(surplus) > 0 && remaining < replicationFactor {
		return nil, fmt.Errorf("only %d live, active nodes would remain, but %d are required", remaining, replicationFactor)
	}
	slices.SortFunc(surplus, func(a, b string) int { return cmp.Compare(ordinals[b], ordinals[a]) })
	return surplus, nil
}
