package group

import (
	"maps"
	"sync"
	"time"
)

const (
	// sessionTick is how often a coordinator checks for expired sessions.
	sessionTick = 250 * time.Millisecond
	// inheritedGrace extends the sessions that a new coordinator takes over. Until its lease expired, the previous
	// coordinator may have acknowledged heartbeats that the new one does not know about.
	inheritedGrace = 2 * time.Second
	// directCommitMemory is how long a coordinator remembers that a member has sent it a commit. It exceeds the time for
	// which a connection between two nodes survives without a response.
	directCommitMemory = 2 * time.Minute
)

// memberKey identifies a member of a group.
type memberKey struct{ group, member string }

// session is the coordinator's non-replicated state for a member.
type session struct {
	lastSeen time.Time
	sequence int64
	// revokingSince is when the member was first seen with partitions to release, or zero if it has none.
	revokingSince time.Time
	// ended is set from the expiry of the session until the member has been removed. The member's heartbeats are
	// rejected in the meantime, so that it cannot believe that it still owns partitions.
	ended bool
	// released is set when the member tries to rejoin after its session ended. The attempt proves that the member has
	// released its partitions.
	released bool
	// revokeTimedOut is set if the session ended because the member did not revoke partitions in time.
	revokeTimedOut bool
	// invited is set from when the coordinator issues a member id to a classic client until that client joins.
	invited bool
	// displaced is set once a static member has found that a classic member has taken its instance id.
	displaced bool
	// consumer is set for a Kafka member after its first successful heartbeat on this coordinator.
	consumer *consumerCache
}

// sessions holds the sessions of all members that this replica coordinates. They are not replicated, so a new
// coordinator gives every member a full session timeout. It is safe for concurrent use.
type sessions struct {
	mu  sync.Mutex
	all map[memberKey]*session // guarded by mu
	// directCommits has the time of each Kafka member's last commit that was not forwarded. Unlike all, it includes the
	// members of classic groups. It is guarded by mu.
	directCommits map[memberKey]time.Time
}

func newSessions() *sessions {
	return &sessions{all: make(map[memberKey]*session), directCommits: make(map[memberKey]time.Time)}
}

// knownMember is a member in the replicated state.
type knownMember struct {
	key  memberKey
	spec Spec
	// revoking is set while the member's rebalance timeout runs: it must release partitions or, in the classic protocol,
	// rejoin.
	revoking bool
}

// timeout returns the member's session timeout.
func (m knownMember) timeout() time.Duration {
	return time.Duration(m.spec.SessionTimeoutMs) * time.Millisecond
}

// reset discards all sessions and starts new ones for the given members.
func (s *sessions) reset(members []knownMember, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.all)
	clear(s.directCommits)
	for _, m := range members {
		s.all[m.key] = &session{lastSeen: now}
	}
}

// touch records a heartbeat. An error means that the heartbeat must be rejected. The error is ErrFencedEpoch if the
// session has ended or a newer heartbeat was seen, and ErrLeaving for a join before the member's removal is committed.
func (s *sessions) touch(key memberKey, epoch int32, sequence int64, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.touchLocked(key, epoch, sequence, now)
}

// touchNext records a Kafka heartbeat, which has no sequence of its own. It generates and returns a sequence that is
// higher than both storedSequence and the session's previous sequence.
func (s *sessions) touchNext(key memberKey, epoch int32, storedSequence int64, now time.Time) (sequence int64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sequence = storedSequence + 1
	if sess := s.all[key]; sess != nil {
		sequence = max(sequence, sess.sequence+1)
	}
	return sequence, s.touchLocked(key, epoch, sequence, now)
}

func (s *sessions) touchLocked(key memberKey, epoch int32, sequence int64, now time.Time) error {
	sess := s.all[key]
	if sess == nil {
		sess = &session{}
		s.all[key] = sess
	}
	if sequence < sess.sequence {
		return ErrFencedEpoch
	}
	if sess.ended {
		return sess.rejectAfterEnd(epoch, sequence)
	}
	sess.sequence = sequence
	if now.After(sess.lastSeen) {
		sess.lastSeen = now
	}
	return nil
}

