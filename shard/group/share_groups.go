package group

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/sharemembers"
)

// Share groups and consumer groups have one namespace, but the former are in the metadata and the latter in a shard. The
// coordinator therefore checks only the creation of either. If a race or a mirror creates both, both keep working,
// because they share no state.

// typeCheckTimeout limits the wait for current metadata before a name is judged to be a queue's.
const typeCheckTimeout = time.Second

// NotConsumerGroup returns the error for a request that uses the name of a queue as that of a consumer group.
func NotConsumerGroup(name string) error {
	return reason.New(reason.WrongGroupType, "group %.255q is a queue (share group), not a consumer group", name)
}

// ShareMembers returns the table with the members of a share group, if this replica coordinates the group.
func (c *Coordinator) ShareMembers(name string) (*sharemembers.Table, error) {
	if err := c.ready(name); err != nil {
		return nil, err
	}
	return &c.shares, nil
}

// DescribeShareGroup returns the members of a share group, which need not exist.
func (c *Coordinator) DescribeShareGroup(name string) (sharemembers.Description, error) {
	if err := c.ready(name); err != nil {
		return sharemembers.Description{}, err
	}
	return c.shares.Describe(c.view(), name), nil
}

// PrepareShareGroup precedes the creation of a share group. It fails if a consumer group has the name.
func (c *Coordinator) PrepareShareGroup(name string) error {
	if err := c.ready(name); err != nil {
		return err
	}
	switch exists, err := c.exists(name); {
	case err != nil:
		return err
	case exists:
		return reason.New(reason.WrongGroupType, "group %.255q is a consumer group, not a share group; choose another name for the queue", name)
	}
	c.shares.Prepare(name)
	return nil
}

// checkNotQueue fails if a request would create a consumer group with the name of a queue.
func (c *Coordinator) checkNotQueue(ctx context.Context, name string) error {
	if _, isQueue := c.view().ShareGroup(name); !isQueue && !c.shares.Knows(name) {
		return nil
	}
	if exists, err := c.exists(name); exists || err != nil {
		return err
	}
	// The queue may just have been created or deleted through another node.
	ctx, cancel := context.WithTimeout(ctx, typeCheckTimeout)
	defer cancel()
	_ = c.barrier(ctx) // Without a metadata leader, the last known view decides.
	if _, isQueue := c.view().ShareGroup(name); isQueue {
		return NotConsumerGroup(name)
	}
	return nil
}

// exists reports whether a consumer group exists, if only through pending offsets or its first classic rebalance.
func (c *Coordinator) exists(name string) (exists bool, err error) {
	if err := c.readGroup(name, func(r *Registry) { exists = r.Has(name) || len(r.pending[name]) > 0 }); err != nil || exists {
		return exists, err
	}
	live, err := c.classic.Describe(name)
	return len(live.Members) > 0, err
}

func (c *Coordinator) expireShareMembers() {
	for name, ids := range c.shares.Expire(c.view) {
		for _, id := range ids {
			c.logger.Info("removed a share group member whose session expired", "group", truncate(name, maxNameBytes), "member", id)
		}
	}
}
