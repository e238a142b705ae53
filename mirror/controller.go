package mirror

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// leaderCheckInterval is how often a node with mirrors checks whether it leads the metadata group.
const leaderCheckInterval = 500 * time.Millisecond

// Config configures a Controller. NodeID, Metadata, Commands, Router and Sources are required.
type Config struct {
	NodeID   string
	Metadata locate.Metadata
	Commands metadata.Proposer
	// Router reaches the other nodes and the coordinators of consumer groups.
	Router *routing.Router
	// Sources holds the node's connections to sources. The Controller closes those of deleted mirrors.
	Sources *source.Pool
	// Registry receives the copied schemas. It is required for mirrors that copy a schema registry.
	Registry *registry.Registry
	// MaxRecordBytes is this node's limit on the size of a record.
	MaxRecordBytes int
	// Problems returns the errors that this node's copier is retrying.
	Problems func() []copier.Problem
	// Alive reports whether another node is worth asking. If it is nil, none is asked.
	Alive func(nodeID string) bool
	// CheckClock returns an error if this node's clock is not trustworthy. It may be nil.
	CheckClock func(ctx context.Context) error
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Controller serves requests about mirrors, and supervises them while its node leads the metadata group. It checks no
// permissions. It is safe for concurrent use.
type Controller struct {
	cfg  Config
	meta locate.Metadata
	log  *slog.Logger

	mu          sync.Mutex
	supervisors map[string]supervision // by the mirror's ID
	// reservedLoggedAt is the time of the last warning about a reserved name.
	reservedLoggedAt time.Time
}

// supervision is a running supervisor.
type supervision struct {
	supervisor *supervisor
	// spec is the one with which it started, and done is closed when it has returned.
	spec *metav1.MirrorSpec
	done chan struct{}
}

var _ routing.Mirrors = (*Controller)(nil)

// New returns a Controller. It starts no goroutines, and serves requests even if Run is not running.
func New(cfg Config) *Controller {
	if cfg.Problems == nil {
		cfg.Problems = func() []copier.Problem { return nil }
	}
	if cfg.Alive == nil {
		cfg.Alive = func(string) bool { return false }
	}
	c := &Controller{
		cfg: cfg, meta: cfg.Metadata, supervisors: make(map[string]supervision),
		log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "mirror"),
	}
	if cfg.Sources != nil {
		cfg.Sources.Follow(cfg.Metadata.View)
	}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(collector{c})
	}
	return c
}

// Run starts and stops supervisors until ctx is done, and then returns nil. It sets no timer while there is no mirror.
func (c *Controller) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer c.supervise(ctx, &wg, nil)
	for {
		changed, view := c.meta.Watch(), c.meta.View()
		c.cfg.Sources.Prune(view)
		var check <-chan time.Time
		var led []*fsm.Mirror
		if len(view.Mirrors()) > 0 {
			check = time.After(pause.Aligned(leaderCheckInterval))
			if leader, _ := c.meta.Leader(); leader == c.cfg.NodeID {
				led = view.Mirrors()
			}
		}
		c.supervise(ctx, &wg, led)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-check:
		}
	}
}

// supervise runs a supervisor for each of the given mirrors, and stops all others. It replaces one whose mirror was altered.
func (c *Controller) supervise(ctx context.Context, wg *sync.WaitGroup, mirrors []*fsm.Mirror) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.supervisors {
		if !slices.ContainsFunc(mirrors, func(m *fsm.Mirror) bool { return m.ID == id }) {
			s.supervisor.stop()
			delete(c.supervisors, id)
		}
	}
	for _, m := range mirrors {
		old, replaces := c.supervisors[m.ID]
		if replaces {
			if proto.Equal(old.spec, m.Spec) { // The pointer also changes when a snapshot is installed.
				continue
			}
			old.supervisor.stop()
		}
		s, done := newSupervisor(c, m), make(chan struct{})
		running, stop := context.WithCancel(ctx)
		s.stop, s.stopped, c.supervisors[m.ID] = stop, running.Done(), supervision{s, m.Spec, done}
		wg.Go(func() {
			defer close(done)
			if replaces {
				<-old.done // Otherwise an older copy could overwrite a newer one.
			}
			s.run(running)
		})
	}
}

// supervisorOf returns nil unless this node supervises the mirror.
func (c *Controller) supervisorOf(m *fsm.Mirror) *supervisor {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.supervisors[m.ID].supervisor
}
