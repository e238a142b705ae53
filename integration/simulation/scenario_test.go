package simulation

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// scenario is a run whose workload and faults follow a fixed script. Each script targets one bug. For most scripts,
// tools/mutate plants that bug and verifies that the script's test fails.
type scenario struct {
	*sim
	nemesis *nemesis
	batches int
	err     error // the error that aborted the script
}

// scriptHost is the host number of a script's clients.
const scriptHost = 60

// runScript runs a script on a cluster with three nodes and one shard. It then heals all faults, reads all data back
// through every node, and fails the test if the history has violations.
func runScript(t *testing.T, script func(ctx context.Context, s *scenario)) {
	t.Helper()
	runScriptWithFlags(t, map[string]string{"shards": "1"}, script)
}

// runScriptWithFlags is like runScript, but starts the nodes with the given flags.
func runScriptWithFlags(t *testing.T, flags map[string]string, script func(ctx context.Context, s *scenario)) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		s := &scenario{sim: newSim(Plan{Seed: 1}, trace)}
		s.flags = flags
		s.nemesis = newNemesis(s.sim)
		return s.execute(dir, func(ctx context.Context) error {
			var wg sync.WaitGroup
			wg.Go(func() { script(ctx, s) })
			wg.Wait()
			if s.err != nil {
				return fmt.Errorf("the script was aborted: %w", s.err)
			}
			if err := s.heal(ctx); err != nil {
				return err
			}
			return s.verify(ctx)
		})
	})
}

// must aborts the script if err is not nil. It may only be called from the script's goroutine.
func (s *scenario) must(err error) {
	if err != nil {
		s.err = errors.Join(s.err, err)
		runtime.Goexit()
	}
}

// roles holds the indexes of the shard leader, the metadata leader and the remaining node.
type roles struct{ shardLeader, metadataLeader, third int }

// assignRoles moves the shard's leadership off the metadata leader if necessary, and returns the role of each node.
func (s *scenario) assignRoles(ctx context.Context) (r roles) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	s.must(retry(ctx, func(ctx context.Context) error {
		status, err := s.clients[0].cluster.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
		if err != nil {
			return err
		}
		r.shardLeader, r.metadataLeader = s.nodeIndex(status.GetShards()[0].GetLeader()), s.nodeIndex(status.GetMetadataLeader())
		switch {
		case r.shardLeader < 0 || r.metadataLeader < 0:
			return errors.New("there is no leader")
		case r.shardLeader == r.metadataLeader:
			return errors.Join(s.transferTo(ctx, (r.shardLeader+1)%nodes), errors.New("the same node leads the shard and the metadata group"))
		}
		r.third = nodes - r.shardLeader - r.metadataLeader
		return nil
	}))
	s.trace.Event("script", "%+v", r)
	return r
}

// nodeIndex returns the index of the node with the given node id or replica id, or -1 if there is none.
func (s *scenario) nodeIndex(id string) int {
	id, _, _ = strings.Cut(id, "/")
	return slices.IndexFunc(s.c.Nodes, func(n *cluster.Node) bool { return n.ID == id })
}

// transferTo transfers the leadership of the shard to a node.
func (s *scenario) transferTo(ctx context.Context, to int) error {
	s.trace.Event("script", "transferring leadership of the shard to %s", s.c.Nodes[to].ID)
	_, err := s.clients[to].cluster.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{NodeId: s.c.Nodes[to].ID})
	return err
}

// setLink changes the link from a node to an IP address. The opposite direction is not affected.
func (s *scenario) setLink(from int, to string, l wire.Link) {
	s.trace.Event("script", "set the link from %s to %s to %+v", s.c.Nodes[from].ID, to, l)
	s.c.Net.Set(s.c.Nodes[from].IP, to, l)
}

// cutLink cuts the links between two nodes in both directions.
func (s *scenario) cutLink(a, b int) {
	s.setLink(a, s.c.Nodes[b].IP, wire.Link{Cut: true})
	s.setLink(b, s.c.Nodes[a].IP, wire.Link{Cut: true})
}

// newBatch returns a unique producer name and the values for one batch.
func (s *scenario) newBatch(records, bytesEach int) (name string, values []string) {
	s.batches++
	name = fmt.Sprintf("script-%d", s.batches)
	for i := range records {
		head := fmt.Sprintf("%s/%d/", name, i)
		values = append(values, head+strings.Repeat("x", max(bytesEach-len(head), 0)))
	}
	return name, values
}

// write writes a batch to partition 0 through a node with a single request, and returns its values.
func (s *scenario) write(ctx context.Context, via, records, bytesEach int) []string {
	name, values := s.newBatch(records, bytesEach)
	s.must(s.produceOnce(ctx, s.clients[via], name, 0, values, requestTimeout))
	return values
}

// tryWrite writes one record, and returns an error instead of aborting the script.
func (s *scenario) tryWrite(ctx context.Context, via int) error {
	name, values := s.newBatch(1, 100)
	return s.produceOnce(ctx, s.clients[via], name, 0, values, requestTimeout)
}

// fill writes enough data through a node to trigger uploads and make every replica truncate its log. Earlier records
// are then read from the object store.
func (s *scenario) fill(ctx context.Context, via int) {
	for range 3 {
		for range 12 {
			s.write(ctx, via, 4, 2000)
		}
		s.must(pause.For(ctx, 3*time.Second))
	}
}

// awaitApplied waits until every replica has applied all committed entries.
func (s *scenario) awaitApplied(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	s.must(retry(ctx, func(ctx context.Context) error {
		status, err := s.clients[0].cluster.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
		if err != nil {
			return err
		}
		shard := status.GetShards()[0]
		for _, r := range shard.GetReplicas() {
			if r.GetAppliedIndex() < shard.GetCommitIndex() {
				return fmt.Errorf("replica %s has applied %d of %d entries", r.GetReplicaId(), r.GetAppliedIndex(), shard.GetCommitIndex())
			}
		}
		return nil
	}))
}

// readBackFrom reads partition 0 through every node, starting at an offset.
func (s *scenario) readBackFrom(ctx context.Context, from int64) {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for _, nc := range s.clients {
		ends, err := s.listOffsets(ctx, nc, latestOffsetsRequest)
		s.must(err)
		_, err = s.readAll(ctx, nc, 0, from, ends[0])
		s.must(err)
	}
}

// kill crashes a node as kill -9 does.
func (s *scenario) kill(node int) { s.must(s.nemesis.crash(s.c.Nodes[node], disk.LoseNone)) }

// awaitUpload waits until the bucket contains more object segments than oldCount.
func (s *scenario) awaitUpload(ctx context.Context, oldCount int) {
	for deadline := time.Now().Add(recoveryTimeout); s.countSegments(ctx) <= oldCount; {
		if time.Now().After(deadline) {
			s.must(fmt.Errorf("no object was uploaded within %s", recoveryTimeout))
		}
		s.must(pause.For(ctx, time.Millisecond))
	}
}

// countSegments returns the number of object segments in the bucket.
func (s *scenario) countSegments(ctx context.Context) int {
	names, err := s.c.Bucket.Names(ctx, ".seg")
	s.must(err)
	return len(names)
}

// awaitLog waits for a channel from Trace.WatchLog to be closed, and aborts the script if that takes longer than d.
func (s *scenario) awaitLog(d time.Duration, logged <-chan struct{}) {
	select {
	case <-logged:
	case <-time.After(d):
		s.must(fmt.Errorf("the expected log line did not appear within %s", d))
	}
}
