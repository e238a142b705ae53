package queue

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// The name in a letter does not identify the topic of its job. The topic may be in the trash, may have been restored
// under another name, and may have a successor.

func errInTrash(t *fsm.Topic) error {
	return reason.New(reason.TopicNotFound, "topic %q is in the trash, so its dead letters wait; restore it with `streamhouse topic undelete %s`",
		t.Name, t.Name)
}

// topicWithTrashedLetters returns a deleted topic of a queue whose automatic letters may not all be covered, or nil.
func topicWithTrashedLetters(view *fsm.View, g *fsm.ShareGroup) *fsm.Topic {
	helper, ok := view.ShareGroup(share.RedriveGroup(g.Name))
	if !ok {
		return nil
	}
	for t := range view.TrashedShareTopics(g) {
		letters, ok := view.LetterTopic(t)
		if !ok {
			continue
		}
		p, _ := view.Partition(letters.PartitionIDs[0])
		// Without an upload, the end of the partition is unknown.
		if start, suspended := helper.SuspendedStart(p); suspended && start.Offset < max(p.NextBase(), 1) {
			return t
		}
	}
	return nil
}

// attachAutomatic assigns the jobs from a partition of an automatic dead-letter topic to the topic that it belongs to.
func attachAutomatic(view *fsm.View, partitionID uint64, jobs []*job) {
	letters, ok := partitionByID(view, partitionID)
	if !ok {
		return
	}
	if t, ok := view.JobTopic(letters.Topic); ok {
		for _, j := range jobs {
			j.Topic, j.TopicID, j.erasure = t.Name, t.UUID, letters.Topic.Erasure
		}
	}
}

// topicOf returns the topic to which a job belongs, which may be in the trash. If that topic has been deleted
// permanently, it returns its successor, or nil.
func (s *Service) topicOf(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, j *job) (*fsm.Topic, error) {
	if t, ok := view.StoredTopic(j.TopicID); ok {
		return t, nil
	}
	// An earlier release may have written the letter without an id, or a mirror may have copied it from another cluster.
	named, exists := view.Topic(j.Topic)
	if exists && !isRecreated(view, named, j) {
		return named, nil
	}
	for _, t := range view.ShareTopics(g) {
		if t.RestoreID == 0 || j.ID == "" {
			continue
		}
		probe := &job{Letter: j.Letter}
		if _, err := s.findOriginals(ctx, view, t, []*job{probe}); err != nil || probe.found {
			return t, err
		}
	}
	for t := range view.TrashedShareTopics(g) {
		if t.Name == j.Topic {
			return t, nil
		}
	}
	return named, nil
}
