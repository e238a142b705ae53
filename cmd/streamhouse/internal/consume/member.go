package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/ranges"
)

// assignmentTimeout is how long a member waits while other members own all partitions. It does not apply with --follow.
const assignmentTimeout = 10 * time.Second

// standbyAfter is how long a member waits for its first assignment before it reports that it is standing by.
const standbyAfter = 3 * time.Second

// member is a session that reads the partitions assigned by a consumer group.
type member struct {
	*session

	parts []int32
	// starts holds the offsets of --from in the partitions that have not been assigned yet. before holds the group's
	// offsets at the time when starts was checked against them.
	starts map[int32]int64
	before map[int32]client.Committed
	// rebalanced is set if a callback has run since the last check, so that the assignment may have changed.
	rebalanced bool
	// idleSince is when the member last had partitions, and lastDescribe is when it last called DescribeGroup.
	// lastStatus is the last status line that it printed.
	idleSince, lastDescribe time.Time
	lastStatus              string
}

// readAsMember reads the partitions that the group assigns. Unless the job follows the topic, it stops at the current
// end of each partition.
func (r *session) readAsMember(ctx context.Context, parts []int32) error {
	m := &member{session: r, parts: parts}
	r.idleTimeout = r.job.Timeout
	if err := m.findRange(ctx); err != nil {
		return err
	}
	m.idleSince = time.Now()
	cfg := client.ConsumerConfig{
		Topics: []string{r.job.Topic},
		// The callbacks use the outer ctx, because an interrupt does not cancel the context that the consumer passes to
		// them.
		OnAssigned: func(_ context.Context, tps []client.TopicPartition) { m.noteRebalance(m.onAssigned(ctx, tps)) },
		OnRevoked:  func(context.Context, []client.TopicPartition) { m.noteRebalance(m.onRevoked(ctx)) },
		OnLost:     func(context.Context, []client.TopicPartition) { m.noteRebalance(nil) },
	}
	return r.run(ctx, cfg, func() error { return r.loop(ctx, m.check) })
}

// findRange resolves --from and --until in all partitions. It runs before the member joins, so that a rejected --from
// changes no offset and causes no rebalance.
func (m *member) findRange(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, m.job.Timeout)
	defer cancel()
	if m.starts, err = m.startOffsets(ctx, m.parts); err != nil {
		return err
	}
	if !m.job.Follow {
		if m.ends, err = listOffsets(ctx, m.admin, m.job.Topic, m.job.lastPosition(), m.parts...); err != nil {
			return err
		}
	}
	if err := m.checkStart(m.parts[0]); err != nil {
		return err
	}
	m.before, err = m.checkGroupStart(ctx, m.starts)
	return err
}

// noteRebalance records the result of a callback.
func (m *member) noteRebalance(err error) {
	m.rebalanced = true
	if m.callbackErr == nil && !errors.Is(err, client.ErrNotOwned) {
		m.callbackErr = err
	}
}

// onAssigned seeks each partition to --from the first time it is assigned. If a partition is assigned again later, it
// resumes from the group's committed offset.
func (m *member) onAssigned(ctx context.Context, tps []client.TopicPartition) error {
	tps = slices.DeleteFunc(slices.Clone(tps), func(tp client.TopicPartition) bool {
		_, pending := m.starts[tp.Partition]
		return !pending
	})
	if len(tps) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, m.job.Timeout)
	defer cancel()
	committed, err := m.committedOffsets(ctx)
	if err != nil {
		return err
	}
	// Another member may have read a partition since the command started. Its commit stands unless --from rewinds.
	for _, tp := range tps {
		p := tp.Partition
		before, known := m.before[p]
		if now, ok := committed[p]; ok && now.Offset != m.starts[p] && (!known || before.Offset == m.starts[p]) {
			delete(m.starts, p)
		}
	}
	if err := m.startAt(ctx, tps, m.starts); err != nil {
		return err
	}
	for _, tp := range tps {
		delete(m.starts, tp.Partition)
	}
	return nil
}

// onRevoked commits before partitions move to another member, even if the command was interrupted.
func (m *member) onRevoked(ctx context.Context) error {
	if !m.leaving {
		m.drain()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	return m.commit(ctx)
}

// check returns an error if the member should stop waiting for records or partitions.
func (m *member) check(ctx context.Context) error {
	if m.rebalanced || len(m.reading) == 0 {
		m.rebalanced = false
		m.setReading(m.consumer.Assignment())
		m.reportAssignment()
	}
	return m.checkAssignment(ctx)
}

// reportAssignment prints the assigned partitions whenever they change.
func (m *member) reportAssignment() {
	numbers := numbersOf(m.reading)
	text := fmt.Sprintf("group %s: reading %s %s of %s", m.job.Group, output.Plural(len(numbers), "partition"), ranges.Format(numbers, ","), m.job.Topic)
	if len(numbers) == 0 {
		if m.lastStatus == "" && time.Since(m.idleSince) < standbyAfter {
			return // the first rebalance may still be in progress
		}
		text = fmt.Sprintf("group %s: standing by because other members own all partitions of %s", m.job.Group, m.job.Topic)
	}
	if text != m.lastStatus {
		m.lastStatus = text
		m.logf("%s", text)
	}
}

// checkAssignment returns an error if the cluster is unresponsive. Without --follow, it also returns an error if the
// member has had no partitions for too long.
func (m *member) checkAssignment(ctx context.Context) error {
	now := time.Now()
	if len(m.reading) > 0 {
		m.idleSince = now
		return m.checkProgress(ctx, m.parts)
	}
	if m.job.Follow {
		return m.checkProgress(ctx, m.parts) // with --follow, stand by indefinitely
	}
	m.lastRecords = now
	if now.Sub(m.idleSince) < min(assignmentTimeout, m.job.Timeout) || now.Sub(m.lastDescribe) < time.Second {
		return nil
	}
	m.lastDescribe = now
	return m.explainIdle(ctx)
}

// explainIdle fetches the group's state, and returns an error with the cause if the member should stop waiting for
// partitions.
func (m *member) explainIdle(ctx context.Context) error {
	probeCtx, cancel := context.WithTimeout(ctx, min(probeTimeout, m.job.Timeout))
	defer cancel()
	g, err := m.admin.DescribeGroup(probeCtx, m.job.Group)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	owned := 0
	for _, p := range g.Partitions {
		if p.Topic == m.job.Topic && p.MemberID != "" {
			owned++
		}
	}
	waited := time.Since(m.idleSince).Round(time.Second)
	switch {
	case err == nil && owned >= len(m.parts):
		return fmt.Errorf("group %s has assigned no partitions to this member for %s: other members own all partitions of %s; stop some of them, or use --follow to stand by",
			m.job.Group, waited, m.job.Topic)
	case time.Since(m.idleSince) < m.job.Timeout:
		return nil
	case err != nil:
		return fmt.Errorf("group %s has assigned no partitions to this member for %s: %w", m.job.Group, waited, err)
	default:
		return fmt.Errorf("group %s has assigned no partitions to this member for %s", m.job.Group, waited)
	}
}
