package kafka

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/broker/queue"
)

const (
	// maxShareSessions and maxShareSessionBytes limit the share sessions of a node. A session counts as the length of its
	// group id, plus sessionPartitionBytes for each partition.
	maxShareSessions     = 10_000
	maxShareSessionBytes = 64 << 20
	// shareIdleTimeout is how long an unused session outlives its locks. A client that changes its member id abandons
	// its session without closing the connection.
	shareIdleTimeout = 10 * time.Minute
	// shareReleaseTimeout limits the wait for the release of a closed session's records. If that fails, their locks expire.
	shareReleaseTimeout = 5 * time.Second

	openingEpoch = 0
	closingEpoch = -1
)

// shareSessions holds the share sessions of a node (KIP-932). It is safe for concurrent use.
//
// Locks belong to a member, and not to one of its sessions. The requests of a member and the release of its records
// therefore take turns, even across connections. Otherwise the end of an old session could release the records of a
// new one.
type shareSessions struct {
	queues *queue.Service

	mu       sync.Mutex
	sessions map[queue.Member]*shareSession // guarded by mu; a closed session remains until its last turn has ended
	bytes    int                            // guarded by mu
	stopped  bool                           // guarded by mu
}

// shareSession is the state of one member on this node. A new session of that member reuses it.
type shareSession struct {
	member queue.Member
	user   string

	// These fields are guarded by shareSessions.mu.
	conn  *conn // the connection that opened the session
	epoch int32 // the epoch of the next request, or closingEpoch
	bytes int
	last  *shareTurn
	idle  *time.Timer // nil during a turn

	// Only the current turn uses these fields.
	locks      *queue.Session
	partitions map[sharePartitionKey]shareReport
}

// shareTurn is the exclusive use of a session.
type shareTurn struct {
	*shareSession
	// interrupt asks the holder to end the turn soon.
	interrupt func()
	done      chan struct{}
	// closes is set if the session's records are released at the end of the turn, and lost if the client did not ask for it.
	closes, lost bool
}

// shareCaller identifies the sender of a request.
type shareCaller struct {
	member queue.Member
	user   string
	conn   *conn
}

func newShareSessions(queues *queue.Service) *shareSessions {
	return &shareSessions{queues: queues, sessions: make(map[queue.Member]*shareSession)}
}

func (s *shareSessions) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions)
}

// begin checks the epoch of a request, and returns its turn or an error code. It interrupts the member's previous
// request, which the client has abandoned if it is still running. The caller must pass the turn to end.
func (s *shareSessions) begin(from shareCaller, epoch int32, interrupt func()) (*shareTurn, int16) {
	s.mu.Lock()
	ss, code := s.advanceLocked(from, epoch)
	if code != 0 {
		s.mu.Unlock()
		return nil, code
	}
	return s.takeTurnAndUnlock(ss, interrupt), 0
}

func (s *shareSessions) advanceLocked(from shareCaller, epoch int32) (*shareSession, int16) {
	ss := s.sessions[from.member]
	switch {
	case ss != nil && ss.user != from.user && ss.conn != from.conn: // Whoever may describe the group knows its member ids.
		return nil, codeGroupAuthorization
	case epoch == openingEpoch:
		return s.openLocked(from)
	case ss == nil || ss.epoch == closingEpoch:
		return nil, codeShareSessionNotFound
	case epoch == closingEpoch:
		ss.epoch = closingEpoch
	case epoch != ss.epoch:
		return nil, codeInvalidShareSessionEpoch
	default:
		ss.epoch = epoch%math.MaxInt32 + 1
	}
	return ss, 0
}

