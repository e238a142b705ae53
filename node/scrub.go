package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/host"
	"github.com/streamhouse/streamhouse/broker/scrub"
)

// newScrubber creates the scrubber without starting it. Other nodes can request digests from it before it runs.
func (n *Node) newScrubber() error {
	var err error
	n.scrubber, err = scrub.New(scrub.Config{
		Metadata: n.group, Bucket: n.bucket, Peers: n.peers, Replicas: n.localReplicas, Repair: n.repair, Rewrite: n.rewrite,
		History:        n.historyEditor(),
		StatePath:      filepath.Join(n.cfg.DataDir, "scrub.json"),
		MustSlowDown:   n.uploads.Yielding,
		BytesPerSecond: n.cfg.ScrubBytesPerSecond, Interval: n.cfg.ScrubInterval, Events: &n.events, Logger: n.log, Registerer: n.reg,
	})
	return err
}

// startScrubber starts verifying this node's files and objects, so that corruption is found before the data is needed.
func (n *Node) startScrubber(ctx context.Context, st *stack) error {
	st.push("scrubber", serve(ctx, "scrubber", n.fatal, n.scrubber.Run).stop)
	return nil
}

func (n *Node) localReplicas() []scrub.LocalReplica {
	all := []scrub.LocalReplica{{Replica: n.group.Replica(), IsMetadata: true}}
	for _, sh := range n.shards.All() {
		all = append(all, scrub.LocalReplica{Replica: sh.Replica(), Shard: sh.Number()})
	}
	return all
}

// rewrite rewrites a corrupt object from the log of this node's replica.
func (n *Node) rewrite(ctx context.Context, number uint32, object string, listed []*metav1.SegmentEntry) (int, error) {
	sh, ok := n.shards.Get(number)
	if !ok {
		return 0, fmt.Errorf("this node no longer has a replica of shard %d", number)
	}
	return sh.RepairObject(ctx, object, listed)
}

// repair arranges for a corrupt replica to be rebuilt. A shard replica is reopened. The metadata replica can be opened
// only at startup, so the node exits with an error that names the corrupt file. The replica is rebuilt at the next
// start.
func (n *Node) repair(ctx context.Context, r scrub.LocalReplica, cause error) error {
	if !r.IsMetadata {
		return n.shards.Reopen(ctx, r.Shard, cause)
	}
	err := host.PrepareDiscard(ctx, n.peers, r.Group(), n.group.Replica(), cause)
	switch {
	case errors.Is(err, host.ErrOnlyReplica):
		n.fatal(fmt.Errorf("the only replica of the metadata is corrupt: %w", cause))
		return nil
	case err != nil:
		return fmt.Errorf("metadata: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, handOverTimeout)
	defer cancel()
	if err := n.group.Replica().HandOver(ctx); err != nil {
		n.log.Info("failed to transfer leadership of the metadata group", "error", err)
	}
	n.fatal(fmt.Errorf("the metadata replica is corrupt and will be rebuilt from the other nodes at the next start: %w", cause))
	return nil
}
