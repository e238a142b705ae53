package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pipenet"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// waitFor is the timeout for conditions in these tests. It is long enough for a busy machine.
const waitFor = time.Minute

const (
	addNonvoter = nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER
	promote     = nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE
)

// listFSM records every entry.
type listFSM struct {
	unreadable string // Restore fails if the snapshot contains this entry
	onPersist  func() // called while a snapshot is written, may be nil
	mu         sync.Mutex
	entries    []string
	restores   int // number of Restore calls that succeeded
}

var errUnreadable = errors.New("unknown entry")

func (f *listFSM) Apply(l *raft.Log) any {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.entries = append(f.entries, string(l.Data))
	return nil
}

func (f *listFSM) all() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]string(nil), f.entries...)
}

func (f *listFSM) Snapshot() (raft.FSMSnapshot, error) {
	return listSnapshot{entries: f.all(), onPersist: f.onPersist}, nil
}

func (f *listFSM) Restore(r io.ReadCloser) error {
	b, err := io.ReadAll(r)
	f.mu.Lock()
	defer f.mu.Unlock()
	entries := strings.Split(string(b), "\n")
	if f.unreadable != "" && slices.Contains(entries, f.unreadable) {
		return errors.Join(errUnreadable, r.Close())
	}
	f.entries = entries
	f.restores++
	return errors.Join(err, r.Close())
}

type listSnapshot struct {
	entries   []string
	onPersist func()
}

func (s listSnapshot) Persist(sink raft.SnapshotSink) error {
	if s.onPersist != nil {
		s.onPersist()
	}
	if _, err := sink.Write([]byte(strings.Join(s.entries, "\n"))); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}
func (listSnapshot) Release() {}

// member is one node with one replica of one group.
type member struct {
	t       *testing.T
	group   *group
	id      string
	dir     string
	store   Store
	tr      *transport.Transport
	stop    context.CancelFunc
	done    chan struct{}
	fsm     *listFSM
	replica *Replica
	metrics *prometheus.Registry
	// unreadable is passed to the listFSM.
	unreadable      string
	disk            raftlog.Disk // nil means the real disk
	reopenRequested atomic.Bool  // set when the replica requests a reopen
}

// node returns the id of the member's node.
func (m *member) node() string {
	node, _, _ := strings.Cut(m.id, "/")
	return node
}

// group holds the addresses and the shared settings of a Raft group's members.
type group struct {
	mu    sync.Mutex
	addrs map[string]string
	// network, if set, proxies the connections between the members.
	network *proxyNetwork
	// listen and dial connect the members.
	listen func(ctx context.Context, addr string) (net.Listener, error)
	dial   func(ctx context.Context, addr string) (net.Conn, error)
	// retainBytes is the RetainBytes of all members, and heartbeat is their heartbeat, election and lease timeout.
	retainBytes int64
	heartbeat   time.Duration
	// lease and commit, if set, are those timeouts of all members.
	lease, commit time.Duration
	// hanging gives each member a hangingDisk.
	hanging bool
	// fitness is what every node announces, except for the faults of the one that unfit names.
	fitness fitness.State
	unfit   atomic.Value
}

func (g *group) fitnessOf(nodeID string) fitness.State {
	s := g.fitness
	if g.unfit.Load() == nodeID {
		s.Faults = fitness.Of(fitness.Network)
	}
	return s
}

// newStableGroup returns an empty group. Its members open no sockets, so they can run on the virtual clock. On the real
// clock, its timeouts are long enough to keep its leader on a busy machine.
func newStableGroup(retainBytes int64) *group {
	var pipes pipenet.Network
	return &group{addrs: make(map[string]string), listen: pipes.Listen, dial: pipes.Dial, retainBytes: retainBytes, heartbeat: 2 * time.Second}
}

// newTCPGroup is newStableGroup with sockets, which need the real clock.
func newTCPGroup(retainBytes int64) *group {
	g := newStableGroup(retainBytes)
	g.listen = transport.ListenTCP
	g.dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return g
}

func (g *group) RaftAddr(nodeID string) (string, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	a, ok := g.addrs[nodeID]
	return a, ok
}