func (s *shareSessions) openLocked(from shareCaller) (*shareSession, int16) {
	ss := s.sessions[from.member]
	switch {
	case ss != nil:
		delete(ss.conn.shareSessions, ss)
	case len(s.sessions) >= maxShareSessions:
		return nil, codeShareSessionLimit
	default:
		ss = &shareSession{member: from.member, user: from.user}
		s.sessions[ss.member] = ss
	}
	ss.conn, ss.epoch = from.conn, 1
	if ss.conn.shareSessions == nil {
		ss.conn.shareSessions = make(map[*shareSession]struct{})
	}
	ss.conn.shareSessions[ss] = struct{}{}
	return ss, 0
}

// takeTurnAndUnlock queues a turn, unlocks mu, and waits for the earlier turns.
func (s *shareSessions) takeTurnAndUnlock(ss *shareSession, interrupt func()) *shareTurn {
	previous, t := ss.last, &shareTurn{shareSession: ss, interrupt: interrupt, done: make(chan struct{}), closes: ss.epoch == closingEpoch}
	if ss.idle != nil {
		ss.idle.Stop()
	}
	ss.last, ss.idle = t, nil
	s.mu.Unlock()
	if previous != nil {
		previous.interrupt()
		<-previous.done
	}
	if ss.locks == nil {
		ss.locks, ss.partitions = s.queues.NewSession(ss.member), make(map[sharePartitionKey]shareReport)
	}
	return t
}

// end ends a turn. It first releases the records of a closed session, even if ctx is canceled.
func (s *shareSessions) end(ctx context.Context, t *shareTurn, lockDuration time.Duration) {
	defer close(t.done)
	ctx = context.WithoutCancel(ctx)
	if t.closes {
		s.release(ctx, t)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case t.last != t:
	case t.closes:
		s.bytes -= t.bytes
		delete(s.sessions, t.member)
		delete(t.conn.shareSessions, t.shareSession)
	default:
		t.idle = time.AfterFunc(lockDuration+shareIdleTimeout, func() { // disconnect waits for this turn too
			s.dropIf(ctx, t.shareSession, func() bool { return t.last == t })
		})
	}
}

func (s *shareSessions) release(ctx context.Context, t *shareTurn) {
	s.mu.Lock()
	skip := s.stopped && t.lost
	s.mu.Unlock()
	if !skip {
		ctx, cancel := context.WithTimeout(ctx, shareReleaseTimeout)
		defer cancel()
		t.locks.Close(ctx, t.lost)
	}
	t.locks, t.partitions = nil, nil
}

// resize accounts for the current partitions of a session. If they exceed a limit, it returns false and makes the turn
// close the session.
func (s *shareSessions) resize(t *shareTurn) bool {
	bytes := len(t.member.Group) + len(t.partitions)*sessionPartitionBytes
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(t.partitions) > maxSharePartitions || s.bytes-t.bytes+bytes > maxShareSessionBytes {
		t.closes, t.lost, t.epoch = true, true, closingEpoch
		return false
	}
	s.bytes, t.bytes = s.bytes-t.bytes+bytes, bytes
	return true
}

// dropIf closes a session without a request from its client. It calls abandoned with mu held.
func (s *shareSessions) dropIf(ctx context.Context, ss *shareSession, abandoned func() bool) {
	s.mu.Lock()
	if s.sessions[ss.member] != ss || !abandoned() {
		s.mu.Unlock()
		return
	}
	ss.epoch = closingEpoch
	t := s.takeTurnAndUnlock(ss, func() {})
	t.lost = true
	s.end(ctx, t, 0)
}

// disconnect closes the sessions that a connection has opened, and waits until their records are released.
func (s *shareSessions) disconnect(ctx context.Context, c *conn) {
	s.mu.Lock()
	sessions := slices.Collect(maps.Keys(c.shareSessions))
	s.mu.Unlock()
	for _, ss := range sessions {
		s.dropIf(ctx, ss, func() bool { return ss.conn == c })
	}
}

// stop leaves the records of the sessions that end from now on to the next leader. Unlike a release, that leader does
// not count their deliveries, which have failed because of the node.
func (s *shareSessions) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopped = true
}
