package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/internal/units"
)

// adviceTimeout limits the requests that only lead to a warning. The command continues without those that fail.
const adviceTimeout = time.Second

// dueTimeCheck warns, once for each cause, of records that no queue will deliver at their due times.
type dueTimeCheck struct {
	logf  func(format string, args ...any)
	topic string
	// loadLimit warns of the queues without delays, and returns how long the topic retains a delayed record. It runs for the
	// first record with a due time, and is nil afterward.
	loadLimit func() int64
	limitMs   int64

	warnedOfForm, warnedOfLimit bool
}

func (a *app) newDueTimeCheck(ctx context.Context, admin *client.Admin, topic string) *dueTimeCheck {
	return &dueTimeCheck{logf: a.logf, topic: topic, loadLimit: func() int64 {
		ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
		defer cancel()
		t, err := admin.DescribeTopic(ctx, topic)
		if problem, _ := findIgnoredDelays(ctx, admin, topic); problem != "" {
			a.logf("warning: %s", problem)
		}
		if err != nil {
			return fsm.Unlimited
		}
		return (&fsm.Topic{Config: t.Config}).EffectiveConfig().WaitingRetentionMs()
	}}
}

// check examines the last due time of a record, which is the one that a queue uses.
func (c *dueTimeCheck) check(headers []client.Header) {
	for _, h := range slices.Backward(headers) {
		if h.Key == client.DeliverAtHeader {
			c.checkValue(h.Value)
			return
		}
	}
}

func (c *dueTimeCheck) checkValue(value []byte) {
	if c.loadLimit != nil {
		c.limitMs, c.loadLimit = c.loadLimit(), nil
	}
	switch dueMs, ok := duetime.Parse(value, time.Now().UnixMilli()); {
	case !ok && !c.warnedOfForm:
		c.warnedOfForm = true
		c.logf("warning: queues cannot use the due time %.80q; %s must be %s", value, client.DeliverAtHeader, duetime.Forms)
	case ok && !c.warnedOfLimit && c.limitMs != fsm.Unlimited && dueMs-time.Now().UnixMilli() > c.limitMs:
		c.warnedOfLimit = true
		c.logf("warning: topic %s keeps a delayed record for at most %s, so this one becomes a dead letter or is deleted before it is due; "+
			"raise the topic config %s", c.topic, units.FormatAge(time.Duration(c.limitMs)*time.Millisecond), fsm.ConfigQueueRetentionMs)
	}
}

// requireDelays fails if a queue would deliver the records of --delay immediately.
func requireDelays(ctx context.Context, admin *client.Admin, j *produceJob) error {
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	problem, err := findIgnoredDelays(ctx, admin, j.topic)
	switch {
	case err != nil:
		return fmt.Errorf("check that the queues of topic %s have delays: %w", j.topic, err)
	case problem != "":
		return errors.New("nothing was written, because " + problem)
	default:
		return nil
	}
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
