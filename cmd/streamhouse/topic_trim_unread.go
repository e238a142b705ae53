package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

const (
	// unreadTimeout limits the search for unread records, because it takes a request for each consumer group.
	unreadTimeout = 5 * time.Second
	// unreadConcurrency limits the requests of that search that are in flight.
	unreadConcurrency = 16
)

// unreadJSON is a consumer group or a queue that loses records in a trim.
type unreadJSON struct {
	Name string `json:"name"`
	// Kind is "group" or "queue".
	Kind string `json:"kind"`
	// Records counts the deleted offsets from the group's committed offset, or from the queue's first unsettled one.
	Records int64 `json:"records"`
}

// findUnread adds the consumer groups and queues that have not processed the records of a plan. If it cannot check all
// of them, it says so and keeps those that it has found.
func (a *app) findUnread(ctx context.Context, admin *client.Admin, plan *trimJSON) {
	plan.Unread, plan.UnreadComplete = []unreadJSON{}, true
	if plan.Records == 0 {
		return
	}
	timeout := unreadTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/4) // The deletion needs the rest.
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s := &unreadSearch{admin: admin, plan: plan}
	s.requests.SetLimit(unreadConcurrency)
	queuesErr, groupsErr := s.checkQueues(ctx), s.checkGroups(ctx)
	hiddenErr := checkNothingHidden(ctx, admin)
	if err := cmp.Or(s.requests.Wait(), queuesErr, groupsErr, hiddenErr); err != nil {
		plan.UnreadComplete = false
		report := a.incomplete
		if a.confirmed() { // The result is then the trim, which does not depend on this list.
			report = a.logf
		}
		report("failed to check all consumer groups and queues, so others may lose records too: %v", clienterr.StripAddress(err))
	}
	slices.SortFunc(plan.Unread, func(x, y unreadJSON) int { return cmp.Or(cmp.Compare(x.Kind, y.Kind), cmp.Compare(x.Name, y.Name)) })
}

// checkNothingHidden returns an error if the listings may lack groups and queues, which nodes omit silently.
func checkNothingHidden(ctx context.Context, admin *client.Admin) error {
	s, err := admin.Security(ctx)
	switch {
	case status.Code(err) == codes.Unimplemented: // Such a node has no ACLs.
		return nil
	case s.Mode == "enforce" && !s.Admin:
		return fmt.Errorf("user %s is not an administrator, so ACLs may hide some", output.EscapeLine(s.User))
	}
	return err
}

type unreadSearch struct {
	admin    *client.Admin
	requests errgroup.Group

	mu   sync.Mutex // guards plan.Unread
	plan *trimJSON
}

func (s *unreadSearch) checkGroups(ctx context.Context) error {
	groups, err := s.admin.ListGroups(ctx)
	for _, summary := range groups {
		s.requests.Go(func() error {
			g, err := s.admin.DescribeGroup(ctx, summary.Name)
			if errors.Is(err, client.ErrGroupNotFound) {
				return nil
			}
			next := make(map[client.TopicPartition]int64)
			for _, p := range g.Partitions {
				if next[p.TopicPartition] = 0; p.Committed != nil {
					next[p.TopicPartition] = p.Committed.Offset
				}
			}
			s.add(summary.Name, "group", next)
			return err
		})
	}
	return err
}

func (s *unreadSearch) checkQueues(ctx context.Context) error {
	queues, err := s.admin.ListQueues(ctx)
	if errors.Is(err, client.ErrFeatureLevelTooLow) { // Such a cluster has no queues.
		return nil
	}
	for _, summary := range queues {
		if !slices.Contains(summary.Topics, s.plan.Topic) {
			continue
		}
		s.requests.Go(func() error {
			q, err := s.admin.DescribeQueue(ctx, summary.Name)
			next := make(map[client.TopicPartition]int64)
			for _, p := range q.Partitions {
				next[p.TopicPartition] = p.StartOffset
			}
			s.add(summary.Name, "queue", next)
			return err
		})
	}
	return err
}

// add records a consumer if it loses records. next has its first unprocessed offset in each partition that it consumes.
func (s *unreadSearch) add(name, kind string, next map[client.TopicPartition]int64) {
	u := unreadJSON{Name: name, Kind: kind}
	for _, p := range s.plan.Partitions {
		if offset, ok := next[client.TopicPartition{Topic: s.plan.Topic, Partition: p.Partition}]; ok {
			u.Records += p.gaps.CountMissing(max(offset, p.From), p.To)
		}
	}
	if u.Records > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.plan.Unread = append(s.plan.Unread, u)
	}
}
