package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The leader uploads an object, but cannot add it to the manifest until after the grace period. The object must not be
// deleted as an orphan, because the leader adds it later. See "orphan-delete" in docs/internals/traps.md.
func TestPendingUploadIsNotDeletedAsOrphan(t *testing.T) {
	// The janitor must find the object before the cut link makes the leader resign, because its successor would upload
	// the records again.
	runScriptWithFlags(t, map[string]string{"shards": "1", "object-grace": "2s"}, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		before := s.countSegments(ctx)
		// An upload starts only if the metadata leader is reachable, so the link is cut while the object is on its way.
		s.c.Bucket.Set(bucket.Behavior{Latency: 4 * time.Second})
		s.write(ctx, r.shardLeader, 5, 500)
		s.must(pause.For(ctx, 3*time.Second)) // longer than the upload interval
		s.cutLink(r.shardLeader, r.metadataLeader)
		s.c.Bucket.Set(cluster.HealthyBucket)
		s.awaitUpload(ctx, before)
		s.trace.Event("script", "an object is uploaded but not in the manifest")
		s.awaitLog(6*time.Second, s.trace.WatchLog("", "keeping objects that are unknown to the metadata"))
		s.must(s.heal(ctx))
		s.fill(ctx, r.third)
	})
}

// A leader uploads an object, and its command to add the object to the manifest is delayed by several seconds.
// Meanwhile, a new leader uploads and adds a larger object that contains the same records. The manifest must reject the
// first object. See "zombie-upload" in docs/internals/traps.md.
func TestManifestRejectsStaleLeaderUpload(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.must(pause.For(ctx, 3*time.Second)) // the leader has fetched the manifest by now
		before := s.countSegments(ctx)
		const delay = 4 * time.Second
		s.setLink(r.shardLeader, s.c.Nodes[r.metadataLeader].IP, wire.Link{Latency: delay})
		s.write(ctx, r.shardLeader, 5, 500)
		s.awaitUpload(ctx, before)
		s.trace.Event("script", "an object is uploaded and about to be added to the manifest")
		s.must(pause.For(ctx, 50*time.Millisecond))
		s.write(ctx, r.shardLeader, 5, 500)
		s.must(s.transferTo(ctx, r.third))
		s.must(pause.For(ctx, delay+time.Second))
		s.must(s.heal(ctx))
		s.fill(ctx, r.third)
		s.readBackFrom(ctx, 5) // from this offset on, only the second object has the records
	})
}

// All nodes are lost while one upload is still on its way and the next ones have arrived. The recovered partition must have
// no gap, and a second recovery must not bring back the records whose offsets were reused.
func TestRecoveryIgnoresStrandedUploads(t *testing.T) {
	runScriptWithFlags(t, map[string]string{"shards": "1", "upload-bytes": "1KiB"}, func(ctx context.Context, s *scenario) {
		s.must(pause.For(ctx, 10*time.Second)) // a metadata backup has the topic
		for range 2 {
			r := s.assignRoles(ctx)
			write := func(store bucket.Behavior) {
				s.c.Bucket.Set(store)
				s.write(ctx, r.shardLeader, 5, 500)
				s.must(pause.For(ctx, 500*time.Millisecond))
			}
			write(cluster.HealthyBucket)
			write(cluster.HealthyBucket)
			before := s.countSegments(ctx)
			write(bucket.Behavior{Latency: time.Minute})
			write(cluster.HealthyBucket)
			write(cluster.HealthyBucket)
			if stranded := s.countSegments(ctx) - before; stranded != 2 {
				s.must(fmt.Errorf("%d objects have overtaken the slow one; expected 2", stranded))
			}
			s.must(s.nemesis.crashAll(disk.LoseNone))
			s.must(s.recoverFromBucket(ctx, uploadedEnds(s.c.Metadata())))
		}
	})
}

// Corrupt and missing objects are repaired from the local logs, even if the object store fails, the leadership moves,
// or the leader that detected the corruption crashes. The logs are then truncated, and all records are read from the
// object store.
func TestCorruptObjectsAreRepaired(t *testing.T) {
	flags := scrubFlags()
	flags["shards"] = "1"
	runScriptWithFlags(t, flags, func(ctx context.Context, s *scenario) {
		failingStore := cluster.HealthyBucket
		failingStore.Reject, failingStore.FailAfter = 0.3, 0.3
		for round, fault := range []func(roles){
			func(roles) {},
			func(roles) { s.c.Bucket.Set(failingStore) },
			func(r roles) { s.must(s.transferTo(ctx, r.third)) },
			func(r roles) { s.kill(r.shardLeader) },
		} {
			r := s.assignRoles(ctx)
			s.corruptNewObjects(ctx, r.third, uint64(round*7919<<1))
			fault(r)
			s.must(pause.For(ctx, 10*time.Second))
			s.must(s.heal(ctx))
		}
		s.must(s.forceObjectReads(ctx))
		s.fill(ctx, 0)
	})
}

// corruptNewObjects writes through a node, corrupts up to two of the new objects, and waits until the scrubber reports
// a corrupt object. The scrubber ignores objects that a merge has replaced, although they stay in the bucket for a
// while, so the objects are chosen from the manifest. If a merge that has already read them replaces them, others are
// chosen.
func (s *scenario) corruptNewObjects(ctx context.Context, via int, random uint64) {
	deadline := time.Now().Add(recoveryTimeout)
	isListed := func(name string) bool { return listedObjects(s.c.Metadata())[name] }
	for time.Now().Before(deadline) {
		old := listedObjects(s.c.Metadata())
		s.fill(ctx, via)
		names := slices.DeleteFunc(slices.Sorted(maps.Keys(listedObjects(s.c.Metadata()))), func(name string) bool { return old[name] })
		names = names[:min(len(names), 2)]
		logged := s.trace.WatchLog("", "object is corrupt or missing")
		for i, name := range names {
			s.must(s.nemesis.corruptNamedObject(ctx, name, random+uint64(i)))
		}
		for slices.ContainsFunc(names, isListed) && time.Now().Before(deadline) {
			select {
			case <-logged:
				return
			case <-time.After(time.Second):
			}
		}
	}
	s.must(fmt.Errorf("the scrubber reported no corrupt object within %s", recoveryTimeout))
}

// One of three replicas restarts with an empty disk. Another lacks the newest records, because its disk stalled and
// then lost power. These two must not elect a leader, because only the remaining replica has those records. See
// "wrong-replica-votes" in docs/internals/traps.md.
func TestWipedAndLaggingReplicasCannotElectLeader(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		slow, wiped := s.c.Nodes[r.metadataLeader], s.c.Nodes[r.third]
		slow.SetDisk(disk.Behavior{Sync: cluster.HealthyDisk.Sync, Stall: 40 * time.Second, StallIn: "/shards/"})
		s.trace.Event(slow.ID, "stalling fsyncs of the shard's log")
		s.write(ctx, r.shardLeader, 3, 100) // only the leader and the third node persist these records
		s.kill(r.third)
		wiped.Wipe()
		s.cutLink(r.shardLeader, r.third) // keep the leader from replicating to the empty replica
		replicaStarted := s.trace.WatchLog(wiped.ID, "started replica")
		s.must(s.start(ctx, wiped))
		s.awaitLog(40*time.Second, replicaStarted)
		s.kill(r.shardLeader)
		s.must(s.nemesis.crash(slow, disk.LoseAll))
		s.must(s.start(ctx, slow))
		retryCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_ = retry(retryCtx, func(ctx context.Context) error { return s.tryWrite(ctx, r.metadataLeader) }) // the history records the outcome
	})
}