// start opens the member's replica on a new port. Its files must exist.
func (m *member) start() error {
	m.t.Helper()
	m.metrics = prometheus.NewRegistry()
	tr, err := transport.Listen(m.t.Context(), transport.Config{
		Addr: "127.0.0.1:0", Resolver: m.resolver(), Listen: m.group.listen, Dial: m.group.dial, Registerer: m.metrics,
	})
	require.NoError(m.t, err)
	tr.SetClusterID("c1")
	ctx, cancel := context.WithCancel(context.Background())
	m.tr, m.stop, m.done, m.fsm = tr, cancel, make(chan struct{}), &listFSM{unreadable: m.unreadable}
	go func() {
		defer close(m.done)
		_ = tr.Run(ctx)
	}()
	m.group.mu.Lock()
	m.group.addrs[m.node()] = tr.Addr().String()
	m.group.mu.Unlock()
	m.replica, err = Open(Config{
		Dir: m.dir, Group: transport.Shard(1), ID: m.id, Addr: tr.Addr().String(), Store: m.store, FSM: m.fsm,
		Transport: tr, Timeouts: Timeouts{m.group.heartbeat, m.group.heartbeat, cmp.Or(m.group.lease, m.group.heartbeat), cmp.Or(m.group.commit, 50*time.Millisecond)},
		Fatal: func(err error) { m.t.Errorf("fatal: %v", err) }, RetainBytes: m.group.retainBytes, Disk: m.disk,
		Reopen:         func(error) { m.reopenRequested.Store(true) },
		Fitness:        m.group.fitnessOf,
		VerifySnapshot: func(r io.Reader) error { return (&listFSM{unreadable: m.unreadable}).Restore(io.NopCloser(r)) },
		// Open reads the unused part of a segment too.
		SegmentBytes: 1 << 20,
	})
	return err
}

func (m *member) close() {
	if m.stop == nil {
		return
	}
	if m.replica != nil {
		_ = m.replica.Close()
	}
	m.stop()
	<-m.done
	m.stop, m.replica = nil, nil
}

// newGroup bootstraps a group and grows it to n voters.
func newGroup(t *testing.T, n int, store Store) []*member {
	t.Helper()
	return newStableGroup(100).grow(t, n, store)
}

// grow starts n members and makes them voters.
func (g *group) grow(t *testing.T, n int, store Store) []*member {
	t.Helper()
	var members []*member
	for i := range n {
		members = append(members, newMember(t, g, fmt.Sprintf("n%d/A", i+1), store))
	}
	require.NoError(t, members[0].replica.Bootstrap())
	for _, m := range members[1:] {
		addVoter(t, members, m)
	}
	return members
}

func newMember(t *testing.T, g *group, id string, store Store) *member {
	t.Helper()
	m := &member{t: t, group: g, id: id, dir: filepath.Join(t.TempDir(), "r"), store: store}
	if g.hanging {
		m.disk = &hangingDisk{}
	}
	require.NoError(t, Create(m.dir))
	require.NoError(t, m.start())
	t.Cleanup(m.close)
	return m
}

func leader(t *testing.T, members []*member) *member {
	t.Helper()
	var l *member
	require.Eventually(t, func() bool {
		for _, m := range members {
			if m.replica != nil && m.replica.IsLeader() && m.replica.ConfirmLeader(t.Context()) == nil {
				l = m
				return true
			}
		}
		return false
	}, waitFor, 10*time.Millisecond, "no leader was elected")
	return l
}

func changeMembership(t *testing.T, members []*member, c nodev1.MembershipChange, id, addr string) {
	t.Helper()
	require.Eventually(t, func() bool {
		l := leader(t, members)
		_, err := l.replica.ChangeMembership(context.Background(), c, id, addr, l.replica.Status().ConfigurationIndex)
		return err == nil
	}, waitFor, 20*time.Millisecond)
}

func addVoter(t *testing.T, members []*member, m *member) {
	t.Helper()
	changeMembership(t, members, addNonvoter, m.id, m.tr.Addr().String())
	l := leader(t, members)
	require.Eventually(t, func() bool { return m.replica.Raft().AppliedIndex() >= l.replica.Raft().CommitIndex() }, waitFor, 10*time.Millisecond)
	changeMembership(t, members, promote, m.id, m.tr.Addr().String())
}

