package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/trash"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/page"
)

// inEpoch returns a name that differs after a recovery. A recovery rewinds committed offsets and topic changes, so the
// clients then use a new group and new topics.
func (s *sim) inEpoch(name string) string {
	if len(s.earlier) == 0 {
		return name
	}
	return name + "-recovered"
}

// runUntilRecovery runs the workload and the faults that precede the plan's recovery. Then all nodes lose their disks
// while requests are in flight, and the cluster is recovered from the bucket.
func (s *sim) runUntilRecovery(ctx context.Context, faults []Fault, startClients func(context.Context) (await func() error)) error {
	if err := pause.For(ctx, objectGrace); err != nil { // wait for a metadata backup with the topics' configs
		return err
	}
	clientCtx, abandonClients := context.WithCancel(ctx)
	defer abandonClients()
	awaitClients := startClients(clientCtx)

	faultCtx, endFaults := context.WithTimeout(ctx, s.plan.RecoverAt)
	defer endFaults()
	err := newNemesis(s).run(faultCtx, faults)
	if errors.Is(err, context.DeadlineExceeded) {
		err = nil // the active faults were interrupted
	}
	<-faultCtx.Done()
	if s.mover != nil {
		s.mover.aimRecovery(ctx)
	}

	s.trace.Event("nemesis", "all nodes lose their disks")
	err = errors.Join(err, newNemesis(s).crashAll(disk.LoseNone))
	uploaded := uploadedEnds(s.c.Metadata())
	// A recovery may give a name back to an earlier topic, so an undelete run compares the ends by UUID instead.
	maps.DeleteFunc(uploaded, func(p history.Partition, _ int64) bool { return trash.Owns(p.Topic) })
	abandonClients()
	if err := errors.Join(err, awaitClients()); err != nil {
		return err
	}
	return s.recoverFromBucket(ctx, uploaded)
}

// recoverFromBucket does what an operator does with "streamhouse cluster recover", and starts empty nodes.
func (s *sim) recoverFromBucket(ctx context.Context, uploaded map[history.Partition]int64) error {
	s.c.Net.Heal()
	s.c.Bucket.Set(cluster.HealthyBucket)
	s.c.AwaitExits()
	s.c.Bucket.Settle()
	lost, err := bootstrap.RecoverableCluster(ctx, s.c.Bucket, cluster.ObjectStore)
	if err != nil {
		return fmt.Errorf("find the cluster to recover: %w", err)
	}
	if s.plan.Seals() && s.plan.Seed%2 == 0 {
		lost.BatchObjects = 3 // the recovery lists the bucket by generation, as that of a large cluster does
	}
	lost.ReplacedWindow, lost.OffsetGap = 24*time.Hour, fsm.OffsetGap // the defaults of the command
	if s.reusesOffsets {
		lost.OffsetGap = 0
	}
	plan, err := recovery.NewPlan(ctx, s.c.Bucket, lost)
	if err != nil {
		return fmt.Errorf("plan the recovery: %w", err)
	}
	s.trace.Event("run", "recovering from %s: %+v", plan.Checkpoint, plan.Report)
	if n := plan.Report.LostRecords(); n > 0 {
		return fmt.Errorf("the recovery reports %d lost records, although no object was lost: %+v", n, plan.Report.Topics)
	}
	if err := errors.Join(plan.CheckComplete(), plan.Execute(ctx, s.c.Bucket)); err != nil {
		return fmt.Errorf("execute the recovery: %w", err)
	}
	if err := s.checkSealed(ctx, plan.View); err != nil {
		return fmt.Errorf("check the recovered metadata: %w", err)
	}
	if err := s.keepUnadopted(ctx, plan.View); err != nil {
		return err
	}

	if s.onRecovery != nil {
		s.onRecovery(s.c.Metadata(), plan.View)
	}
	s.earlier = append(s.earlier, s.h)
	recovered := history.Recovery{Uploaded: uploaded, Ends: uploadedEnds(plan.View)}
	if !s.reusesOffsets {
		recovered.Gaps = offsetGaps(plan.View)
	}
	s.h = s.h.Recover(recovered)
	for _, n := range s.c.Nodes {
		n.Wipe()
	}
	if err := s.awaitRecovery(ctx); err != nil || !s.withCleanup {
		return err
	}
	return s.setCleanupPolicy(ctx, s.rand(80), "compact") // the recovery may have interrupted a ChangePolicy fault
}

// keepUnadopted notes the objects that the janitor leaves to the operator after a recovery. These are the objects that
// the recovery did not adopt, those of which it adopted only a part, and those whose deletion it has only inferred.
func (s *sim) keepUnadopted(ctx context.Context, recovered *fsm.View) error {
	names, err := s.c.Bucket.Names(ctx, segmentSuffix)
	if err != nil {
		return err
	}
	sealed, err := s.sealedObjects(ctx, recovered)
	if err != nil {
		return err
	}
	if len(sealed) > 0 {
		s.sealing.count(sealedRecoveries, 1)
	}
	for _, name := range names {
		if _, isSealed := sealed[name]; !isSealed && !recovered.ObjectKnown(name) || recovered.ObjectInDoubt(name) {
			s.keepForOperator(name)
		}
	}
	for ref := range recovered.References() {
		if !ref.InDoubt {
			continue
		}
		entries, err := page.Read(ctx, s.c.Bucket.Direct(), &ref)
		if err != nil {
			return err
		}
		for i := range entries {
			s.keepForOperator(entries[i].Object)
		}
	}
	return nil
}

// uploadedEnds returns the offset at which the manifest ends for each partition.
func uploadedEnds(view *fsm.View) map[history.Partition]int64 {
	ends := make(map[history.Partition]int64)
	for t := range view.Topics() {
		for number, id := range t.PartitionIDs {
			part, _ := view.Partition(id)
			ends[history.Partition{Topic: t.Name, Number: int32(number)}] = part.UploadedEnd
		}
	}
	return ends
}

// offsetGaps returns the offset gaps of each partition.
func offsetGaps(view *fsm.View) map[history.Partition]offsetset.Set {
	gaps := make(map[history.Partition]offsetset.Set)
	for t := range view.Topics() {
		for p := range view.PartitionsOf(t) {
			gaps[history.Partition{Topic: t.Name, Number: p.Number}] = p.OffsetGaps
		}
	}
	return gaps
}

// earlierOffset returns a random offset up to end. If the partition has an offset gap, a uniform choice would nearly
// always fall into it, so two thirds of the results are near the records on either side.
func earlierOffset(r *rand.Rand, end int64) int64 {
	offset := r.Int64N(end + 1)
	near := offset / 3 % (end%fsm.OffsetGap + 1)
	if end < fsm.OffsetGap {
		return offset
	}
	return []int64{offset, near, end - near}[offset%3]
}
