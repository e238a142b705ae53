package trash

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// List returns the workload's live and trashed topics. It lists the trash before and after the live topics, and fails
// if the trash has changed, because it could then have missed a topic.
func (w *Workload) List(ctx context.Context) ([]Topic, error) {
	n, begin := w.anyNode(), time.Now()
	before, beforeErr := n.listTrash(ctx)
	live, liveErr := n.ListTopics(ctx, &streamhousev1.ListTopicsRequest{})
	topics, err := n.listTrash(ctx)
	if err := errors.Join(beforeErr, liveErr, err); err != nil {
		return nil, err
	}
	if live.GetOutdated() || !slices.Equal(before, topics) {
		return nil, errors.New("the list of topics is outdated")
	}
	for _, t := range live.GetTopics() {
		topics = append(topics, Topic{ID: ID(t.GetUuid()), Name: t.GetName()})
	}
	if topics = slices.DeleteFunc(topics, func(t Topic) bool { return !Owns(t.Name) }); !w.cfg.Watched {
		w.Observe(begin, topics, nil)
	}
	return topics, nil
}

// Owns reports whether the topics with a name belong to the workload.
func Owns(name string) bool { return strings.HasPrefix(name, prefix) }

func (n node) listTrash(ctx context.Context) (topics []Topic, _ error) {
	resp, err := n.ListDeletedTopics(ctx, &streamhousev1.ListDeletedTopicsRequest{})
	if resp.GetOutdated() {
		return nil, errors.New("the list of deleted topics is outdated")
	}
	for _, t := range resp.GetTopics() {
		topics = append(topics, Topic{ID(t.GetUuid()), t.GetName(), time.UnixMilli(t.GetExpiresMs())})
	}
	return topics, err
}

// Restorable reports whether a topic is in the trash, and the workload may restore it.
func (t Topic) Restorable() bool { return !t.live() && Owns(t.Name) && t.Name != forgottenTopic }

// Operate makes a random change to the topics.
func (w *Workload) Operate(ctx context.Context, r *rand.Rand) error {
	topics, err := w.List(ctx)
	if err != nil {
		return err
	}
	name := Names[r.IntN(len(Names))]
	holder := slices.IndexFunc(topics, func(t Topic) bool { return t.live() && t.Name == name })
	trashed := slices.DeleteFunc(slices.Clone(topics), func(t Topic) bool { return !t.Restorable() })
	namesakes := slices.DeleteFunc(slices.Clone(trashed), func(t Topic) bool { return t.Name != name })
	switch choice := r.IntN(20); {
	case choice == 0 && holder >= 0:
		return w.DeletePermanently(ctx, topics[holder])
	case choice == 1 && len(trashed) > 0:
		return w.DeletePermanently(ctx, trashed[r.IntN(len(trashed))])
	case choice < 5 && len(trashed) > 0:
		return w.Restore(ctx, trashed[r.IntN(len(trashed))], name, r.IntN(4) > 0)
	case len(namesakes) > 0 && (choice < 11 || holder < 0 && choice < 15):
		return w.Restore(ctx, namesakes[r.IntN(len(namesakes))], name, holder >= 0)
	case holder < 0:
		return w.CreateTopic(ctx, name)
	default:
		// The write is not uploaded yet when the topic is deleted.
		err := errors.Join(w.Write(ctx, name, r.Int32N(Partitions)), w.Delete(ctx, name))
		if choice%2 == 0 && err == nil {
			err = w.CreateTopic(ctx, name)
		}
		return err
	}
}

// CreateTopic creates a topic, unless its name is taken.
func (w *Workload) CreateTopic(ctx context.Context, name string) error {
	req := &streamhousev1.CreateTopicRequest{Name: name, Partitions: Partitions}
	if w.cfg.Retention > 0 {
		req.Config = map[string]string{fsm.ConfigRetentionMs: fmt.Sprint(w.cfg.Retention.Milliseconds())}
	}
	resp, err := w.anyNode().CreateTopic(ctx, req)
	w.cfg.Logf("create %s: %x, %v", name, resp.GetTopic().GetUuid(), err)
	return ignoreCode(err, codes.AlreadyExists)
}

// Delete moves the topic that has a name to the trash.
func (w *Workload) Delete(ctx context.Context, name string) error {
	resp, err := w.anyNode().DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: name})
	if w.cfg.Logf("delete %s: %x, %v", name, resp.GetUuid(), err); err == nil {
		w.update(func(b *book) { b.counts[Deletions]++ })
	}
	return err
}

// DeletePermanently deletes a live or a trashed topic without an undelete window.
func (w *Workload) DeletePermanently(ctx context.Context, t Topic) error {
	w.update(func(b *book) { b.topic(t.ID).permanent = true })
	_, err := w.anyNode().DeleteTopicPermanently(ctx, &streamhousev1.DeleteTopicPermanentlyRequest{Name: t.Name, Id: t.ID.String()})
	if w.cfg.Logf("delete %s (%s) permanently: %v", t.Name, t.ID, err); err == nil {
		w.update(func(b *book) { b.counts[PermanentDeletions]++ })
	}
	return err
}

