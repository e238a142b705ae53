package combined_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

var faultKinds = []string{"pause", "kill", "partition", "membership", "reshard", "move", "store"}

// nemesis injects faults in rounds. In each round, the outage of a node overlaps with a change of the cluster's size,
// with moves of partitions, and with faults of the store's proxy.
type nemesis struct {
	*cluster
	rand    *rand.Rand
	started time.Time
	// outages, changes, moves and stores hold the names of the enabled faults.
	outages, changes, moves, stores []string
	proxyFaults                     map[string]harness.ProxyFault
	// counts holds how often each enabled fault has taken effect.
	counts map[string]int
}

func newNemesis(c *cluster, s settings) *nemesis {
	n := &nemesis{
		cluster: c, rand: rand.New(rand.NewPCG(s.seed, 0)), started: time.Now(),
		proxyFaults: make(map[string]harness.ProxyFault), counts: make(map[string]int),
	}
	for _, kind := range s.faults {
		switch kind {
		case "membership":
			n.changes = append(n.changes, "join", "leave")
		case "reshard":
			n.changes = append(n.changes, kind)
		case "move":
			n.moves = append(n.moves, kind)
		case "store":
			for _, f := range append(harness.GatewayFaults(), harness.ProxyFault{DropResponse: true}) {
				name := describeProxyFault(f)
				n.stores, n.proxyFaults[name] = append(n.stores, name), f
			}
		default:
			n.outages = append(n.outages, kind)
		}
	}
	return n
}

func describeProxyFault(f harness.ProxyFault) string {
	switch {
	case f.Truncate:
		return "store: truncated body"
	case f.DropResponse:
		return "store: lost response"
	default:
		return fmt.Sprint("store: page ", f.Page)
	}
}

func (n *nemesis) logf(format string, args ...any) {
	n.t.Helper()
	n.t.Logf("%s (%v) %s", time.Now().Format(time.TimeOnly), time.Since(n.started).Round(time.Second), fmt.Sprintf(format, args...))
}

// missing returns the enabled faults that have not taken effect yet.
func (n *nemesis) missing() []string {
	return n.unused(slices.Concat(n.outages, n.changes, n.moves, n.stores))
}

func (n *nemesis) unused(faults []string) []string {
	return slices.DeleteFunc(slices.Clone(faults), func(name string) bool { return n.counts[name] > 0 })
}

// choose returns one of the faults, and prefers those that have not taken effect yet. After that, it sometimes returns
// none, because one fault can hide the effect of another.
func (n *nemesis) choose(faults []string) string {
	skip, i := n.rand.IntN(4) == 0, n.rand.Int()
	if unused := n.unused(faults); len(unused) > 0 {
		return unused[i%len(unused)]
	}
	if skip || len(faults) == 0 {
		return ""
	}
	return faults[i%len(faults)]
}

// runRound injects faults for 6 to 9 seconds, and waits until the cluster has recovered from them. It calls
// beforeOutage immediately before a node may become unavailable.
func (n *nemesis) runRound(beforeOutage func()) {
	finishChange := n.startChange()
	ctx, stopMoving := context.WithCancel(n.t.Context())
	var (
		mover sync.WaitGroup
		moves []client.Move
	)
	defer mover.Wait()
	defer stopMoving()
	shards, seed := n.activeShards(), n.rand.Uint64()
	if n.choose(n.moves) != "" {
		mover.Go(func() { moves = n.movePartitions(ctx, rand.New(rand.NewPCG(seed, 0)), shards) })
	}
	n.holdStoreFault()
	beforeOutage()
	heal := n.startOutage()
	n.holdStoreFault()
	n.holdStoreFault()
	heal()
	stopMoving()
	mover.Wait()

	n.awaitMoves(moves)
	finishChange()
	n.WaitAllInSync(timeout, func(node *harness.Node) { n.t.Fatalf("%s has exited", node.ID) })
}

// holdStoreFault lets two to three seconds pass, during which the proxy may misbehave.
func (n *nemesis) holdStoreFault() {
	name := n.choose(n.stores)
	if name != "" {
		n.logf("%s", name)
		defer n.Proxy.Inject(n.proxyFaults[name])()
	}
	before := len(n.Proxy.Requests())
	require.NoError(n.t, pause.For(n.t.Context(), 2*time.Second+time.Duration(n.rand.Int64N(int64(time.Second)))))
	if name != "" && len(n.Proxy.Requests()) > before {
		n.counts[name]++
	}
}

