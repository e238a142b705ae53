package copier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// trimInterval is the least time between two proposals of a stream to follow the source's log start offsets.
const trimInterval = time.Second

// fault is an error that stops a topic until an operator acts.
type fault struct {
	kind    metav1.MirrorFault
	message string
}

func faultf(kind metav1.MirrorFault, format string, args ...any) error {
	return &fault{kind, fmt.Sprintf(format, args...)}
}

// Error implements error.
func (f *fault) Error() string { return f.message }

// startStop stops the topics of partitions with a fault. It makes only one attempt, because an operator may have resumed
// a topic before a retry. If the topic is still being copied afterwards, the partition finds its fault again.
func (s *stream) startStop(ctx context.Context, faulty []*partition) {
	var commands []*metav1.Command
	topics, claimed := make(map[*fsm.Topic]bool), make(map[*partition]bool)
	for _, p := range faulty {
		p.busy, claimed[p] = true, true
		if f, ok := errors.AsType[*fault](p.err); ok && !topics[p.topic] {
			topics[p.topic] = true
			s.log.ErrorContext(ctx, "failed to copy a topic; stopping it", "topic", p.topic.Name, "error", p.err)
			commands = append(commands, fsm.NewCommand(&metav1.ChangeMirror{
				Name: s.link.name, Id: s.link.id, TimeMs: clustertime.Now().UnixMilli(), Topics: [][]byte{p.topic.UUID[:]},
				Change: &metav1.ChangeMirror_Stop_{Stop: &metav1.ChangeMirror_Stop{Fault: f.kind, Message: p.err.Error()}},
			}))
		}
	}
	s.start(func() func() {
		err := s.propose(ctx, "stop topics", commands...)
		return func() {
			s.failure = err
			s.restart(func(p *partition) bool { return claimed[p] })
		}
	})
}

// trimIfDue makes the partitions follow the source's log start offsets, as far as they are committed and no
// copied group needs the records.
func (s *stream) trimIfDue(ctx context.Context, now time.Time) {
	if s.isTrimming || now.Before(s.trimAt) {
		return
	}
	s.trimAt = now.Add(trimInterval)
	view := s.cfg.Metadata.View()
	var commands []*metav1.Command
	for _, p := range s.partitions {
		if p.step != fetching || p.sourceStart <= 0 {
			continue
		}
		if t, ok := view.MirroredTopic(p.id); ok && view.FollowsSourceRetention(t) {
			known, _ := view.Partition(p.id)
			if start := min(p.sourceStart, p.committed, view.TrimLimit(t, p.number)); start > known.LogStart {
				commands = append(commands, trimCommand(p.id, start))
			}
		}
	}
	if s.isTrimming = len(commands) > 0; s.isTrimming {
		s.start(func() func() {
			err := s.propose(ctx, "follow the source's log start offsets", commands...)
			return func() { s.isTrimming, s.failure = false, err }
		})
	}
}

// withdrawIfRefuted withdraws what an operator has confirmed for a topic whose source has sent a batch in a range that was
// confirmed as empty. That source is slow, so its next silence needs another confirmation.
func (s *stream) withdrawIfRefuted(ctx context.Context, now time.Time) {
	i := slices.IndexFunc(s.partitions, func(p *partition) bool { return p.refuted > 0 })
	if i < 0 || s.isWithdrawing || now.Before(s.withdrawAt) {
		return
	}
	s.isWithdrawing, s.withdrawAt = true, now.Add(trimInterval)
	p := *s.partitions[i]
	s.start(func() func() {
		err := s.barrier(ctx) // The command also resumes the topic, so the view must not miss a pause.
		view := s.cfg.Metadata.View()
		if t, ok := view.MirroredTopic(p.id); err == nil && ok && view.Copying(t) && t.Mirror.GetSkipTo()[p.number] == p.refuted {
			err = s.propose(ctx, "withdraw a confirmation", fsm.NewCommand(&metav1.ChangeMirror{
				Name: s.link.name, Id: s.link.id, TimeMs: t.Mirror.GetCaughtUpMs(), Topics: [][]byte{t.UUID[:]},
				Change: &metav1.ChangeMirror_Resume_{Resume: &metav1.ChangeMirror_Resume{Skip: true}},
			}))
		}
		return func() { s.isWithdrawing, s.failure = false, err }
	})
}

func trimCommand(partitionID uint64, start int64) *metav1.Command {
	return fsm.NewCommand(&metav1.TrimPartition{
		PartitionId: partitionID, LogStartOffset: start, TimeMs: clustertime.Now().UnixMilli(), Mirrored: true,
	})
}

// propose proposes commands once. It ignores rejections, which only mean that this node's view was stale.
func (s *stream) propose(ctx context.Context, what string, commands ...*metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, jobTimeout)
	defer cancel()
	for cmd := range fsm.Batches(s.cfg.Metadata.View().FeatureLevel(), commands) {
		_, err := s.cfg.Metadata.Propose(ctx, cmd)
		if _, rejected := errors.AsType[*fsm.Rejection](err); err != nil && !rejected {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
	return nil
}
