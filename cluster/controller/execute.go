package controller

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// actionTimeout limits the duration of one action.
	actionTimeout = 10 * time.Second
	// maxConcurrentActions limits how many actions run concurrently.
	maxConcurrentActions = 8
	// maxTransferLag is the number of entries by which the target of a leader transfer may lag. Raft blocks all writes
	// until the target has caught up.
	maxTransferLag = 256

	minBackoff = 250 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// executeAll executes the actions and reports whether any succeeded.
func (c *Controller) executeAll(ctx context.Context, actions []Action) bool {
	c.backoff.expire()
	var mu sync.Mutex // guards succeeded, the backoff and the observer
	var wg sync.WaitGroup
	succeeded := false
	run := func(a Action) bool {
		err := c.execute(ctx, a)
		mu.Lock()
		defer mu.Unlock()
		succeeded = succeeded || err == nil
		c.backoff.record(backoffKey(a), err)
		if t, ok := a.(*Transfer); ok && t.ForBalance {
			c.observer.resetTenure(t.Group)
		}
		c.reportAction(ctx, a, err)
		return err == nil
	}
	slots := make(chan struct{}, maxConcurrentActions)
	for _, a := range actions {
		if p, ok := a.(*Propose); ok && p.Command.GetSetFeatureLevel() != nil && !c.isBootstrapping() {
			select {
			case c.levelRaises <- p:
			default: // The previous raise is still in flight.
			}
			continue
		}
		mu.Lock()
		ready := c.backoff.ready(backoffKey(a))
		mu.Unlock()
		if !ready {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			for run(a) {
				t, ok := a.(*Transfer)
				if !ok || t.Then == nil {
					return
				}
				a = t.Then
			}
		})
	}
	wg.Wait()
	return succeeded
}

func (c *Controller) reportAction(ctx context.Context, a Action, err error) {
	c.metrics.actions.WithLabelValues(a.kind()).Inc()
	if err == nil {
		c.cfg.Logger.Info("executed controller action", "step", a.String())
		return
	}
	c.metrics.failures.WithLabelValues(a.kind()).Inc()
	if ctx.Err() == nil {
		c.cfg.Logger.Warn("failed to execute controller action; retrying", "step", a.String(), "error", err)
	}
}

func (c *Controller) execute(ctx context.Context, a Action) error {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	switch a := a.(type) {
	case *Propose:
		_, err := c.cfg.Metadata.Propose(ctx, a.Command)
		return err
	case *ChangeMembership:
		client, err := c.cfg.Peers.Client(fsm.NodeOf(a.Leader))
		if err != nil {
			return err
		}
		_, err = client.ChangeMembership(ctx, &nodev1.ChangeMembershipRequest{
			Group: a.Group.proto(), Change: a.Change, ReplicaId: a.ReplicaID, NodeId: fsm.NodeOf(a.ReplicaID), PreviousIndex: a.Index,
		})
		return err
	case *Transfer:
		return c.transfer(ctx, a)
	default:
		return fmt.Errorf("unknown action type %T", a)
	}
}

// transfer transfers leadership to the first candidate that has nearly caught up.
func (c *Controller) transfer(ctx context.Context, a *Transfer) error {
	leader := c.observer.status(ctx, a.Group, fsm.NodeOf(a.Leader))
	ready := func(replicaID string) bool {
		candidate := c.observer.status(ctx, a.Group, fsm.NodeOf(replicaID))
		return leader != nil && candidate != nil && candidate.ReplicaID == replicaID && candidate.LastIndex+maxTransferLag >= leader.LastIndex
	}
	candidates := slices.Concat([]string{a.To}, a.Fallbacks)
	i := slices.IndexFunc(candidates, ready)
	if i < 0 {
		return fmt.Errorf("no replica is reachable and caught up enough to become the leader (tried %s)", strings.Join(candidates, ", "))
	}
	client, err := c.cfg.Peers.Client(fsm.NodeOf(a.Leader))
	if err != nil {
		return err
	}
	_, err = client.TransferLeadership(ctx, &nodev1.TransferLeadershipRequest{Group: a.Group.proto(), ReplicaId: candidates[i]})
	return err
}
