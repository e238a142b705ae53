package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// nemesis injects the faults of a plan. Whenever a fault starts or ends, the state of the links, the disks and the
// object store is recomputed from the active faults, so faults can overlap and end independently.
type nemesis struct {
	s *sim

	mu     sync.Mutex
	active map[*Fault]bool // guarded by mu
}

func newNemesis(s *sim) *nemesis {
	return &nemesis{s: s, active: make(map[*Fault]bool)}
}

// run injects the faults, and returns when all of them have ended and the affected nodes have been restarted.
func (n *nemesis) run(ctx context.Context, faults []Fault) error {
	started := time.Now()
	var wg sync.WaitGroup
	errs := make([]error, len(faults))
	for i := range faults {
		if err := pause.For(ctx, faults[i].At-time.Since(started)); err != nil {
			errs[i] = err
			break
		}
		if n.s.aim != nil && faults[i].Kind != CorruptPage {
			n.s.aim(ctx, &faults[i])
		}
		wg.Go(func() { errs[i] = n.inject(ctx, &faults[i]) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (n *nemesis) inject(ctx context.Context, f *Fault) error {
	n.s.trace.Event("nemesis", "%s of %s (%s) starts", f.Kind, n.s.c.Nodes[f.Node].ID, n.s.c.Nodes[f.Other].ID)
	defer n.s.trace.Event("nemesis", "%s of %s ends", f.Kind, n.s.c.Nodes[f.Node].ID)
	switch f.Kind {
	case KillNode:
		return n.crashAndRestart(ctx, f, disk.LoseNone, nil)
	case PowerCut, DiskFails:
		return n.crashAndRestart(ctx, f, powerCutLoss(f), nil)
	case WipeNode:
		return n.crashAndRestart(ctx, f, disk.LoseNone, func(nd *cluster.Node) error { nd.Wipe(); return nil })
	case FlipBit:
		return n.crashAndRestart(ctx, f, disk.LoseNone, n.bitFlipper(f))
	case PowerCutAll:
		return n.powerCutAll(ctx, f)
	case Restart:
		return n.restart(ctx, f)
	case IgnoreSyncs:
		for _, nd := range n.s.c.Nodes {
			nd.Disk().IgnoreSyncs()
		}
		return nil
	case MoveLeader:
		return n.moveLeader(ctx, f)
	case CorruptObject:
		return n.corruptObject(ctx, f)
	case CorruptPage:
		return n.corruptPage(ctx, f)
	case ChangePolicy:
		return n.changePolicy(ctx, f)
	case Flapping:
		return n.flap(ctx, f)
	case BlockedLog:
		resume := n.s.c.Nodes[f.Node].BlockLog()
		defer resume()
		return pause.For(ctx, f.For)
	default:
		return n.hold(ctx, f)
	}
}

// hold activates a fault of the links, the disks or the object store for its duration.
func (n *nemesis) hold(ctx context.Context, f *Fault) error {
	n.setActive(f, true)
	defer n.setActive(f, false)
	return pause.For(ctx, f.For)
}

// flap isolates a node repeatedly. Each isolation outlasts a leader's lease, but ends before gossip declares the node down.
func (n *nemesis) flap(ctx context.Context, f *Fault) (err error) {
	for end := time.Now().Add(f.For); err == nil && time.Now().Before(end); {
		err = n.hold(ctx, &Fault{Kind: Partition, Node: f.Node, For: min(f.millis(1500, 2500), time.Until(end))})
		err = errors.Join(err, pause.For(ctx, min(time.Second, time.Until(end))))
	}
	return err
}

// changePolicy turns compaction off for the fault's duration. It first slows down the object store, so that a pass is
// likely to be running at that moment.
func (n *nemesis) changePolicy(ctx context.Context, f *Fault) error {
	r := n.s.rand(81)
	if err := n.hold(ctx, &Fault{Kind: SlowStore, For: 1500 * time.Millisecond}); err != nil {
		return err
	}
	if err := n.s.setCleanupPolicy(ctx, r, "delete"); err != nil {
		return err
	}
	var resumes []func()
	for _, p := range cleanedPartitions(compactedTopic) {
		resumes = append(resumes, n.s.h.CleanedLog(p).SuspendCompaction())
	}
	if err := pause.For(ctx, f.For); err != nil {
		return err
	}
	for _, resume := range resumes {
		resume()
	}
	return n.s.setCleanupPolicy(ctx, r, "compact")
}

func powerCutLoss(f *Fault) disk.Loss {
	if f.Random%2 == 0 {
		return disk.LoseAll
	}
	return disk.LoseRandom
}

// setActive activates or deactivates a fault of the links, the disks or the object store.
func (n *nemesis) setActive(f *Fault, on bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if on {
		n.active[f] = true
	} else {
		delete(n.active, f)
	}
	n.applyLocked()
}

// applyLocked configures the links, the disks and the object store according to the active faults.
func (n *nemesis) applyLocked() {
	c := n.s.c
	links := make(map[[2]string]wire.Link)
	store := cluster.HealthyBucket
	disks := make([]disk.Behavior, len(c.Nodes))
	for i := range disks {
		disks[i] = cluster.HealthyDisk
	}
	for f := range n.active {
		applyLinkFault(c, links, f)
		applyStoreFault(c, &store, f)
		applyDiskFault(disks, f)
	}
	c.Net.Heal()
	for l, link := range links {
		c.Net.Set(l[0], l[1], link)
	}
	c.Bucket.Set(store)
	for i, nd := range c.Nodes {
		nd.SetDisk(disks[i])
	}
}

func applyLinkFault(c *cluster.Cluster, links map[[2]string]wire.Link, f *Fault) {
	node, other := c.Nodes[f.Node].IP, c.Nodes[f.Other].IP
	cut := wire.Link{Cut: true}
	if f.Kind == Replays {
		limitUplinks(c, links, f)
	}
	for _, nd := range c.Nodes {
		if f.Kind == SourceUnreachable && (nd.IP == node || f.Random%2 == 0) {
			for i := range nodes {
				links[[2]string{cluster.SourceIP(i), nd.IP}] = cut // the responses arrive late
			}
		}
		for _, to := range c.Nodes {
			if l, ok := degradedLink(f); ok && nd != to && (f.Kind == AllLinksSlow || nd.IP == node || to.IP == node) {
				links[[2]string{nd.IP, to.IP}] = l
			}
		}
		if nd.IP == node {
			continue
		}
		switch f.Kind {
		case Partition:
			links[[2]string{node, nd.IP}], links[[2]string{nd.IP, node}] = cut, cut
		case OneWay:
			if f.Random%2 == 0 {
				links[[2]string{node, nd.IP}] = cut
			} else {
				links[[2]string{nd.IP, node}] = cut
			}
		case BrokenLink:
			if nd.IP == other {
				links[[2]string{node, nd.IP}], links[[2]string{nd.IP, node}] = cut, cut
			}
		case SlowNetwork:
			slow := wire.Link{Latency: time.Duration(f.Random%80) * time.Millisecond, Jitter: 200 * time.Millisecond, Loss: 0.3, Duplicate: 0.2}
			for _, l := range [][2]string{{node, nd.IP}, {nd.IP, node}} {
				if _, ok := links[l]; !ok {
					links[l] = slow
				}
			}
		default:
		}
	}
}

// degradedLink returns the behavior of the links that a fault degrades in both directions, if it is of such a kind.
func degradedLink(f *Fault) (wire.Link, bool) {
	l := cluster.HealthyLink
	switch f.Kind {
	case SmallWrites:
		l.MaxBytes = f.between(600, 1400)
	case LongDelay:
		l.Latency = f.millis(150, 600)
	case AllLinksSlow:
		l.Latency = f.millis(30, 120) // a round trip must fit into Raft's lease
	case NarrowLink:
		l.BytesPerSecond = f.between(4<<10, 32<<10)
	case PacketLoss:
		l.Loss = float64(f.between(15, 35)) / 100
		l.Retransmit = l.Loss
	default:
		return l, false
	}
	return l, true
}

func applyStoreFault(c *cluster.Cluster, behavior *bucket.Behavior, f *Fault) {
	fraction := 0.2 + float64(f.Random%5)*0.2
	switch f.Kind {
	case StoreFails:
		behavior.Reject = fraction
	case LostStore, StoreOutage:
		behavior.Reject, behavior.Hang = float64(f.Random%2), 1 // the requests hang unless they are rejected
		if f.Kind == LostStore {
			behavior.Only = c.Nodes[f.Node].ID
		}
	case StoreFailsLate:
		behavior.FailAfter = min(fraction, 0.8)
	case StoreHangs:
		behavior.Hang, behavior.HangDelay = fraction/2, time.Duration(f.Random%8000)*time.Millisecond
	case StoreThrottles:
		behavior.Throttle = fraction
	case GatewayPages:
		behavior.Page = fraction
	case GatewayTruncates:
		behavior.Truncate = fraction
	case StoreDeniesDeletes:
		behavior.DenyDeletes = true
	case SlowStore:
		behavior.Latency = max(behavior.Latency, 300*time.Millisecond+time.Duration(f.Random%2000)*time.Millisecond)
	case LatePuts:
		behavior.LatePut, behavior.LatePutDelay = fraction/2, time.Duration(3+f.Random%6)*objectGrace
	default:
	}
}

func applyDiskFault(disks []disk.Behavior, f *Fault) {
	behavior := &disks[f.Node]
	switch f.Kind {
	case SlowDisk:
		behavior.Sync = 20*time.Millisecond + time.Duration(f.Random%300)*time.Millisecond
	case CrawlingDisk:
		behavior.Sync = f.millis(80, 300) // a write with several fsyncs must not count as stalled
	case FrozenDisk:
		behavior.Frozen = true
	case AllDisksSlow:
		for i := range disks {
			disks[i].Sync = f.millis(60, 150)
		}
	case AllDisksFrozen:
		for i := range disks {
			disks[i].Frozen = true
		}
	case DiskFails:
		behavior.Err = disk.ErrIO
		if f.Random%3 == 0 {
			behavior.Err = disk.ErrFull
		}
	default:
	}
}

// crashAndRestart crashes a node, optionally damages its files, and restarts it after the fault's duration.
func (n *nemesis) crashAndRestart(ctx context.Context, f *Fault, loss disk.Loss, damage func(*cluster.Node) error) error {
	nd := n.s.c.Nodes[f.Node]
	if f.Kind == DiskFails { // the node first exits on its own; the power cut follows
		if err := n.failDisk(ctx, f, nd); err != nil {
			return err
		}
	}
	if err := n.crash(nd, loss); err != nil {
		return err
	}
	if damage != nil {
		if err := damage(nd); err != nil {
			return err
		}
	}
	if err := pause.For(ctx, f.For); err != nil {
		return err
	}
	return n.s.start(ctx, nd)
}

// exitTimeout is how long a node may take to exit after a disk write has failed.
const exitTimeout = 15 * time.Second

// failDisk makes a disk fail for one second. If a write or sync fails during that time, the node must exit, even though
// the disk then recovers.
func (n *nemesis) failDisk(ctx context.Context, f *Fault, nd *cluster.Node) error {
	d := nd.Disk()
	n.setActive(f, true)
	err := pause.For(ctx, time.Second)
	n.setActive(f, false)
	for since := time.Now(); err == nil && d != nil && d.Failed() > 0 && nd.Disk() == d; err = pause.For(ctx, 10*time.Millisecond) {
		if time.Since(since) > exitTimeout {
			return fmt.Errorf("%s is still running %s after %d disk writes or syncs failed", nd.ID, exitTimeout, d.Failed())
		}
	}
	return err
}

func (n *nemesis) crash(nd *cluster.Node, loss disk.Loss) error {
	n.s.crashLock <- struct{}{}
	defer func() { <-n.s.crashLock }()
	lost, err := nd.Crash(loss)
	n.s.trace.Event(nd.ID, "crashed; unsynced writes are %s (%d)", loss, lost)
	if err != nil {
		return fmt.Errorf("crash %s: %w", nd.ID, err)
	}
	return nil
}

// flipTargets are the name suffixes of the files in which a bit may be flipped: Raft logs, terms and votes, the durable
// index, and snapshots. Repeated entries are chosen more often.
var flipTargets = [...]string{"raft.db", "durable", "wal-meta.db", "state.bin", "raft.db", ".wal", ".wal", ".wal"}

func (n *nemesis) bitFlipper(f *Fault) func(*cluster.Node) error {
	return func(nd *cluster.Node) error {
		for _, suffix := range []string{flipTargets[f.Random%uint64(len(flipTargets))], ".wal"} { // fall back to a WAL segment, because there may be no snapshot yet
			file, err := disk.FlipBit(nd.Dir(), suffix, f.Random)
			if file != "" || err != nil {
				n.s.trace.Event(nd.ID, "flipped a bit in %s", file)
				return err
			}
		}
		return nil
	}
}

// crashAll crashes all nodes at the same time.
func (n *nemesis) crashAll(loss disk.Loss) error {
	var errs []error
	for _, nd := range n.s.c.Nodes {
		errs = append(errs, n.crash(nd, loss))
	}
	return errors.Join(errs...)
}

func (n *nemesis) powerCutAll(ctx context.Context, f *Fault) error {
	if err := n.crashAll(powerCutLoss(f)); err != nil {
		return err
	}
	if err := pause.For(ctx, f.For); err != nil {
		return err
	}
	var errs []error
	for _, nd := range n.s.c.Nodes {
		errs = append(errs, n.s.start(ctx, nd))
	}
	return errors.Join(errs...)
}

func (n *nemesis) restart(ctx context.Context, f *Fault) error {
	nd := n.s.c.Nodes[f.Node]
	if err := nd.Stop(); err != nil {
		n.s.trace.Event(nd.ID, "stopped: %v", err)
	}
	if err := pause.For(ctx, f.For/2); err != nil {
		return err
	}
	return n.s.start(ctx, nd)
}

// corruptObject corrupts or removes an object segment that can be repaired, if there is one.
func (n *nemesis) corruptObject(ctx context.Context, f *Fault) error {
	names, err := n.s.c.Bucket.Names(ctx, segmentSuffix)
	names = slices.DeleteFunc(names, func(name string) bool { return !n.isRepairable(ctx, name) })
	if err != nil || len(names) == 0 {
		return err
	}
	return n.corruptNamedObject(ctx, names[f.Random>>1%uint64(len(names))], f.Random)
}

// isRepairable reports whether the local logs have the contents of an object. They do not have the result of a compaction.
func (n *nemesis) isRepairable(ctx context.Context, name string) bool {
	footer, err := n.s.c.Bucket.Footer(ctx, name)
	return err == nil && !slices.ContainsFunc(footer.GetSegments(), func(s *metav1.FooterSegment) bool {
		return s.GetTopic() == compactedTopic.name && s.GetEntry().GetLastUploadMs() != 0
	})
}

// corruptNamedObject removes an object or flips one of its bits.
func (n *nemesis) corruptNamedObject(ctx context.Context, name string, random uint64) error {
	n.s.sealing.damaged.Store(name, true)
	n.s.keepForOperator(name) // the janitor keeps an orphan whose footer is unreadable
	if random%2 == 0 {
		n.s.trace.Event("nemesis", "removed object %s", name)
		return n.s.c.Bucket.Remove(ctx, name)
	}
	n.s.trace.Event("nemesis", "flipped a bit in object %s", name)
	return n.s.c.Bucket.FlipBit(ctx, name, bits.Reverse64(random))
}

// moveLeader requests a leader transfer through the fault's node. A rejected transfer is not an error.
func (n *nemesis) moveLeader(ctx context.Context, f *Fault) error {
	nc, shard := n.s.clients[f.Node], n.s.pickShard(f.Random)
	reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := nc.cluster.TransferLeader(reqCtx, &streamhousev1.TransferLeaderRequest{
		Shard: shard, NodeId: n.s.c.Nodes[f.Other].ID,
	})
	n.s.trace.Event("nemesis", "transfer leadership of shard %d to n%d: %v", shard, f.Other+1, err)
	return nil
}
