package simulation

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// marksPerTenure exceeds the number of commits that a member makes.
const marksPerTenure = 10000

// claim records in the history which partitions a member believes that it owns. The history omits them only while the
// coordinator is entitled to remove the member: from the end of a timeout until the next renewal, and once another
// member has started with its instance id. The claim of a member that has crashed thus lasts until its session ends.
//
// A commit stores a *mark* as its metadata, which the history treats as the offset. A member draws a higher range of
// marks whenever it takes over a partition from another, so any commit of a former owner lowers the mark.
//
// A claim is safe for concurrent use.
type claim struct {
	x    *protocolRun
	name string
	kind memberKind

	mu sync.Mutex // guards the fields below
	// owned is the sorted list of the partitions that the member believes that it owns.
	owned []int32
	// marks holds the member's last mark of each partition.
	marks          [sharedPartitions]int64
	lapsed, fenced bool
	expiry         *time.Timer
	// repeats is set once the member has abandoned a connection with a commit in flight. In Kafka's protocol, that commit
	// may overwrite the member's own later ones, so these keep its marks.
	repeats bool
}

var _ kafka.Owner = (*claim)(nil)

func sharedPartition(number int32) history.Partition {
	return history.Partition{Topic: sharedTopic, Number: number}
}

// update changes the claim, and records the difference.
func (c *claim) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.heldLocked()
	change()
	after := c.heldLocked()
	if slices.Equal(before, after) {
		return
	}
	c.x.trace.Event(c.name, "claims %v", after)
	for p := range int32(sharedPartitions) {
		switch had, has := slices.Contains(before, p), slices.Contains(after, p); {
		case has && !had:
			c.x.h.Grant(mixedGroup, c.name, sharedPartition(p))
		case had && !has:
			c.x.h.Release(mixedGroup, c.name, sharedPartition(p))
		}
	}
}

// held returns the partitions that no other member may own.
func (c *claim) held() []int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heldLocked()
}

func (c *claim) heldLocked() []int32 {
	if c.lapsed || c.fenced {
		return nil
	}
	return slices.Clone(c.owned)
}

// Own implements kafka.Owner.
func (c *claim) Own(partitions []int32) {
	c.update(func() {
		for _, p := range partitions {
			if tenure := &c.x.tenures[p]; !slices.Contains(c.owned, p) && c.marks[p] < max(tenure.Load(), 1) {
				c.marks[p] = tenure.Add(marksPerTenure)
			}
		}
		c.owned = slices.Compact(slices.Sorted(slices.Values(partitions)))
	})
}

// Lose implements kafka.Owner.
func (c *claim) Lose(cause error) {
	// A member of the consumer protocol is also fenced if it has missed two new epochs in a row, as in Kafka. So is a
	// static member if a delayed join of its predecessor arrives after its own.
	fenced := errors.Is(cause, kerr.FencedMemberEpoch) || errors.Is(cause, kerr.FencedInstanceID)
	if _, rejected := errors.AsType[*kerr.Error](cause); rejected && len(c.held()) > 0 && !fenced {
		c.x.h.WrongError(c.name, sharedPartition(-1), fmt.Errorf("lost its partitions before any timeout: %w", cause))
	}
	c.update(func() {
		if len(c.owned) > 0 {
			c.x.trace.Event(c.name, "has lost %v: %v", c.owned, cause)
			c.x.mover.count(lostAssignments)
		}
		c.owned = nil
	})
}

// Renew implements kafka.Owner.
func (c *claim) Renew(until time.Time) {
	c.update(func() {
		if c.expiry != nil {
			c.expiry.Stop()
		}
		c.lapsed = !time.Now().Before(until)
		c.expiry = time.AfterFunc(time.Until(until), func() { c.update(func() { c.lapsed = true }) })
	})
}

// fence ends the claim permanently, although the member may continue to commit.
func (c *claim) fence() { c.update(func() { c.fenced = true }) }

// commit sends the next marks of the partitions that the member believes that it owns, and records the outcome.
func (c *claim) commit(send func(metadata map[int32]string) error) error {
	marks := make(map[int32]int64)
	c.update(func() {
		for _, p := range c.owned {
			if !c.repeats {
				c.marks[p]++
			}
			marks[p] = c.marks[p]
		}
	})
	if len(marks) == 0 {
		return nil
	}
	metadata, acknowledged := make(map[int32]string), make(map[int32]int64)
	var ops []*history.Commit
	for p, mark := range marks {
		metadata[p], acknowledged[p] = strconv.FormatInt(mark, 10), c.x.acknowledged[p].Load()
		ops = append(ops, c.x.h.Commit(mixedGroup, c.name, sharedPartition(p), mark))
	}
	err := send(metadata)
	for _, op := range ops {
		if err == nil {
			op.OK()
		} else {
			op.Unknown(err) // a node that has lost its leadership repeats the commit, and reports only the last attempt
		}
	}
	if _, abandoned := errors.AsType[net.Error](err); abandoned && c.kind != nativeMember {
		c.update(func() { c.repeats = true })
	}
	if err != nil {
		return err
	}
	c.x.mover.count(commits)
	for p, mark := range marks {
		if mark < acknowledged[p] { // the next commit of the owner would usually hide this from the history
			c.x.report(fmt.Errorf("%s: %s: %s has overwritten the mark %d with %d", history.CommitLost, sharedPartition(p), c.name, acknowledged[p], mark))
		}
		c.x.acknowledged[p].Store(mark)
	}
	return nil
}
