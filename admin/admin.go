package admin

import (
	"context"
	"log/slog"
	"sync"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/broker/routing"
)

// Admin combines the operations on all subjects. It serves requests on any node, and is safe for concurrent use.
type Admin struct {
	*Topics
	*Groups
	*Queues
	*Transactions
	*Cluster
	*Scaling
	*Mirrors
}

// core holds what the subjects share. They do not call each other.
type core struct {
	cfg     Config
	log     *slog.Logger
	meta    locate.Metadata
	auth    *auth.Authorizer
	router  *routing.Router
	locator *locate.Locator
	broker  *broker.Broker
	queues  *queue.Service
	charts  *charts.Cluster
}

// New returns an Admin. It starts no goroutines.
func New(cfg Config) (*Admin, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &core{
		cfg: cfg, meta: cfg.Metadata, router: cfg.Router, charts: newCharts(&cfg),
		broker: cfg.Broker, auth: cfg.Broker.Auth(), locator: cfg.Broker.Locator(),
		log: cfg.Logger.With("logger", "broker"), // operators filter their logs by this name
		queues: queue.New(queue.Config{
			NodeID: cfg.NodeID, Metadata: cfg.Metadata, Commands: cfg.Commands, Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger,
		}),
	}
	return &Admin{
		Topics: &Topics{core: c}, Groups: &Groups{core: c, lagMonitor: newLagMonitor(&cfg)},
		Transactions: &Transactions{c}, Cluster: &Cluster{core: c}, Scaling: &Scaling{c}, Mirrors: &Mirrors{c}, Queues: &Queues{c},
	}, nil
}

// QueueService returns the component that serves the consumers of queues.
func (a *Admin) QueueService() *queue.Service { return a.Cluster.queues }

// Run samples the lag of consumer groups and the rates of topics, and maintains the dead letters of queues. It returns
// nil when ctx is done. Requests are served even if Run is not running.
func (a *Admin) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { a.lagMonitor.Run(ctx) })
	wg.Go(func() { a.QueueService().Run(ctx) })
	wg.Go(func() { a.Cluster.charts.Run(ctx) })
	wg.Wait()
	return nil
}
