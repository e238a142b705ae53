package queue

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/share"
)

var errStaleMetadata = reason.Sentinel(reason.NoLeader, "this node's metadata may be stale, and it cannot reach the metadata leader")

// NotFound returns the error for a queue that does not exist.
func NotFound(name string) error { return fsm.QueueNotFound(name) }

// Find returns a queue and the view that has it, without checking permissions. It reports a queue as missing only after a
// barrier, because a worker stops at that error. It does not find the helper queues of redrives.
func (s *Service) Find(ctx context.Context, name string) (*fsm.View, *fsm.ShareGroup, error) {
	if share.IsRedriveGroup(name) {
		return nil, nil, NotFound(name)
	}
	view := s.meta.View()
	if g, ok := view.ShareGroup(name); ok {
		return view, g, nil
	}
	view, current := s.locator.CurrentView(ctx)
	if g, ok := view.ShareGroup(name); ok {
		return view, g, nil
	}
	if !current {
		return nil, nil, errStaleMetadata
	}
	if err := view.CheckQueues(); err != nil {
		return nil, nil, err
	}
	return nil, nil, NotFound(name)
}

// Config returns the effective configs of a queue, which need not exist.
func (s *Service) Config(name string) groupconfig.Share {
	return groupconfig.ShareOf(s.meta.View().GroupConfig(name))
}

// mayConsume checks the name of a queue, which is in the given field of a request, and the permission to read from it.
func (s *Service) mayConsume(ctx context.Context, field, name string) error {
	if err := s.auth.Authorize(ctx, access.Read, access.Group(name)); err != nil {
		return err
	}
	if err := group.ValidateKafkaName(name); err != nil {
		return reason.Invalid(field, "%s", err)
	}
	return nil
}

// stillMayRead repeats a check after a wait. It does not audit an unenforced denial again.
func (s *Service) stillMayRead(ctx context.Context, r access.Resource) error {
	if s.auth.Allows(ctx, access.Read, r) {
		return nil
	}
	return s.auth.Authorize(ctx, access.Read, r)
}

func partitionByID(view *fsm.View, id uint64) (ref locate.PartitionRef, ok bool) {
	if ref.Partition, ok = view.OpenPartition(id); ok {
		ref.Topic = view.TopicOf(ref.Partition)
	}
	return ref, ok
}
