package connlimit

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// rejectionMemory is how long a limit counts as reached after a rejection, so that a node that hovers at a limit is
// reported steadily. It is also the minimum time between a listener's log messages.
const rejectionMemory = 10 * time.Second

// Values of the limit label.
const (
	limitOpenFiles = "open_files"
	limitTotal     = "max_connections"
	limitPerHost   = "max_connections_per_host"
)

// Gate applies a node's limits to the connections of its clients, and knows which limits are reached. It is safe for
// concurrent use.
type Gate struct {
	total, perHost int
	log            *slog.Logger
	rejected       prometheus.Counter

	mu    sync.Mutex
	ports []*Port
	last  map[string]rejection // the latest rejection, by limit
}

type rejection struct {
	time time.Time
	text string
}

// NewGate returns a gate with the limits for each listener, in total and per host. 0 means unlimited. reg may be nil.
func NewGate(total, perHost int, log *slog.Logger, reg prometheus.Registerer) *Gate {
	f := promauto.With(reg)
	g := &Gate{total: total, perHost: perHost, log: log, last: make(map[string]rejection)}
	g.rejected = f.NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_connections_refused_total",
		Help: "Total number of client connections rejected because a connection or file descriptor limit was reached.",
	})
	for _, limit := range []string{limitOpenFiles, limitTotal, limitPerHost} {
		f.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "streamhouse_connection_limit_reached", ConstLabels: prometheus.Labels{"limit": limit},
			Help: "Whether the node rejects new client connections because of a limit (1 if it does, otherwise 0).",
		}, func() float64 {
			if g.describe(limit) != "" {
				return 1
			}
			return 0
		})
	}
	return g
}

// Problem names the limits at which the node rejects new connections from every host, or returns "". It omits the limit
// per host, which exists so that one client's mistake is not the cluster's problem.
func (g *Gate) Problem() string {
	var problems []string
	for _, limit := range []string{limitOpenFiles, limitTotal} {
		if text := g.describe(limit); text != "" {
			problems = append(problems, text)
		}
	}
	return strings.Join(problems, "; ")
}

// describe returns "" unless a limit is reached now, or has just caused a rejection.
func (g *Gate) describe(limit string) string {
	if limit == limitOpenFiles {
		if files, reached := onlyReserveLeft(); reached {
			return openFilesText(files)
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, p := range g.ports {
		if limit == limitTotal && p.limiter.Full() {
			return p.totalText()
		}
	}
	if last, ok := g.last[limit]; ok && time.Since(last.time) < rejectionMemory {
		return last.text
	}
	return ""
}

func openFilesText(limit uint64) string {
	return fmt.Sprintf("the process is close to its limit of %d open files", limit)
}

// Port returns the part of the gate for the listener at addr. The connections of a monitoring port may use a few of the
// reserved file descriptors.
func (g *Gate) Port(addr net.Addr, monitoring bool) *Port {
	p := &Port{gate: g, addr: addr, limiter: Limiter{Total: g.total, PerHost: g.perHost}}
	if monitoring {
		p.spareDescriptors = monitoringDescriptors
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.ports = append(g.ports, p)
	return p
}

func (g *Gate) record(limit, text string) {
	g.rejected.Inc()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last[limit] = rejection{time.Now(), text}
}

// Port admits the connections of one listener. Only one goroutine may use it.
type Port struct {
	gate             *Gate
	addr             net.Addr
	limiter          Limiter
	spareDescriptors uint64
	lastLogged       time.Time
}

// Admit counts a new connection until release is called. It returns false, and records the rejection, if the connection
// exceeds a limit or uses a reserved file descriptor. The caller must then close it.
func (p *Port) Admit(c net.Conn) (release func(), ok bool) {
	release, limit, problem := p.check(c)
	if release != nil {
		return release, true
	}
	p.gate.record(limit, problem)
	if time.Since(p.lastLogged) >= rejectionMemory {
		p.lastLogged = time.Now()
		p.gate.log.Warn("rejecting client connections", "listener", p.addr.String(), "from", c.RemoteAddr().String(), "error", problem)
	}
	return nil, false
}

// check returns either the function that releases a connection, or the name and a description of the limit that it
// exceeds.
func (p *Port) check(c net.Conn) (release func(), limit, problem string) {
	if files, uses := usesReserve(c, p.spareDescriptors); uses {
		return nil, limitOpenFiles, openFilesText(files)
	}
	release, err := p.limiter.Admit(c.RemoteAddr())
	switch {
	case err == nil:
		return release, "", ""
	case errors.Is(err, ErrHostLimit) && !p.limiter.Full():
		return nil, limitPerHost, fmt.Sprintf("%v; see --max-connections-per-host", err)
	default:
		return nil, limitTotal, p.totalText()
	}
}

func (p *Port) totalText() string {
	return fmt.Sprintf("its listener %s has reached the limit of %d connections (--max-connections)", p.addr, p.limiter.Total)
}
