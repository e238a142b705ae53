package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// copyDisks kills nodes, copies their data directories, and starts them again. The returned function kills them and
// puts the copies in place of their directories.
func (s *scenario) copyDisks(ctx context.Context, indexes ...int) (restore func()) {
	copies := make(map[int]string)
	for _, i := range indexes {
		s.kill(i)
		copies[i] = s.c.Nodes[i].Dir() + "-copy"
		s.must(os.CopyFS(copies[i], os.DirFS(s.c.Nodes[i].Dir())))
	}
	s.must(s.awaitRecovery(ctx))
	return func() {
		for _, i := range indexes {
			s.kill(i)
			s.c.Nodes[i].Wipe()
			s.must(os.Rename(copies[i], s.c.Nodes[i].Dir()))
		}
	}
}

// All nodes start from old disks. They must stop without changing the bucket, and the recovery that they recommend must
// restore all records. See "old-disks" in docs/internals/traps.md.
func TestClusterWithOldDisksStops(t *testing.T) {
	for name, outage := range map[string]bool{"immediately": false, "after-outage": true} {
		t.Run(name, func(t *testing.T) {
			runScript(t, func(ctx context.Context, s *scenario) {
				s.write(ctx, 0, 3, 100)
				restore := s.copyDisks(ctx, 0, 1, 2)
				s.fill(ctx, 0)
				current := s.c.Metadata()
				s.oldDisks.Store(true)
				restore()
				s.c.AwaitExits()
				s.c.Bucket.Settle()
				before := s.namesWithoutProbes(ctx)
				if outage {
					s.c.Bucket.Set(bucket.Behavior{Latency: cluster.HealthyBucket.Latency, Reject: 1})
				}
				for _, n := range s.c.Nodes {
					s.must(n.Start(ctx))
				}
				if outage {
					s.advanceMetadata(ctx, current.Index())
					s.c.Bucket.Set(cluster.HealthyBucket)
				}
				s.must(pause.For(ctx, 30*time.Second))
				for _, n := range s.c.Nodes {
					if _, err := n.Exited(); !errors.Is(err, recovery.ErrBehindBucket) || !strings.Contains(err.Error(), "streamhouse cluster recover") {
						s.must(errors.Join(fmt.Errorf("node %s has not stopped with the advice to recover", n.ID), err))
					}
				}
				if after := s.namesWithoutProbes(ctx); !slices.Equal(before, after) {
					s.must(fmt.Errorf("the bucket has changed from %v to %v", before, after))
				}
				s.must(s.recoverFromBucket(ctx, uploadedEnds(current)))
			})
		})
	}
}

// namesWithoutProbes lists the bucket. Nodes probe the store during an outage, and a node that stops during its probe
// leaves the object behind, which holds no data of the cluster.
func (s *scenario) namesWithoutProbes(ctx context.Context) []string {
	names, err := s.c.Bucket.Names(ctx, "")
	s.must(err)
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, "probe/node-") })
}

// The old disks know neither the newer pages nor the objects in them, and refer to pages that have been replaced since.
// The nodes must not take any of them for orphans, and a recovery must keep all sealed history.
func TestOldDisksKeepSealedHistory(t *testing.T) {
	flags := sealingFlags(time.Second)
	flags["shards"], flags["object-grace"], flags["merge-bytes-per-second"] = "1", objectGrace.String(), "0"
	maps.Copy(flags, truncationFlags())
	runScriptWithFlags(t, flags, func(ctx context.Context, s *scenario) {
		s.writeUntilSealed(ctx, pageEntries/2)
		restore := s.copyDisks(ctx, 0, 1, 2)
		s.writeUntilSealed(ctx, s.c.Metadata().Sealed().Segments+2*pageEntries)
		s.must(pause.For(ctx, 3*objectGrace)) // the janitor deletes the replaced pages
		current := s.c.Metadata()
		s.oldDisks.Store(true)
		restore()
		for _, n := range s.c.Nodes {
			s.must(n.Start(ctx))
		}
		s.must(pause.For(ctx, 30*time.Second))
		for _, n := range s.c.Nodes {
			if _, err := n.Exited(); !errors.Is(err, recovery.ErrBehindBucket) {
				s.must(errors.Join(fmt.Errorf("node %s has not stopped", n.ID), err))
			}
		}
		s.must(s.checkSealed(ctx, current))
		s.must(s.recoverFromBucket(ctx, uploadedEnds(current)))
		if s.c.Metadata().Sealed().Segments == 0 {
			s.must(errors.New("the recovered cluster has no sealed entries"))
		}
	})
}

// writeUntilSealed writes until at least the given number of entries are sealed.
func (s *scenario) writeUntilSealed(ctx context.Context, entries int64) {
	s.must(awaitCondition(ctx, "sealed entries", func() bool {
		s.write(ctx, 0, 1, 100)
		return s.c.Metadata().Sealed().Segments >= entries
	}))
}

// advanceMetadata adds at least n entries to the metadata log.
func (s *scenario) advanceMetadata(ctx context.Context, n uint64) {
	c, err := s.c.Client(scriptHost, nil)
	s.must(err)
	defer func() { s.must(c.Close()) }()
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	for i := range n {
		s.must(retry(ctx, func(ctx context.Context) error {
			_, err := client.NewAdmin(c).CreateTopic(ctx, fmt.Sprintf("filler-%d", i), 1, nil)
			return err
		}))
	}
}

// One node with an old disk is only a lagging replica, even if it led the metadata group when the disk was copied.
func TestOneOldDiskCatchesUp(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		restore := s.copyDisks(ctx, r.metadataLeader)
		s.fill(ctx, r.third)
		restore()
		old := s.c.Nodes[r.metadataLeader]
		s.must(old.Start(ctx))
		s.must(pause.For(ctx, 20*time.Second))
		_, err := old.Exited()
		s.must(err)
		s.must(s.transferTo(ctx, r.metadataLeader))
		before := uploadedEnds(s.c.Metadata())
		s.fill(ctx, r.metadataLeader)
		if maps.Equal(before, uploadedEnds(s.c.Metadata())) {
			s.must(errors.New("the node does not upload"))
		}
	})
}
