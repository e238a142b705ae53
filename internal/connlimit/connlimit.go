// Package connlimit limits the number of connections, in total and per host, so that one host cannot lock out the
// others.
package connlimit

import (
	"errors"
	"fmt"
	"net"
	"sync"
)

// ErrHostLimit means that a host has reached its own limit, which does not affect the other hosts.
var ErrHostLimit = errors.New("too many connections from this host")

// Limiter counts open connections. The zero value has no limits. It is safe for concurrent use.
type Limiter struct {
	// Total and PerHost are the limits. 0 means unlimited.
	Total, PerHost int

	mu     sync.Mutex
	open   int
	byHost map[string]int
}

// Admit counts a connection until release is called. release is idempotent. If a limit has been reached, Admit returns
// an error that names it.
func (l *Limiter) Admit(from net.Addr) (release func(), err error) {
	host, _, _ := net.SplitHostPort(from.String()) // addresses without a host all count as one host
	return l.AdmitHost(host)
}

// AdmitHost is like Admit, but takes the host, or another name by which the caller groups its clients.
func (l *Limiter) AdmitHost(host string) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.PerHost > 0 && l.byHost[host] >= l.PerHost:
		return nil, fmt.Errorf("%w; the limit is %d per host", ErrHostLimit, l.PerHost)
	case l.fullLocked():
		return nil, fmt.Errorf("too many connections to this port; the limit is %d per port", l.Total)
	case l.byHost == nil:
		l.byHost = make(map[string]int)
	}
	l.open++
	l.byHost[host]++
	return sync.OnceFunc(func() { l.release(host) }), nil
}

// Full reports whether Admit would reject every host.
func (l *Limiter) Full() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.fullLocked()
}

func (l *Limiter) fullLocked() bool { return l.Total > 0 && l.open >= l.Total }

func (l *Limiter) release(host string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open--
	if l.byHost[host]--; l.byHost[host] == 0 {
		delete(l.byHost, host)
	}
}