// startOutage makes a node unavailable, preferably the leader of a shard.
func (n *nemesis) startOutage() (heal func()) {
	kind, i := n.choose(n.outages), n.rand.Int()
	if kind == "" {
		return func() {}
	}
	// A node that is leaving might be unable to start again.
	candidates, shards := n.Others(n.leaving), n.Status().GetShards()
	node := candidates[max(0, slices.IndexFunc(candidates, func(c *harness.Node) bool { return c.ID == shards[i%len(shards)].GetLeader() }))]
	n.logf("%s %s", kind, node.ID)
	n.counts[kind]++
	switch kind {
	case "pause":
		require.NoError(n.t, node.Process().Pause())
		return func() { require.NoError(n.t, node.Process().Resume()) }
	case "kill":
		require.True(n.t, node.Running(), "%s has exited", node.ID)
		node.Kill()
		return node.Start
	default: // The clients can still reach the node.
		n.Network.Isolate(node, n.Others(node)...)
		n.Network.CutGossip(node, n.Others(node)...)
		return n.Network.Heal
	}
}

// startChange starts to add or remove a node or a shard. The returned function waits until the change is complete.
func (n *nemesis) startChange() (finish func()) {
	switch kind := n.choose(n.changes); {
	case kind == "":
		return func() {}
	case kind == "reshard":
		return n.reshard()
	case len(n.Nodes) == len(zones): // Joins and departures alternate.
		return n.join()
	default:
		return n.leave()
	}
}

// join adds a node to a zone that has consumers. The node of the first zone is never replaced, so that each client
// keeps a valid bootstrap address.
func (n *nemesis) join() (finish func()) {
	node := n.Add()
	n.configure(node, zones[1+n.rand.IntN(len(zones)-1)])
	n.logf("%s joins zone %s", node.ID, n.zoneOf[node])
	node.Start()
	return func() {
		require.NoError(n.t, n.poll(node.CheckReady))
		n.publishServers()
		n.counts["join"]++
	}
}

// leave decommissions the older node of the zone that has two.
func (n *nemesis) leave() (finish func()) {
	zone := n.zoneOf[n.Nodes[len(n.Nodes)-1]]
	node := n.Nodes[slices.IndexFunc(n.Nodes, func(c *harness.Node) bool { return n.zoneOf[c] == zone })]
	n.logf("%s leaves", node.ID)
	n.leaving = node
	require.NoError(n.t, n.poll(func(ctx context.Context) error { return n.admin.DecommissionNode(ctx, node.ID) }))
	return func() {
		require.NoError(n.t, n.poll(func(ctx context.Context) error {
			st, err := n.Nodes[0].ClusterStatus(ctx)
			if err == nil && len(st.GetNodes()) != len(zones) {
				err = fmt.Errorf("%s has not left: %v", node.ID, st)
			}
			return err
		}))
		node.Kill()
		node.Wipe()
		n.Forget(node)
		n.leaving = nil
		n.admin = client.NewAdmin(n.Client(client.Config{})) // An admin uses only the addresses that it is given.
		n.publishServers()
		n.counts["leave"]++
	}
}

// reshard alternately drains and adds a shard, which moves consumer groups and transactional ids.
func (n *nemesis) reshard() (finish func()) {
	want := initialShards - 1 + n.counts["reshard"]%2
	n.logf("change to %d shards", want)
	require.NoError(n.t, n.poll(func(ctx context.Context) error { return n.admin.SetShardCount(ctx, int32(want)) }))
	return func() {
		require.NoError(n.t, n.poll(func(ctx context.Context) error {
			st, err := n.admin.ClusterStatus(ctx)
			if err == nil && (len(st.Shards) != want || slices.ContainsFunc(st.Shards, func(s client.Shard) bool { return s.State != client.ShardActive })) {
				err = fmt.Errorf("the shards are %+v; expected %d active ones", st.Shards, want)
			}
			return err
		}))
		n.counts["reshard"]++
	}
}

func (n *nemesis) activeShards() (numbers []uint32) {
	for _, s := range n.Status().GetShards() {
		if s.GetState() == string(client.ShardActive) {
			numbers = append(numbers, s.GetShard())
		}
	}
	return numbers
}

// movePartitions requests a move every second until ctx is done, and returns the moves that have started.
func (n *nemesis) movePartitions(ctx context.Context, r *rand.Rand, shards []uint32) (moves []client.Move) {
	for pause.For(ctx, time.Second) == nil {
		// A request fails if the partition is still moving, or if a shard has no leader.
		started, _ := n.admin.MovePartitions(ctx, topics[r.IntN(len(topics))], client.ToShard(shards[r.IntN(len(shards))]), r.Int32N(partitions))
		moves = append(moves, started...)
	}
	return moves
}

func (n *nemesis) awaitMoves(moves []client.Move) {
	ctx, cancel := context.WithTimeout(n.t.Context(), timeout)
	defer cancel()
	closed, err := n.admin.AwaitMoves(ctx, moves)
	if !errors.Is(err, client.ErrCannotMove) {
		require.NoError(n.t, err, "%+v", closed)
	}
	for _, m := range closed {
		if m.State == client.MoveFinished {
			n.counts["move"]++
		} else {
			n.counts["move (canceled)"]++
		}
	}
}
