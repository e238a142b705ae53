package group

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// Progress is the position of a group in one partition.
type Progress struct {
	Group       string
	PartitionID uint64
	// Committed is the committed offset, or -1 if a member owns the partition but has not committed yet.
	Committed int64
}

// Lag returns how many records of a partition a group has yet to read. It counts up to the high watermark, starting at
// the committed offset or the log start offset, whichever is higher, and omits the offset gaps. Pass -1 as committed if
// there is no commit.
func Lag(committed, logStart, highWatermark int64, gaps offsetset.Set) int64 {
	return gaps.CountMissing(max(committed, logStart), highWatermark)
}

// HadMembers reports whether the group has or has had members. Members consume whole topics, whereas non-members commit
// offsets for individual partitions.
func (s *State) HadMembers() bool { return s.Epoch > 0 || s.Classic != nil }

// Subscribed returns the topics that members subscribe to.
func (s *State) Subscribed() map[string]bool {
	topics := make(map[string]bool)
	for i := range s.Members {
		for _, t := range s.Members[i].Spec.Topics {
			topics[t] = true
		}
	}
	if s.Classic != nil {
		for i := range s.Classic.Members {
			for _, t := range s.Classic.Topics(&s.Classic.Members[i]) {
				topics[t] = true
			}
		}
	}
	return topics
}

// subscribes returns a function that reports whether any member subscribes to a topic. If the subscription of a classic
// member cannot be decoded, every topic counts as subscribed.
func (s *State) subscribes() func(topic string) bool {
	if s.Classic != nil && !s.Classic.SubscriptionsKnown() {
		return func(string) bool { return true }
	}
	topics := s.Subscribed()
	return func(topic string) bool { return topics[topic] }
}

// UnstartedPartitions returns the partitions that a group has not started to read. These are the remaining partitions
// of the topics that have a partition in started. Use it only for groups that have had members.
func UnstartedPartitions(view *fsm.View, started []uint64) []uint64 {
	isStarted, topics := make(map[uint64]bool, len(started)), make(map[string]bool)
	for _, id := range started {
		isStarted[id] = true
		if topic, _, ok := view.PartitionName(id); ok {
			topics[topic] = true
		}
	}
	var unstarted []uint64
	for name := range topics {
		t, ok := view.Topic(name)
		if !ok {
			continue
		}
		for _, id := range t.PartitionIDs {
			if !isStarted[id] {
				unstarted = append(unstarted, id)
			}
		}
	}
	return unstarted
}