// Restore restores a topic under a name.
func (w *Workload) Restore(ctx context.Context, t Topic, name string, replace bool) error {
	attempt := &interval{begin: time.Now()}
	w.update(func(b *book) { b.restores = append(b.restores, attempt) })
	resp, err := w.anyNode().UndeleteTopic(ctx, &streamhousev1.UndeleteTopicRequest{
		Name: t.Name, Id: t.ID.String(), NewName: name, Replace: replace, Confirm: true,
	})
	w.cfg.Logf("restore %s (%s) as %s, replacing %x: %v", t.Name, t.ID, name, resp.GetReplaced().GetUuid(), err)
	w.update(func(b *book) {
		if ignoreCode(ignoreCode(err, codes.NotFound), codes.AlreadyExists) == nil {
			attempt.end = time.Now()
		}
		if err != nil {
			return
		}
		b.topic(t.ID).keepUntil(attempt.begin.Add(w.cfg.Window))
		for event, applies := range map[string]bool{
			Restores: true, Renames: name != t.Name, Replacements: resp.GetReplaced() != nil,
			ReturnedOffsets: slices.Contains(resp.GetGroups(), Group), ReturnedQueues: slices.Contains(resp.GetQueues(), Queue),
		} {
			if applies {
				b.counts[event]++
			}
		}
	})
	return err
}

// Retry calls its argument until it succeeds, or gives up.
type Retry func(func(context.Context) error) error

// RestoreAll restores the whole trash under unused names, and creates the topics that Names lacks. It then waits until
// each of the running producers has written to all partitions of Names. The operator must have stopped.
func (w *Workload) RestoreAll(retry Retry, producers ...string) error {
	if err := retry(w.restoreAll); err != nil {
		return fmt.Errorf("restore all topics: %w", err)
	}
	since := time.Now()
	return retry(func(context.Context) (err error) {
		w.update(func(b *book) { err = b.checkProgress(producers, since) })
		return err
	})
}

func (w *Workload) restoreAll(ctx context.Context) error {
	topics, err := w.List(ctx)
	errs := []error{err}
	for _, t := range topics {
		if t.Restorable() {
			errs = append(errs, w.Restore(ctx, t, prefix+t.ID.String(), false))
		}
	}
	for _, name := range Names {
		// A recovery may have lost a partition that had no uploaded records.
		errs = append(errs, w.CreateTopic(ctx, name))
		_, err := w.anyNode().AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: name, Partitions: Partitions})
		errs = append(errs, err)
	}
	_, err = w.List(ctx)
	return errors.Join(append(errs, err)...)
}

func (b *book) checkProgress(producers []string, since time.Time) error {
	for _, producer := range producers {
		for _, name := range Names {
			for number := range int32(Partitions) {
				if !slices.ContainsFunc(b.writes, func(w *Write) bool {
					return w.producer == producer && w.Topic == name && w.Partition == number && w.acknowledged && w.begin.After(since)
				}) {
					return fmt.Errorf("producer %s has not written to %s/%d since all topics were restored", producer, name, number)
				}
			}
		}
	}
	return nil
}

// Finish reads all topics, and waits until the queue has delivered their records and the trash is empty. It returns the
// names of the topics. Only a worker may still be running, and one must be.
func (w *Workload) Finish(retry Retry) (names []string, _ error) {
	var topics []Topic
	readableAt := time.Now().Add(w.cfg.Lease)
	err := retry(func(ctx context.Context) (err error) {
		if !time.Now().After(readableAt) {
			return errors.New("a read may still miss the last writes")
		}
		if topics, err = w.List(ctx); slices.ContainsFunc(topics, func(t Topic) bool { return !t.live() }) {
			return fmt.Errorf("the trash is not empty: %v", topics)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	for _, t := range topics {
		names = append(names, t.Name)
		if err := retry(func(ctx context.Context) error { return w.Consume(ctx, t.Name) }); err != nil {
			return nil, fmt.Errorf("%s: read topic %s: %w", history.NotRestored, t.Name, err)
		}
	}
	return names, retry(func(context.Context) (err error) {
		w.update(func(b *book) { err = b.checkDrained(topics) })
		return err
	})
}

func (b *book) checkDrained(topics []Topic) error {
	for _, t := range topics {
		for number := range int32(Partitions) {
			if offset, ok := b.skipped(t.ID, number); ok {
				return fmt.Errorf("%s: the queue has not delivered offset %d of %s/%d (%s)", history.Skipped, offset, t.Name, number, t.ID)
			}
		}
	}
	return nil
}
