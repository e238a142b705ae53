package group

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAssign(t *testing.T) {
	all := map[string][]uint64{"t": {1, 2, 3, 4, 5, 6}, "u": {10, 11}}
	subscribe := func(id string, owned []uint64, topics ...string) consumer {
		c := consumer{id: id, partitions: owned, topics: make(map[string]bool)}
		for _, topic := range topics {
			c.topics[topic] = true
		}
		return c
	}
	for name, c := range map[string]struct {
		consumers []consumer
		want      map[string][]uint64
	}{
		"alone":                               {[]consumer{subscribe("a", nil, "t")}, map[string][]uint64{"a": {1, 2, 3, 4, 5, 6}}},
		"shared":                              {[]consumer{subscribe("b", nil, "t"), subscribe("a", nil, "t")}, map[string][]uint64{"a": {1, 3, 5}, "b": {2, 4, 6}}},
		"sticky":                              {[]consumer{subscribe("a", []uint64{4, 5, 6}, "t"), subscribe("b", []uint64{1, 2, 3}, "t")}, map[string][]uint64{"a": {4, 5, 6}, "b": {1, 2, 3}}},
		"minimal movement":                    {[]consumer{subscribe("a", []uint64{1, 2, 3, 4, 5, 6}, "t"), subscribe("b", nil, "t")}, map[string][]uint64{"a": {1, 2, 3}, "b": {4, 5, 6}}},
		"a member has left":                   {[]consumer{subscribe("a", []uint64{1, 2}, "t"), subscribe("b", []uint64{3, 4}, "t")}, map[string][]uint64{"a": {1, 2, 5}, "b": {3, 4, 6}}},
		"deleted and unsubscribed partitions": {[]consumer{subscribe("a", []uint64{1, 77}, "u")}, map[string][]uint64{"a": {10, 11}}},
		"two topics": {
			[]consumer{subscribe("a", nil, "t", "u"), subscribe("b", nil, "t")},
			map[string][]uint64{"a": {1, 3, 10, 11}, "b": {2, 4, 5, 6}},
		},
		"more members than partitions": {
			[]consumer{subscribe("a", nil, "u"), subscribe("b", nil, "u"), subscribe("c", nil, "u")},
			map[string][]uint64{"a": {10}, "b": {11}, "c": {}},
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.want, assign(all, c.consumers))
		})
	}
}

// thousandPartitions returns a topic with 1,000 partitions, and members that subscribe to it.
func thousandPartitions(members int) (topics map[string][]uint64, consumers []consumer) {
	ids := make([]uint64, 1000)
	for i := range ids {
		ids[i] = uint64(i)
	}
	for i := range members {
		consumers = append(consumers, consumer{id: fmt.Sprint("m", i), topics: map[string]bool{"t": true}})
	}
	return map[string][]uint64{"t": ids}, consumers
}

// When the 100th member joins, only the partitions that it receives move.
func TestAssignMinimizesMovement(t *testing.T) {
	all, consumers := thousandPartitions(99)
	before := assign(all, consumers)
	for i := range consumers {
		consumers[i].partitions = slices.Clone(before[consumers[i].id])
	}
	after := assign(all, append(consumers, consumer{id: "new", topics: map[string]bool{"t": true}}))
	moved := 0
	for id, owned := range before {
		moved += len(without(owned, after[id]))
		require.GreaterOrEqual(t, len(after[id]), 10)
		require.LessOrEqual(t, len(after[id]), 11)
	}
	require.Equal(t, len(after["new"]), moved)
}

func BenchmarkAssign(b *testing.B) {
	for _, members := range []int{10, 100, 1000} {
		b.Run(fmt.Sprintf("partitions=1000/members=%d", members), func(b *testing.B) {
			all, consumers := thousandPartitions(members)
			for b.Loop() {
				assign(all, slices.Clone(consumers)) // assign modifies the consumers
			}
		})
	}
}
