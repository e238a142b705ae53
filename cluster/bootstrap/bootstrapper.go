package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	bootstrapTick   = time.Second
	waitLogInterval = 10 * time.Second
	// idInUseWait is how long a node that restarts with an empty disk waits for the cluster to declare its previous
	// incarnation dead.
	idInUseWait = 30 * time.Second
	// stableTime is how long the membership must be unchanged before a node bootstraps a cluster. Gossip takes a few
	// hundred milliseconds to discover a node, and an undiscovered node may have a lower id.
	stableTime = 500 * time.Millisecond
	// winnerWait is how long a node that lost the race for cluster.json waits for gossip to discover the winner.
	winnerWait = 10 * time.Second
)

// step is a fresh node's next step.
type step int

const (
	stepWait step = iota
	stepBootstrap
	stepJoin
)

// decide returns the next step of a fresh node, given the gossip members that it sees. For stepWait, waitsFor describes
// what the node is waiting for.
//
// If a cluster exists, the node joins it. Otherwise, once the expected number of fresh nodes is present, the one with
// the lowest id bootstraps the cluster. A node that crashed while bootstrapping resumes regardless of its id, because
// it may already have created cluster.json. In either case, bootstrapping waits until the membership is stable, because
// gossip may not yet have discovered a node with a lower id.
func decide(selfID string, bootstrapping, stable bool, expect int, members []gossip.Member) (s step, clusterID, waitsFor string) {
	fresh := make(map[string]bool)
	for i := range members {
		m := &members[i]
		if !m.Fresh && m.ClusterID != "" && !m.Leaving {
			return stepJoin, m.ClusterID, ""
		}
		if m.Fresh && (m.BootstrapExpect == expect || m.NodeID == selfID) {
			fresh[m.NodeID] = true
		}
	}
	if expect == 0 {
		return stepWait, "", "a cluster member to respond at a --join address"
	}
	if len(fresh) < expect {
		return stepWait, "", fmt.Sprintf("%d fresh nodes with --bootstrap-expect %d (found %d)", expect, expect, len(fresh))
	}
	if lowest := slices.Min(slices.Collect(maps.Keys(fresh))); lowest != selfID && !bootstrapping {
		return stepWait, "", fmt.Sprintf("node %s to bootstrap the cluster", lowest)
	}
	if !stable && expect > 1 {
		return stepWait, "", "gossip to discover any other fresh nodes"
	}
	return stepBootstrap, "", ""
}

// membership is the part of gossip that bootstrapper needs.
type membership interface {
	Members() []gossip.Member
	Changed() <-chan struct{}
}

// bootstrapper makes a fresh node a member of a new or existing cluster.
type bootstrapper struct {
	cfg      *Config
	raftAddr string // this node's Raft address
	gossip   membership
	join     func(ctx context.Context, clusterID, replicaID string) error
	files    replicaFiles
	// lostAt is when this node first found that another node had bootstrapped the cluster. Only run uses it.
	lostAt time.Time
}

// EnsureMember returns once the node belongs to a new or existing cluster and has the files of a metadata replica.
func EnsureMember(ctx context.Context, cfg Config) error {
	r := &registrar{cfg: &cfg}
	f := &bootstrapper{cfg: &cfg, raftAddr: cfg.Gossip.Self().RaftAddr, gossip: cfg.Gossip, join: r.register, files: metaFiles{cfg.DataDir}}
	return f.run(ctx)
}

// replicaFiles creates the files of a metadata replica.
type replicaFiles interface {
	Create(replicaID string) error
	CreateFrom(replicaID, raftAddr string, view *fsm.View) error
}