// admitCommit reports whether a Kafka member's commit may be stored. A member that has found this coordinator no longer
// uses the previous one. A commit that arrives from there afterward was delayed between the nodes, and would overwrite
// a later one. Kafka's commits have no sequence that would reveal this.
func (s *sessions) admitCommit(key memberKey, forwarded bool, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if forwarded {
		return s.directCommits[key].IsZero()
	}
	s.directCommits[key] = now
	return true
}

// get returns a copy of a member's session, or the zero value if it has none.
func (s *sessions) get(key memberKey) session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sess := s.all[key]; sess != nil {
		return *sess
	}
	return session{}
}

// update changes a member's session, if it has one.
func (s *sessions) update(key memberKey, change func(*session)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if sess := s.all[key]; sess != nil {
		change(sess)
	}
}

// invite records that a member id was issued.
func (s *sessions) invite(key memberKey, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all[key] = &session{lastSeen: now, invited: true}
}

// forget discards a session, so that the member gets a full one when it next appears in the replicated state.
func (s *sessions) forget(key memberKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, key)
}

// rejectAfterEnd rejects a heartbeat for an ended session. A join that is newer than all earlier heartbeats proves that
// the member has released its partitions.
func (sess *session) rejectAfterEnd(epoch int32, sequence int64) error {
	if epoch != 0 {
		return ErrFencedEpoch
	}
	if sequence > sess.sequence {
		sess.sequence, sess.released = sequence, true
	}
	return ErrLeaving
}

// hasEnded reports whether a member's session has ended, so that its heartbeats are rejected.
func (s *sessions) hasEnded(key memberKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sess := s.all[key]
	return sess != nil && sess.ended
}

// markRemoved lets a member rejoin after its removal has been committed.
func (s *sessions) markRemoved(key memberKey, now time.Time) {
	s.update(key, func(sess *session) { *sess = session{lastSeen: now, sequence: sess.sequence} })
}

// remaining returns the time until a member's session expires, or 0 if it already has.
func (s *sessions) remaining(m knownMember, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	sess := s.all[m.key]
	if sess == nil {
		return m.timeout()
	}
	return max(sess.lastSeen.Add(m.timeout()).Sub(now), 0)
}

// expired ends the sessions of members that exceeded their session timeout or rebalance timeout, and returns the
// members to remove. It also drops the sessions of clients that are no longer members.
//
// A member is returned only once it has certainly released its partitions: either its session has also expired by the
// member's own clock, or it has tried to rejoin after being fenced. A member whose removal failed is returned again.
func (s *sessions) expired(members []knownMember, now time.Time) []knownMember {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []knownMember
	live := make(map[memberKey]bool, len(members))
	for _, m := range members {
		live[m.key] = true
		sess := s.all[m.key]
		if sess == nil {
			sess = &session{lastSeen: now}
			s.all[m.key] = sess
		}
		if sess.expire(m, now) {
			out = append(out, m)
		}
	}
	for key, sess := range s.all {
		switch {
		case live[key]:
		case sess.ended: // a removal with an unknown outcome has succeeded
			*sess = session{lastSeen: now, sequence: sess.sequence}
		case now.Sub(sess.lastSeen) > time.Minute: // keep recent sessions, because a joining member has a session before it is in the replicated state
			delete(s.all, key)
		}
	}
	maps.DeleteFunc(s.directCommits, func(_ memberKey, last time.Time) bool { return now.Sub(last) > directCommitMemory })
	return out
}

// expire ends the session if it has timed out, and reports whether the member should be removed.
func (sess *session) expire(m knownMember, now time.Time) bool {
	switch {
	case !m.revoking:
		sess.revokingSince = time.Time{}
	case sess.revokingSince.IsZero():
		sess.revokingSince = now
	}
	timedOut := now.Sub(sess.lastSeen) > m.timeout()
	revokeOverdue := !sess.revokingSince.IsZero() && now.Sub(sess.revokingSince) > time.Duration(m.spec.RebalanceTimeoutMs)*time.Millisecond
	sess.revokeTimedOut = sess.revokeTimedOut || revokeOverdue && !sess.ended
	sess.ended = sess.ended || timedOut || revokeOverdue
	return sess.ended && (timedOut || sess.released)
}
