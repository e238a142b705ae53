package mirror

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// causeRecreated is the result of orphanCause besides causeDeleted.
const causeRecreated = "the topic was deleted and recreated at the source"

// orphanCause says why one broker's description of a topic is not that of the copy's origin, or returns "". Other errors,
// such as a missing permission, prove nothing.
func orphanCause(t *fsm.Topic, theirs source.Topic) string {
	switch hasIDs := len(t.Mirror.GetSourceTopicId()) > 0 && theirs.ID != [16]byte{}; {
	case errors.Is(theirs.Err, kerr.UnknownTopicOrPartition):
		return causeDeleted
	case theirs.Err != nil, len(theirs.Partitions) == 0:
		return ""
	case theirs.Replaces(t), !hasIDs && len(theirs.Partitions) < t.NumPartitions():
		return causeRecreated
	default:
		return ""
	}
}

// stopOrphans stops the topics whose origin is gone in two consecutive rounds of discovery. listErr is the error of the
// listing.
func (s *supervisor) stopOrphans(ctx context.Context, client *source.Client, all selection, listing *source.Metadata, listErr error) {
	copying := all.where(all.view.Copying)
	causes := make(map[string]string)
	if listErr == nil {
		causes = askAllBrokers(ctx, client, listing, copying.where(func(t *fsm.Topic) bool {
			theirs, listed := listing.Topics[t.Name]
			return !listed || orphanCause(t, theirs) != ""
		}))
	}
	var stops []*metav1.ChangeMirror
	suspects := make(map[[16]byte]bool)
	for _, t := range copying.topics {
		cause := causes[t.Name]
		if errors.Is(listErr, source.ErrOtherCluster) {
			cause = errorText(listErr)
		}
		if cause == "" {
			continue
		}
		if suspects[t.UUID] = true; s.suspects[t.UUID] {
			stops = append(stops, stopChange(all.mirror, fsm.FaultOrphaned, cause, t))
		}
	}
	s.suspects = suspects
	s.stopTopics(ctx, all.view, stops)
}

// askAllBrokers returns the orphanCause of each topic on which all brokers agree, because one broker's metadata can be
// stale. It asks by name, because a listing also omits the topics that the mirror may no longer describe.
func askAllBrokers(ctx context.Context, client *source.Client, listing *source.Metadata, missing selection) map[string]string {
	causes := make(map[string]string)
	for _, broker := range slices.Sorted(maps.Keys(listing.Brokers)) {
		if len(missing.topics) == 0 {
			break
		}
		seen, err := client.BrokerMetadata(ctx, broker, missing.names()...)
		if err != nil {
			return nil
		}
		for _, t := range missing.topics {
			causes[t.Name] = orphanCause(t, seen.Topics[t.Name])
		}
		missing = missing.where(func(t *fsm.Topic) bool { return causes[t.Name] != "" })
	}
	return causes
}

// stopTopics proposes changes from stopChange. After a failure, the caller finds the fault again in its next round.
func (s *supervisor) stopTopics(ctx context.Context, view *fsm.View, stops []*metav1.ChangeMirror) {
	for i, err := range s.proposeEach(ctx, stops) {
		if t, ok := view.TopicByUUID([16]byte(stops[i].GetTopics()[0])); ok && err == nil {
			s.log.Error("stopped copying a topic", "topic", t.Name, "cause", stops[i].GetStop().GetMessage())
		}
	}
}
