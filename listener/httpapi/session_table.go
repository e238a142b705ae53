package httpapi

import (
	"crypto/rand"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/auth"
)

const (
	sessionLifetime    = 12 * time.Hour
	maxSessions        = 10_000
	maxSessionsPerUser = 32
)

// sessionKey is the hash of a session's id. Looking up the hash keeps the time of a lookup from revealing the id.
type sessionKey [sha256.Size]byte

// session is a login in a browser. It is immutable.
type session struct {
	key         sessionKey
	user        string
	credentials auth.Credentials
	expires     time.Time
}

// sessionTable holds the sessions of one node in memory. It is safe for concurrent use.
type sessionTable struct {
	// valid reports whether the credentials of a login are still accepted.
	valid func(auth.Credentials) bool

	mu  sync.Mutex
	all map[sessionKey]*session
}

// add creates a session and returns its secret id. A user with too many sessions loses the oldest of them, and not
// those of other users. Only if hundreds of users fill the table is the oldest session of any user evicted.
func (t *sessionTable) add(user string, credentials auth.Credentials) (id string, added *session) {
	id = rand.Text()
	added = &session{key: sha256.Sum256([]byte(id)), user: user, credentials: credentials, expires: time.Now().Add(sessionLifetime)}
	t.mu.Lock()
	defer t.mu.Unlock()
	var oldest, oldestOwn *session
	own := 0
	for _, s := range t.all {
		oldest = older(oldest, s)
		if s.user == user {
			oldestOwn = older(oldestOwn, s)
			own++
		}
	}
	switch {
	case own >= maxSessionsPerUser:
		delete(t.all, oldestOwn.key)
	case len(t.all) >= maxSessions:
		delete(t.all, oldest.key)
	}
	t.all[added.key] = added
	return id, added
}

// older returns the session that expires first. a may be nil.
func older(a, b *session) *session {
	if a != nil && a.expires.Before(b.expires) {
		return a
	}
	return b
}

// find returns the valid session with an id, or nil.
func (t *sessionTable) find(id string) *session {
	if id == "" {
		return nil
	}
	return t.get(sha256.Sum256([]byte(id)))
}

// get returns the session with a key, or nil if it has expired, was removed, or has lost its credentials.
func (t *sessionTable) get(key sessionKey) *session {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.all[key]
	if s != nil && (!time.Now().Before(s.expires) || !t.valid(s.credentials)) {
		delete(t.all, key)
		return nil
	}
	return s
}

// remove ends the session with an id, if there is one.
func (t *sessionTable) remove(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, sha256.Sum256([]byte(id)))
}
