package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	formTick     = time.Second
	waitLogEvery = 10 * time.Second
	// idInUseWait is how long a node that comes back without its disk waits for
	// the others to see its old life as dead.
	idInUseWait = 30 * time.Second
	// settleTime is how long nobody new must have shown up before a node begins a cluster: gossip shows a node within some
	// hundred milliseconds, and one with a lower id may be among them.
	settleTime = 500 * time.Millisecond
	// winnerWait is how long gossip may take to show the node that has begun the cluster of the object store.
	winnerWait = 10 * time.Second
)

// step is a fresh node's next step.
type step int

const (
	stepWait step = iota
	stepFound
	stepJoin
)

// decide returns a fresh node's next step, given the members that it sees: it joins a cluster that is there; else, once as many
// fresh nodes as expected see each other, the one with the lowest id founds one, and so does one that was about to before a
// crash, since it may have won against all others. settled means that they have seen each other for a while: a node with a lower
// id may just not be known yet. The text is the thing that it waits for.
func decide(selfID string, founding, settled bool, expect int, members []gossip.Member) (s step, clusterID, waitsFor string) {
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
		return stepWait, "", "a node of the cluster to answer at --join"
	}
	if len(fresh) < expect {
		return stepWait, "", fmt.Sprintf("%d fresh nodes with --bootstrap-expect %d, %d are seen", expect, expect, len(fresh))
	}
	if lowest := slices.Min(slices.Collect(maps.Keys(fresh))); lowest != selfID && !founding {
		return stepWait, "", fmt.Sprintf("node %s to begin the cluster", lowest)
	}
	if !settled && expect > 1 {
		return stepWait, "", "other fresh nodes to show up"
	}
	return stepFound, "", ""
}

// membership is the part of gossip that founder needs.
type membership interface {
	Members() []gossip.Member
	Changed() <-chan struct{}
}

// founder makes a fresh node a member of a cluster, one that is there or a new one.
type founder struct {
	cfg      *Config
	raftAddr string // of this node
	gossip   membership
	join     func(ctx context.Context, clusterID, replicaID string) error
	files    replicaFiles
	// lostAt is when another node was found to have begun the cluster of the object store; only form uses it.
	lostAt time.Time
}

// Form returns once the node has a cluster, one that is there or a new one, and the files of a metadata replica.
func Form(ctx context.Context, cfg Config) error {
	r := &registrar{cfg: &cfg}
	f := &founder{cfg: &cfg, raftAddr: cfg.Gossip.Self().RaftAddr, gossip: cfg.Gossip, join: r.register, files: metaFiles{cfg.DataDir}}
	return f.form(ctx)
}

// replicaFiles makes the files of a metadata replica.
type replicaFiles interface {
	Create(replicaID string) error
	CreateFrom(replicaID, raftAddr string, view *fsm.View) error
}

