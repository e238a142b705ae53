package broker

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// Broker serves client requests on any node. It is safe for concurrent use.
type Broker struct {
	cfg        Config
	log        *slog.Logger
	meta       locate.Metadata
	locator    *locate.Locator
	reader     *fetch.Reader
	auth       *auth.Authorizer
	router     *routing.Router
	watermarks *routing.Watermarks
	ids        producerIDs
	metrics    *Metrics
	tracer     tracing.Tracer
}

// New returns a Broker. It starts no goroutines.
func New(cfg Config) (*Broker, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	b := &Broker{
		cfg:        cfg,
		log:        cfg.Logger.With("logger", "broker"),
		meta:       cfg.Metadata,
		locator:    locate.New(cfg.NodeID, cfg.Metadata, cfg.Auth, cfg.Router, cfg.Alive),
		auth:       cfg.Auth,
		ids:        producerIDs{allocating: make(chan struct{}, 1)},
		router:     cfg.Router,
		watermarks: routing.NewWatermarks(),
		metrics:    cfg.Metrics,
		tracer:     tracing.New(cfg.TracerProvider),
	}
	b.reader = fetch.New(fetch.Config{
		NodeID: cfg.NodeID, Metadata: b.meta, Auth: b.auth, Router: b.router, Locator: b.locator, History: cfg.History,
		Pages: cfg.Pages, Watermarks: b.watermarks, MaxRequestBytes: cfg.MaxRequestBytes,
		CountBytes: cfg.CountBytes, CountRecords: b.countConsumed, Tracer: b.tracer,
	})
	return b, nil
}

const (
	// syncDelay is the minimum time between two updates of the per-topic series, so that metadata changes are batched.
	syncDelay = 100 * time.Millisecond
	// watermarkSweepInterval is how often Run drops the cached high watermarks of deleted partitions. A sweep visits
	// the whole cache.
	watermarkSweepInterval = time.Minute
)

// Run adds and removes metric series as topics and consumer groups come and go. It returns nil when ctx is done.
// Requests are served even if Run is not running.
func (b *Broker) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.syncGroupSeries(ctx) })
	sweep := time.NewTicker(watermarkSweepInterval)
	defer sweep.Stop()
	for {
		changed := b.meta.Watch()
		b.syncTopics()
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-sweep.C:
			b.watermarks.Sync(b.meta.View)
		}
		_ = pause.For(ctx, syncDelay) // the select above handles cancellation
	}
}

// View returns the latest metadata that this node has applied. A listener must check the caller's permission with Auth
// before it reveals a topic from the view.
func (b *Broker) View() *fsm.View { return b.meta.View() }

// Auth returns the authorizer that the broker uses.
func (b *Broker) Auth() *auth.Authorizer { return b.auth }

// Locator returns the locator that the broker uses.
func (b *Broker) Locator() *locate.Locator { return b.locator }

// Reader returns the component that serves reads.
func (b *Broker) Reader() *fetch.Reader { return b.reader }

// Registry returns the schema registry.
func (b *Broker) Registry() *registry.Registry { return b.cfg.Registry }
