package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// dropRepeatedQueries removes the repetitions from a request whose response describes each element. A description can
// take a megabyte, and its repetition only a few bytes.
func dropRepeatedQueries(req kmsg.Request) {
	same := func(name string) string { return name }
	switch r := req.(type) {
	case *kmsg.DescribeGroupsRequest:
		r.Groups = distinct(r.Groups, same)
	case *kmsg.ConsumerGroupDescribeRequest:
		r.Groups = distinct(r.Groups, same)
	case *kmsg.ShareGroupDescribeRequest:
		r.GroupIDs = distinct(r.GroupIDs, same)
	case *kmsg.DescribeTransactionsRequest:
		r.TransactionalIDs = distinct(r.TransactionalIDs, same)
	case *kmsg.OffsetFetchRequest:
		r.Groups = distinct(r.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group })
		var partitions repetitions[groupPartition]
		for i := range r.Topics {
			dropRepeatedPartitions(&partitions, "", r.Topics[i].Topic, &r.Topics[i].Partitions)
		}
		for _, g := range r.Groups {
			for i := range g.Topics {
				dropRepeatedPartitions(&partitions, g.Group, g.Topics[i].Topic, &g.Topics[i].Partitions)
			}
		}
	case *kmsg.DescribeShareGroupOffsetsRequest:
		r.Groups = distinct(r.Groups, func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID })
		var partitions repetitions[groupPartition]
		for _, g := range r.Groups {
			for i := range g.Topics {
				dropRepeatedPartitions(&partitions, g.GroupID, g.Topics[i].Topic, &g.Topics[i].Partitions)
			}
		}
	case *kmsg.DescribeConfigsRequest:
		r.Resources = distinct(r.Resources, func(c kmsg.DescribeConfigsRequestResource) string {
			return string(rune(c.ResourceType)) + c.ResourceName
		})
	}
}

// maxRepeatedQueries is how many repetitions a request keeps, because Kafka answers each of them.
const maxRepeatedQueries = 8

// repetitions counts the repeated keys of a request. The zero value is ready for use.
type repetitions[K comparable] struct {
	seen  map[K]bool
	count int
}

// drop records a key, and reports whether it is a repetition beyond those that a request keeps.
func (r *repetitions[K]) drop(key K) bool {
	if r.seen[key] {
		r.count++
		return r.count > maxRepeatedQueries
	}
	if r.seen == nil {
		r.seen = make(map[K]bool)
	}
	r.seen[key] = true
	return false
}

func distinct[T any](list []T, nameOf func(T) string) []T {
	if len(list) <= maxRepeatedQueries {
		return list
	}
	var names repetitions[string]
	return slices.DeleteFunc(list, func(element T) bool { return names.drop(nameOf(element)) })
}

// groupPartition identifies the offset of a group.
type groupPartition struct {
	group, topic string
	partition    int32
}

func dropRepeatedPartitions(r *repetitions[groupPartition], group, topic string, partitions *[]int32) {
	*partitions = slices.DeleteFunc(*partitions, func(p int32) bool { return r.drop(groupPartition{group, topic, p}) })
}