func apply(t *testing.T, members []*member, entries ...string) {
	t.Helper()
	for _, e := range entries {
		err := leader(t, members).replica.Raft().Apply([]byte(e), time.Second).Error()
		for end := time.Now().Add(waitFor); err != nil && time.Now().Before(end); {
			l := leader(t, members) // After a barrier, the FSM shows whether the entry was committed.
			if err = l.replica.Raft().Barrier(time.Second).Error(); err == nil && !slices.Contains(l.fsm.all(), e) {
				err = l.replica.Raft().Apply([]byte(e), time.Second).Error()
			}
		}
		require.NoError(t, err)
	}
}

func requireEntries(t *testing.T, m *member, want ...string) {
	t.Helper()
	require.Eventually(t, func() bool { return fmt.Sprint(m.fsm.all()) == fmt.Sprint(want) }, waitFor, 10*time.Millisecond,
		"%s has %v, want %v", m.id, m.fsm.all(), want)
}

func TestGroupSurvivesRestarts(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]Store{"wal": WAL, "bolt": Bolt} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				members := newStableGroup(100).grow(t, 3, store)
				apply(t, members, "a", "b")
				for _, m := range members {
					requireEntries(t, m, "a", "b")
				}
				// The leader stops and the others continue. It restarts on another port and catches up.
				dead := leader(t, members)
				dead.close()
				apply(t, members, "c")
				require.NoError(t, dead.start())
				requireEntries(t, dead, "a", "b", "c")
				// Restart all members together.
				for _, m := range members {
					m.close()
				}
				for _, m := range members {
					require.NoError(t, m.start())
				}
				apply(t, members, "d")
				for _, m := range members {
					requireEntries(t, m, "a", "b", "c", "d")
				}
			})
		})
	}
}

func TestCheckpointAndSnapshotInstall(t *testing.T) {
	t.Parallel()
	for name, store := range map[string]Store{"wal": WAL, "bolt": Bolt} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				members := newGroup(t, 2, store)
				var want []string
				for i := range 50 {
					want = append(want, fmt.Sprintf("entry number %d", i))
				}
				apply(t, members, want...)
				l := leader(t, members)
				require.NoError(t, l.replica.Checkpoint())
				require.Greater(t, l.replica.FirstIndex(), uint64(40), "only RetainBytes of the log remain")
				require.LessOrEqual(t, l.replica.LogBytes(), int64(100))

				late := newMember(t, members[0].group, "n9/A", store)
				members = append(members, late)
				addVoter(t, members, late)
				requireEntries(t, late, want...)
				apply(t, members, "more")
				late.close()
				require.NoError(t, late.start())
				requireEntries(t, late, append(want, "more")...)
			})
		})
	}
}

// RetainBytes applies to the log at the time of truncation. The log may have grown while the snapshot was written.
func TestCheckpointWhileLogGrows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(10_000).grow(t, 1, WAL)
		apply(t, members, "a", "b")
		m := members[0]
		first := m.replica.FirstIndex()
		m.fsm.onPersist = func() { apply(t, members, "c", "d", "e") }
		require.NoError(t, m.replica.Checkpoint())
		require.Equal(t, first, m.replica.FirstIndex())
	})
}

// A replica reports InGroup only after it has been added.
func TestInGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newGroup(t, 1, WAL)
		require.True(t, leader(t, members).replica.InGroup())
		fresh := newMember(t, members[0].group, "n2/A", WAL)
		require.False(t, fresh.replica.InGroup())
		addVoter(t, append(members, fresh), fresh) // The new member may become the leader.
		require.True(t, fresh.replica.InGroup())
		require.Eventually(t, func() bool { return fresh.replica.Checkpoint() == nil }, waitFor, 10*time.Millisecond, "Checkpoint succeeds once the configuration is committed")
		members[0].close()
		fresh.close()
		require.NoError(t, fresh.start())
		require.True(t, fresh.replica.InGroup(), "a replica that is in the configuration is in the group, even without a leader")
		_, hasLeader := fresh.replica.Leader()
		require.False(t, hasLeader)
	})
}

func TestStaleMembershipChangeIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newGroup(t, 1, WAL)
		l := leader(t, members)
		require.Eventually(t, func() bool { return l.replica.Status().ConfigurationIndex > 0 }, waitFor, 10*time.Millisecond)
		before := l.replica.Status().ConfigurationIndex
		_, err := l.replica.ChangeMembership(t.Context(), addNonvoter, "n2/A", "127.0.0.1:1", before)
		require.NoError(t, err)
		_, err = l.replica.ChangeMembership(t.Context(), addNonvoter, "n3/B", "127.0.0.1:1", before)
		require.ErrorIs(t, err, ErrStale)
		require.ErrorIs(t, l.replica.HandOver(t.Context()), ErrNoSuccessor)
		require.ErrorIs(t, l.replica.TransferTo(t.Context(), "n7/A"), ErrNoServer)
	})
}

func TestFastFailoverAfterLeaderCrash(t *testing.T) {
	t.Parallel()
	g := newTCPGroup(100)
	g.heartbeat = time.Second
	members := g.grow(t, 5, WAL)
	apply(t, members, "a")
	for range 2 { // The second leader dies while the shortened timeouts are still in effect.
		var l *member
		require.Eventually(t, func() bool {
			l = leader(t, members)
			return !slices.ContainsFunc(members, func(m *member) bool {
				id, _ := m.replica.Leader()
				return id != l.replica.ID() || m.replica.raft.ReloadableConfig().HeartbeatTimeout == m.replica.cfg.Timeouts.Lease+time.Nanosecond
			})
		}, waitFor, time.Millisecond, "all members know the leader, and no timer from the previous failover is pending")
		for _, m := range members {
			m.replica.setTimeouts(time.Hour, time.Hour)
		}
		l.stop() // Close its listener and connections, as if the process was killed.
		members = slices.DeleteFunc(members, func(m *member) bool { return m == l })
		apply(t, members, "b")
	}
}

// A replica that lost its files and returned under a new id does not vote on behalf of its old id.
func TestWipedReplicaDoesNotVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newGroup(t, 3, WAL)
		apply(t, members, "a")
		l := leader(t, members)
		var wiped, other *member
		for _, m := range members {
			switch {
			case m == l:
			case wiped == nil:
				wiped = m
			default:
				other = m
			}
		}
		wiped.close()
		require.NoError(t, Discard(wiped.dir))
		require.ErrorIs(t, wiped.start(), ErrMissing, "a replica must not start without its files")
		wiped.close()
		fresh := newMember(t, wiped.group, wiped.node()+"/B", WAL)
		l.close()
		require.Eventually(t, func() bool { return !other.replica.IsLeader() }, waitFor, 10*time.Millisecond, "the remaining voter must step down if it became the leader before l stopped")
		a, b := other.replica, fresh.replica // Copy the pointers, because the last poll may outlast the test.
		require.Never(t, func() bool { return a.IsLeader() || b.IsLeader() }, 8*time.Second, 50*time.Millisecond,
			"one of three voters is not a quorum, even if another replica listens at a voter's address")
		require.NoError(t, l.start())
		members = []*member{l, other, fresh}
		apply(t, members, "b")
		addVoter(t, members, fresh)
		requireEntries(t, fresh, "a", "b")
	})
}

// Open detects a modified, truncated or missing file.
func TestOpenDetectsCorruptFiles(t *testing.T) {
	t.Parallel()
	faults := map[string]func(t *testing.T, path string){
		"flip": func(t *testing.T, path string) {
			t.Helper()
			b, err := os.ReadFile(path)
			require.NoError(t, err)
			i := strings.Index(string(b), "entry number 7")
			if i < 0 {
				i = len(b) / 2
			}
			b[i] ^= 0x10
			require.NoError(t, os.WriteFile(path, b, 0o600))
		},
		"truncate": func(t *testing.T, path string) {
			t.Helper()
			st, err := os.Stat(path)
			require.NoError(t, err)
			require.NoError(t, os.Truncate(path, min(st.Size()/2, 400)))
		},
		"remove": func(t *testing.T, path string) {
			t.Helper()
			require.NoError(t, os.Remove(path))
		},
	}
	for name, inject := range faults {
		for _, pattern := range []string{"*.wal", "durable", "snapshots/*/state.bin", "snapshots/*/meta.json"} {
			t.Run(name+" "+strings.ReplaceAll(pattern, "/", "_"), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					members := newGroup(t, 1, WAL)
					for i := range 20 {
						apply(t, members, fmt.Sprintf("entry number %d", i))
					}
					m := members[0]
					if strings.HasPrefix(pattern, "snapshots") {
						require.NoError(t, m.replica.Checkpoint())
					}
					m.close()
					files, err := filepath.Glob(filepath.Join(m.dir, pattern))
					require.NoError(t, err)
					require.NotEmpty(t, files)
					inject(t, files[0])
					err = m.start()
					if !errors.Is(err, raftlog.ErrCorrupt) && !errors.Is(err, ErrMissing) {
						// A fault may be tolerated only in the file named "durable", because the log itself is then intact.
						require.NoError(t, err)
						require.Contains(t, []string{"flip durable", "truncate durable"}, name+" "+pattern)
					}
				})
			})
		}
	}
}