// run returns once the node belongs to a cluster and has the files of a metadata replica.
func (f *bootstrapper) run(ctx context.Context) error {
	if id := f.cfg.Identity.Get(); id.ClusterID != "" && id.MetadataReplicaID != "" {
		return nil
	}
	var lastLogged, stableAt time.Time
	var seenIDs []string
	for {
		changed := f.gossip.Changed()
		members := f.gossip.Members()
		if ids := nodeIDs(members); !slices.Equal(ids, seenIDs) {
			seenIDs, stableAt = ids, time.Now().Add(stableTime)
		}
		stableIn := time.Until(stableAt)
		next, clusterID, waitsFor := decide(f.cfg.NodeID, f.cfg.Identity.Get().Bootstrapping, stableIn <= 0, f.cfg.BootstrapExpect, members)
		switch next {
		case stepJoin:
			return f.joinCluster(ctx, clusterID)
		case stepBootstrap:
			if done, err := f.bootstrap(ctx); err != nil || done {
				return err
			}
			waitsFor = "another node to finish bootstrapping the cluster"
		case stepWait:
		}
		f.cfg.OnWait(waitsFor)
		if stableIn <= 0 && time.Since(lastLogged) > waitLogInterval {
			f.cfg.Logger.Info("waiting for " + waitsFor)
			lastLogged = time.Now()
		}
		tick := bootstrapTick
		if stableIn > 0 {
			tick = stableIn
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(tick):
		case <-changed:
		}
	}
}

func nodeIDs(members []gossip.Member) []string {
	var ids []string
	for i := range members {
		ids = append(ids, members[i].NodeID)
	}
	slices.Sort(ids)
	return ids
}

// bootstrap creates a new cluster. Only one node can create cluster.json. If the file already exists, bootstrap returns
// the result of startRecovered. The cluster id is written to node.json before it is written to the bucket, so a node
// that crashes in between resumes with the same id.
func (f *bootstrapper) bootstrap(ctx context.Context) (done bool, err error) {
	id := f.cfg.Identity.Get()
	if id.ClusterID == "" {
		err := f.cfg.Identity.update(func(id *Identity) {
			id.ClusterID, id.Bootstrapping = ulid.Make().String(), true
		})
		if err != nil {
			return false, err
		}
		id = f.cfg.Identity.Get()
	}
	file := &clusterFile{
		Version:                 clusterFileVersion,
		ClusterID:               id.ClusterID,
		ClusterName:             id.ClusterName,
		Bootstrapper:            id.NodeID,
		BootstrapperIncarnation: id.Incarnation,
		Shards:                  f.cfg.Shards,
		CreatedMs:               time.Now().UnixMilli(),
	}
	err = f.callStore(ctx, func(ctx context.Context) error { return createClusterFile(ctx, f.cfg.Bucket, file) })
	if errors.Is(err, object.ErrExists) {
		return f.startRecovered(ctx)
	}
	if err != nil {
		return false, err
	}
	replicaID := newReplicaID(id.NodeID)
	if err := f.files.Create(replicaID); err != nil {
		return false, err
	}
	if err := f.cfg.Identity.update(func(id *Identity) { id.MetadataReplicaID = replicaID }); err != nil {
		return false, err
	}
	f.cfg.Logger.Info("bootstrapping a new cluster", "cluster_id", id.ClusterID, "shards", f.cfg.Shards)
	return true, nil
}

// callStore calls the object store with retries. It prefixes any error with the --object-store flag and its value.
func (f *bootstrapper) callStore(ctx context.Context, call func(context.Context) error) error {
	if err := RetryStore(ctx, f.cfg.Logger, f.cfg.ObjectStore, StoreWait, call); err != nil {
		return fmt.Errorf("--object-store %s: %w", object.Redact(f.cfg.ObjectStore), err)
	}
	return nil
}

