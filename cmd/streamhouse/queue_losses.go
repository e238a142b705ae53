package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/spelling"
)

const hiddenLoss = "drops an unknown number of jobs in topics that you may not describe"

// checkQueueLosses shows which jobs a change can lose, and returns an error unless the command line confirms that. A
// nil change is the deletion of the queue.
func (a *app) checkQueueLosses(ctx context.Context, admin *client.Admin, name string, change *client.QueueChange) error {
	if change != nil && len(change.RemoveTopics) == 0 && !turnsOff(change, groupconfig.BacklogRetain) &&
		!turnsOff(change, groupconfig.DeadLetterRetain) {
		return nil
	}
	describeCtx, cancel := withPartOfTimeout(ctx, a.lookupTimeout)
	defer cancel()
	q, err := admin.DescribeQueue(describeCtx, name)
	if errors.Is(err, client.ErrGroupNotFound) || errors.Is(err, client.ErrWrongGroupType) {
		return err
	}
	var losses []string
	switch {
	case err != nil:
		losses = []string{fmt.Sprintf("drops an unknown number of jobs (%v)", err)}
	case change != nil:
		if losses, err = a.lossesOfChange(q, change); err != nil {
			return err
		}
	case q.HiddenTopics:
		losses = []string{hiddenLoss}
	default:
		losses = slices.Concat(jobLoss(q, q.Topics, "drops"), letterLoss(q, ""))
	}
	for _, topic := range q.DeletedTopics {
		if (change == nil || slices.Contains(change.RemoveTopics, topic)) && mayBeInTrash(describeCtx, admin, topic) {
			losses = append(losses, "drops its jobs in the deleted topic "+topic+", which a restore would bring back")
		}
	}
	if len(losses) == 0 {
		return nil
	}
	loss := fmt.Errorf("this change to queue %s %s", groupNameText(name), strings.Join(losses, ", and "))
	if err := a.requireConfirmation(loss); err != nil {
		return err
	}
	a.logf("%v", loss)
	return nil
}

// mayBeInTrash is false only if the cluster confirms that a deleted topic cannot be restored.
func mayBeInTrash(ctx context.Context, admin *client.Admin, topic string) bool {
	if l := (&nameLookup{admin: admin}); l.isRestricted(ctx) {
		return true
	}
	trash, err := admin.ListDeletedTopics(ctx, topic)
	return err != nil || len(trash.Topics) > 0
}

func (a *app) lossesOfChange(q client.Queue, change *client.QueueChange) (losses []string, _ error) {
	known := slices.Concat(q.Topics, q.DeletedTopics)
	for _, topic := range change.RemoveTopics {
		if slices.Contains(known, topic) {
			continue
		}
		if meant := suggest(topic, spelling.Misspelled(topic, known)); meant != "" {
			return nil, fmt.Errorf("queue %s has no topic %q, so nothing was changed\ndid you mean %s?", groupNameText(q.Name), topic, meant)
		}
		if q.HiddenTopics {
			return []string{hiddenLoss}, nil
		}
		a.logf("note: topic %q is not a topic of queue %s", topic, groupNameText(q.Name))
	}
	ends := func(config string) bool {
		return turnsOff(change, config) &&
			slices.ContainsFunc(q.Configs, func(c client.QueueConfig) bool { return c.Name == config && c.Value == "true" })
	}
	losses = jobLoss(q, change.RemoveTopics, "drops")
	if ends(groupconfig.BacklogRetain) {
		losses = append(losses, jobLoss(q, q.Topics, "lets retention delete up to")...)
	}
	if q.HiddenTopics && (ends(groupconfig.BacklogRetain) || ends(groupconfig.DeadLetterRetain)) {
		losses = append(losses, hiddenLoss)
	}
	removes := slices.ContainsFunc(change.RemoveTopics, func(t string) bool { return slices.Contains(known, t) })
	if removes || ends(groupconfig.DeadLetterRetain) {
		losses = append(losses, letterLoss(q, "up to ")...) // The queue does not count its letters by topic.
	}
	return losses, nil
}

// turnsOff reports whether a boolean config whose default is false has that value after a change.
func turnsOff(change *client.QueueChange, config string) bool {
	return slices.Contains(change.Unset, config) || !strings.EqualFold(strings.TrimSpace(cmp.Or(change.Set[config], "true")), "true")
}

// jobLoss describes the unsettled records that a queue has in some topics. It returns nil if there are none.
func jobLoss(q client.Queue, topics []string, verb string) []string {
	var unsettled int64
	for _, p := range q.Partitions {
		if !slices.Contains(topics, p.Topic) {
			continue
		}
		if p.Unavailable {
			return []string{verb + " an unknown number of unsettled records"}
		}
		unsettled += p.Counts.Lag()
	}
	if unsettled == 0 {
		return nil
	}
	return []string{verb + " " + output.Count(unsettled, "unsettled record")}
}

// letterLoss describes the dead letters that wait for a redrive. It returns nil if there are none.
func letterLoss(q client.Queue, qualifier string) []string {
	switch {
	case q.DeadLetterTopic == "" || q.DeadLetters != nil && *q.DeadLetters == 0:
		return nil
	case q.DeadLetters == nil:
		return []string{"no longer keeps an unknown number of dead letters for a redrive"}
	default:
		return []string{"no longer keeps " + qualifier + output.Count(*q.DeadLetters, "dead letter") + " for a redrive"}
	}
}