// form returns once the node has a cluster and the files of a metadata replica.
func (f *founder) form(ctx context.Context) error {
	if id := f.cfg.Identity.Get(); id.ClusterID != "" && id.MetadataReplicaID != "" {
		return nil
	}
	var logged, settledAt time.Time
	var seen []string
	for {
		changed := f.gossip.Changed()
		members := f.gossip.Members()
		if ids := nodeIDs(members); !slices.Equal(ids, seen) {
			seen, settledAt = ids, time.Now().Add(settleTime)
		}
		settlesIn := time.Until(settledAt)
		next, clusterID, waitsFor := decide(f.cfg.NodeID, f.cfg.Identity.Get().Founding, settlesIn <= 0, f.cfg.BootstrapExpect, members)
		switch next {
		case stepJoin:
			return f.joinCluster(ctx, clusterID)
		case stepFound:
			if done, err := f.found(ctx); err != nil || done {
				return err
			}
			waitsFor = "the cluster that another node begins"
		case stepWait:
		}
		f.cfg.Waits(waitsFor)
		if settlesIn <= 0 && time.Since(logged) > waitLogEvery {
			f.cfg.Logger.Info("waits for " + waitsFor)
			logged = time.Now()
		}
		tick := formTick
		if settlesIn > 0 {
			tick = settlesIn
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

// found begins a cluster. Only one node can create cluster.json; done is false
// when another fresh node did it first. After a crash it goes on with the same
// cluster id: it is in node.json before it is in the object store.
func (f *founder) found(ctx context.Context) (done bool, err error) {
	id := f.cfg.Identity.Get()
	if id.ClusterID == "" {
		err := f.cfg.Identity.update(func(id *Identity) {
			id.ClusterID, id.Founding = ulid.Make().String(), true
		})
		if err != nil {
			return false, err
		}
		id = f.cfg.Identity.Get()
	}
	file := &clusterFile{
		Version:            clusterFileVersion,
		ClusterID:          id.ClusterID,
		ClusterName:        id.ClusterName,
		Founder:            id.NodeID,
		FounderIncarnation: id.Incarnation,
		Shards:             f.cfg.Shards,
		CreatedMs:          time.Now().UnixMilli(),
	}
	err = f.store(ctx, func(ctx context.Context) error { return createClusterFile(ctx, f.cfg.Bucket, file) })
	if errors.Is(err, object.ErrExists) {
		return f.recover(ctx)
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
	f.cfg.Logger.Info("begins a new cluster", "cluster_id", id.ClusterID, "shards", f.cfg.Shards)
	return true, nil
}

// store makes a call to the object store, again if that may help, and names the setting in its error.
func (f *founder) store(ctx context.Context, call func(context.Context) error) error {
	if err := UntilStoreAnswers(ctx, f.cfg.Logger, f.cfg.ObjectStore, StoreWait, call); err != nil {
		return fmt.Errorf("--object-store %s: %w", object.Redact(f.cfg.ObjectStore), err)
	}
	return nil
}

// recover begins the cluster that the object store belongs to again, if an operator has recovered it and this node is the first
// to claim that.
func (f *founder) recover(ctx context.Context) (done bool, err error) {
	var there *clusterFile
	err = f.store(ctx, func(ctx context.Context) (err error) {
		there, err = readClusterFile(ctx, f.cfg.Bucket)
		return err
	})
	if err != nil {
		return false, err
	}
	id := f.cfg.Identity.Get()
	if there.ClusterName != id.ClusterName {
		return false, f.lostRace(there, there.FounderIncarnation)
	}
	var view *fsm.View
	var by recovery.Claim
	err = f.store(ctx, func(ctx context.Context) (err error) {
		view, by, err = recovery.Take(ctx, f.cfg.Bucket, there.ClusterID, recovery.Claim{
			NodeID: id.NodeID, Incarnation: id.Incarnation, RaftAddr: f.raftAddr,
		})
		return err
	})
	switch {
	case errors.Is(err, recovery.ErrClaimed):
		return false, f.lostRace(there, by.Incarnation)
	case err != nil:
		return false, err
	case view == nil:
		return false, f.lostRace(there, there.FounderIncarnation)
	}
	if view, err = view.WithInitialMode(f.cfg.SecurityMode); err != nil {
		return false, err
	}
	replicaID := newReplicaID(id.NodeID)
	if err := f.files.CreateFrom(replicaID, f.raftAddr, view); err != nil {
		return false, err
	}
	err = f.cfg.Identity.update(func(id *Identity) {
		id.ClusterID, id.MetadataReplicaID, id.RecoveryID, id.Founding = there.ClusterID, replicaID, view.RecoveryID(), false
	})
	if err != nil {
		return false, err
	}
	f.cfg.Logger.Warn("begins the recovered cluster", "cluster_id", there.ClusterID, "recovery", view.RecoveryID(),
		"topics", view.NumTopics(), "partitions", view.NumPartitions(), "security", view.Access().Mode())
	return true, nil
}

// lostRace forgets the attempt to begin a cluster. If the node that has begun it does not show up here, the object store
// belongs to a cluster that this node can't reach.
func (f *founder) lostRace(there *clusterFile, founderIncarnation string) error {
	err := f.cfg.Identity.update(func(id *Identity) { id.ClusterID, id.Founding = "", false })
	if err != nil {
		return err
	}
	founderIsHere := slices.ContainsFunc(f.gossip.Members(), func(m gossip.Member) bool {
		return m.Incarnation == founderIncarnation
	})
	if f.lostAt.IsZero() {
		f.lostAt = time.Now()
	}
	if founderIsHere || f.cfg.BootstrapExpect > 1 && time.Since(f.lostAt) < winnerWait {
		return nil
	}
	return fmt.Errorf("--object-store %s: cluster %s (%s) has it already: join that cluster with --join HOST:PORT, or give a prefix of its own; "+
		"if all of its nodes are gone for good, see streamhouse cluster recover",
		object.Redact(f.cfg.ObjectStore), there.ClusterID, there.ClusterName)
}

// joinCluster asks the cluster to take this node in, then makes the files of its
// replica. A crash in between only costs the replica's id: the next start asks
// with another one.
func (f *founder) joinCluster(ctx context.Context, clusterID string) error {
	err := UntilStoreAnswers(ctx, f.cfg.Logger, f.cfg.ObjectStore, StoreWait, func(ctx context.Context) error {
		return checkStore(ctx, f.cfg.Bucket, f.cfg.ObjectStore, clusterID)
	})
	if err != nil {
		return err
	}
	// The cluster lives, so its newest life is the one that is joined.
	var recoveryID string
	err = f.store(ctx, func(ctx context.Context) (err error) {
		recoveryID, err = recovery.Newest(ctx, f.cfg.Bucket, clusterID)
		return err
	})
	if err != nil {
		return err
	}
	replicaID := newReplicaID(f.cfg.NodeID)
	f.cfg.Logger.Info("joins the cluster", "cluster_id", clusterID)
	err = untilRegistered(ctx, clusterID, f.cfg.Logger, func(ctx context.Context) error { return f.join(ctx, clusterID, replicaID) })
	if err != nil {
		return err
	}
	if err := f.files.Create(replicaID); err != nil {
		return err
	}
	return f.cfg.Identity.update(func(id *Identity) {
		id.ClusterID, id.MetadataReplicaID, id.RecoveryID, id.Founding = clusterID, replicaID, recoveryID, false
	})
}

// untilRegistered calls register until the cluster has taken this node in, or refuses it for good.
func untilRegistered(ctx context.Context, clusterID string, log *slog.Logger, register func(context.Context) error) error {
	begin := time.Now()
	var logged time.Time
	for {
		err := register(ctx)
		if err == nil {
			return nil
		}
		if refusedForGood(err, time.Since(begin)) {
			return fmt.Errorf("cluster %s refuses this node: %w", clusterID, err)
		}
		if time.Since(begin) > registerQuiet && time.Since(logged) > waitLogEvery && ctx.Err() == nil {
			log.Info("is not registered yet", "error", err)
			logged = time.Now()
		}
		if err := pause.For(ctx, registerTick); err != nil {
			return err
		}
	}
}

// refusedForGood reports whether asking to join again is of no use.
func refusedForGood(err error, waited time.Duration) bool {
	r, rejected := errors.AsType[*fsm.Rejection](err)
	if !rejected {
		return false
	}
	switch r.Reason {
	case reason.NodeIDInUse:
		return waited > idInUseWait
	case reason.WrongCluster,
		reason.WrongNodeState,
		reason.InvalidField:
		return true
	default:
		return false
	}
}