// startRecovered starts the cluster that owns the bucket, if an operator has prepared a recovery and this node is the
// first to claim it.
func (f *bootstrapper) startRecovered(ctx context.Context) (done bool, err error) {
	var existing *clusterFile
	err = f.callStore(ctx, func(ctx context.Context) (err error) {
		existing, err = readClusterFile(ctx, f.cfg.Bucket)
		return err
	})
	if err != nil {
		return false, err
	}
	id := f.cfg.Identity.Get()
	if existing.ClusterName != id.ClusterName {
		return false, f.lostRace(existing, existing.BootstrapperIncarnation)
	}
	var view *fsm.View
	var claim recovery.Claim
	err = f.callStore(ctx, func(ctx context.Context) (err error) {
		view, claim, err = recovery.ClaimNewest(ctx, f.cfg.Bucket, existing.ClusterID, recovery.Claim{
			NodeID: id.NodeID, Incarnation: id.Incarnation, RaftAddr: f.raftAddr,
		})
		return err
	})
	switch {
	case errors.Is(err, recovery.ErrClaimed):
		return false, f.lostRace(existing, claim.Incarnation)
	case err != nil:
		return false, err
	case view == nil:
		return false, f.lostRace(existing, existing.BootstrapperIncarnation)
	}
	if view, err = view.WithInitialMode(f.cfg.SecurityMode); err != nil {
		return false, err
	}
	if f.cfg.OnRecovery != nil {
		f.cfg.OnRecovery(view)
	}
	replicaID := newReplicaID(id.NodeID)
	if err := f.files.CreateFrom(replicaID, f.raftAddr, view); err != nil {
		return false, err
	}
	err = f.cfg.Identity.update(func(id *Identity) {
		id.ClusterID, id.MetadataReplicaID, id.RecoveryID, id.Bootstrapping = existing.ClusterID, replicaID, view.RecoveryID(), false
	})
	if err != nil {
		return false, err
	}
	f.cfg.Logger.Warn("starting the recovered cluster", "cluster_id", existing.ClusterID, "recovery", view.RecoveryID(),
		"topics", view.NumTopics(), "partitions", view.NumPartitions(), "security", view.Access().Mode())
	return true, nil
}

// lostRace abandons the attempt to bootstrap a cluster. If gossip does not discover the winner in time, the bucket
// belongs to a cluster that this node cannot reach, and lostRace returns an error.
func (f *bootstrapper) lostRace(existing *clusterFile, winnerIncarnation string) error {
	err := f.cfg.Identity.update(func(id *Identity) { id.ClusterID, id.Bootstrapping = "", false })
	if err != nil {
		return err
	}
	winnerSeen := slices.ContainsFunc(f.gossip.Members(), func(m gossip.Member) bool {
		return m.Incarnation == winnerIncarnation
	})
	if f.lostAt.IsZero() {
		f.lostAt = time.Now()
	}
	if winnerSeen || f.cfg.BootstrapExpect > 1 && time.Since(f.lostAt) < winnerWait {
		return nil
	}
	return fmt.Errorf("--object-store %s: already in use by cluster %s (%s); join that cluster with --join HOST:PORT, or use a different prefix; "+
		"if all of its nodes are permanently lost, see streamhouse cluster recover",
		object.Redact(f.cfg.ObjectStore), existing.ClusterID, existing.ClusterName)
}

// joinCluster registers this node with the cluster and then creates the files of its metadata replica. A crash in
// between only wastes the replica id, because the next start registers with a new one.
func (f *bootstrapper) joinCluster(ctx context.Context, clusterID string) error {
	err := RetryStore(ctx, f.cfg.Logger, f.cfg.ObjectStore, StoreWait, func(ctx context.Context) error {
		return checkStore(ctx, f.cfg.Bucket, f.cfg.ObjectStore, clusterID)
	})
	if err != nil {
		return err
	}
	// The cluster is running, so this node joins its newest recovery epoch.
	var recoveryID string
	err = f.callStore(ctx, func(ctx context.Context) (err error) {
		recoveryID, err = recovery.NewestClaimedID(ctx, f.cfg.Bucket, clusterID)
		return err
	})
	if err != nil {
		return err
	}
	replicaID := newReplicaID(f.cfg.NodeID)
	f.cfg.Logger.Info("joining the cluster", "cluster_id", clusterID)
	err = registerWithRetry(ctx, clusterID, f.cfg.Logger, func(ctx context.Context) error { return f.join(ctx, clusterID, replicaID) })
	if err != nil {
		return f.resolveRejection(err)
	}
	if err := f.files.Create(replicaID); err != nil {
		return err
	}
	return f.cfg.Identity.update(func(id *Identity) {
		id.ClusterID, id.MetadataReplicaID, id.RecoveryID, id.Bootstrapping = clusterID, replicaID, recoveryID, false
	})
}