// If the newest snapshot cannot be restored, the replica must not fall back to an older one, because the log entries
// between the two snapshots have been truncated.
func TestUnreadableSnapshotIsNotSkipped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newGroup(t, 1, WAL)
		m := members[0]
		for _, e := range []string{"old", "new"} {
			apply(t, members, e)
			require.NoError(t, m.replica.Checkpoint())
		}
		newest := m.replica.snapshots.newestPath()
		m.close()
		m.unreadable = "new"
		err := m.start()
		require.ErrorIs(t, err, errUnreadable)
		require.ErrorContains(t, err, newest)
		m.close()
		m.unreadable = ""
		require.NoError(t, m.start())
		requireEntries(t, m, "old", "new")
	})
}

// Closing the leader completes every operation in flight.
func TestCloseCompletesOperationsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newGroup(t, 1, WAL)
		apply(t, members, "a")
		var wg sync.WaitGroup
		for range 8 {
			wg.Go(func() {
				for i := range 1000 {
					err := members[0].replica.Await(context.Background(), func(rf *raft.Raft) raft.Future {
						if i%2 == 0 {
							return rf.VerifyLeader()
						}
						return rf.Apply([]byte("b"), time.Minute)
					})
					if err != nil {
						assert.ErrorIs(t, err, ErrClosed)
						return
					}
				}
			})
		}
		require.NoError(t, members[0].replica.Close())
		wg.Wait()
	})
}

// The leader knows the lag of every other node, including a node that is down and one that stopped before this leader
// was elected.
func TestFollowerLag(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		members := newStableGroup(100).grow(t, 3, WAL)
		apply(t, members, "a")
		requireLag := func(follower *member, lag uint64) {
			t.Helper()
			require.Eventually(t, func() bool { return leader(t, members).replica.FollowerLag()[follower.node()] == lag }, waitFor, 10*time.Millisecond,
				"%s must lag by %d entries", follower.node(), lag)
		}
		l := leader(t, members)
		followers := slices.DeleteFunc(slices.Clone(members), func(m *member) bool { return m == l })
		require.Len(t, l.replica.FollowerLag(), 2)
		for _, f := range followers {
			requireLag(f, 0)
			require.Nil(t, f.replica.FollowerLag(), "only the leader reports lag")
		}
		followers[0].close()
		apply(t, members, "b", "c", "d")
		requireLag(followers[0], 3)
		requireLag(followers[1], 0)
		require.NoError(t, followers[0].start())
		requireLag(followers[0], 0)

		l.close()
		require.NoError(t, l.start())
		next := leader(t, members)
		next.close()
		last := leader(t, members)
		require.Eventually(t, func() bool {
			return last.replica.FollowerLag()[next.node()] == last.replica.Raft().LastIndex()-max(last.replica.FirstIndex(), 1)+1
		}, waitFor, 10*time.Millisecond, "a node that never responded lacks the whole log")
	})
}

// After a restart, the applied index covers the snapshot even if there are no new writes.
func TestAppliedIndexAfterRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := newStableGroup(1<<20).grow(t, 1, WAL)[0]
		for range 5 {
			apply(t, []*member{m}, "a")
		}
		before := m.replica.AppliedIndex()
		require.NoError(t, m.replica.Checkpoint())
		m.close()
		require.NoError(t, m.start())
		require.GreaterOrEqual(t, m.replica.AppliedIndex(), before)
	})
}
