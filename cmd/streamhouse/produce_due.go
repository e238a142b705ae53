package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/internal/units"
)

// adviceTimeout limits the requests that only lead to a warning. The command continues without those that fail.
const adviceTimeout = time.Second

// dueTimeCheck rejects a copied record that a queue would deliver before its due time. It only warns, once for each
// cause, of a due time that is malformed or too late, because that job becomes a dead letter, and the copy is still
// exact.
type dueTimeCheck struct {
	logf  func(format string, args ...any)
	topic string
	// checkQueues returns an error if a queue of the topic has no delays. It queries the cluster only once.
	checkQueues func() error
	limitMs     int64

	warnedOfForm, warnedOfLimit bool
}

func (a *app) newDueTimeCheck(ctx context.Context, j *produceJob, admin *client.Admin) *dueTimeCheck {
	checkQueues := sync.OnceValue(func() error {
		ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
		defer cancel()
		problem, err := findIgnoredDelays(ctx, admin, j.topic)
		if err != nil {
			return fmt.Errorf("the check that the queues of topic %s have delays has failed: %w", j.topic, err)
		}
		if problem != "" {
			return errors.New(problem)
		}
		return nil
	})
	return &dueTimeCheck{logf: a.logf, topic: j.topic, limitMs: waitingRetentionMs(j.described), checkQueues: checkQueues}
}

func waitingRetentionMs(t client.Topic) int64 {
	return (&fsm.Topic{Config: t.Config}).EffectiveConfig().WaitingRetentionMs()
}

// dueTimeOf returns the last due time among the headers, which is the one that a queue uses.
func dueTimeOf(headers []client.Header) (value []byte, found bool) {
	for _, h := range slices.Backward(headers) {
		if h.Key == client.DeliverAtHeader {
			return h.Value, true
		}
	}
	return nil, false
}

// findDueTimeProblem says why a topic that retains a delayed record for limitMs cannot honor a due time, or returns "".
// waitMs is the time until the record is due.
func findDueTimeProblem(value []byte, topic string, limitMs int64) (problem string, waitMs int64) {
	nowMs := time.Now().UnixMilli()
	switch dueMs, ok := duetime.Parse(value, nowMs); {
	case !ok:
		return fmt.Sprintf("queues cannot use the due time %.80q; %s must be %s", value, client.DeliverAtHeader, duetime.Forms), 0
	case limitMs != fsm.Unlimited && dueMs-nowMs > limitMs:
		return fmt.Sprintf("topic %s keeps a delayed record for at most %s, which ends before the due time; raise the topic config %s",
			topic, units.FormatAge(time.Duration(limitMs)*time.Millisecond), fsm.ConfigQueueRetentionMs), dueMs - nowMs
	default:
		return "", dueMs - nowMs
	}
}

// isDelayed reports whether the headers have a due time in the future.
func isDelayed(headers []client.Header) bool {
	value, found := dueTimeOf(headers)
	if !found {
		return false
	}
	_, waitMs := findDueTimeProblem(value, "", fsm.Unlimited)
	return waitMs > 0
}

func (c *dueTimeCheck) check(headers []client.Header) error {
	value, found := dueTimeOf(headers)
	if !found {
		return nil
	}
	problem, waitMs := findDueTimeProblem(value, c.topic, c.limitMs)
	if waitMs > 0 {
		if err := c.checkQueues(); err != nil {
			return err
		}
	}
	warned := &c.warnedOfForm
	if waitMs > 0 {
		warned = &c.warnedOfLimit
	}
	if problem != "" && !*warned {
		*warned = true
		c.logf("warning: %s", problem)
	}
	return nil
}

// checkDueTimes fails if a queue would not honor the due time that --delay or --header gives all records. If there is
// none, it prepares the check of the due times in the input. delayed is set if the survey has found one in the future.
func (a *app) checkDueTimes(ctx context.Context, j *produceJob, admin *client.Admin, delayed bool) error {
	value, found := dueTimeOf(j.headers)
	if j.delay > 0 {
		value, found = client.DeliverAt(time.Now().Add(j.delay)).Value, true
	}
	check := a.newDueTimeCheck(ctx, j, admin)
	if !found {
		j.dueTimes = check
	} else if problem, _ := findDueTimeProblem(value, j.topic, check.limitMs); problem != "" {
		return errors.New("nothing was written, because " + problem)
	}
	if delayed || j.delay > 0 || isDelayed(j.headers) {
		if err := check.checkQueues(); err != nil {
			return fmt.Errorf("nothing was written, because %w", err)
		}
	}
	return nil
}

// findIgnoredDelays describes the first queue of a topic that has no delays, among those whose configs the caller may
// see.
func findIgnoredDelays(ctx context.Context, admin *client.Admin, topic string) (problem string, err error) {
	queues, err := admin.ListQueues(ctx)
	if err != nil {
		return "", err
	}
	for _, summary := range queues {
		if !slices.Contains(summary.Topics, topic) {
			continue
		}
		q, err := admin.DescribeQueue(ctx, summary.Name)
		if err != nil && !errors.Is(err, client.ErrGroupNotFound) {
			return "", err
		}
		if slices.ContainsFunc(q.Configs, func(c client.QueueConfig) bool { return c.Name == groupconfig.DelayEnable && c.Value == "false" }) {
			return fmt.Sprintf(`queue %s ignores due times, and delivers the records immediately; `+
				`enable delays with "streamhouse queue alter %[1]s --delays"`, groupNameText(q.Name)), nil
		}
	}
	return "", nil
}
