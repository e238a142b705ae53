package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/sync/singleflight"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Metadata is the host's interface to the metadata group, implemented by *metadata.Group.
type Metadata = shard.Metadata

// Config configures a Host.
type Config struct {
	// MetricsTopics selects the topics that have their own series.
	MetricsTopics topiclabel.Filter
	// MetricsLagSeries limits the series of each metric of consumer lag. Zero means no limit.
	MetricsLagSeries int
	// OnAppend is called for each batch that this node commits as a leader. It may be nil, and must not block.
	OnAppend func(partitionID uint64, bytes int)
	// NodeID is the id of this node.
	NodeID string
	// Dir holds a directory for each replica: <dir>/<shard>/<ULID of the replica>.
	Dir string
	// RaftAddr is this node's advertised Raft address.
	RaftAddr string
	Metadata Metadata
	// MetadataReplica is this node's replica of the metadata group, whose leadership the host yields like those of shards.
	MetadataReplica *replica.Replica
	Peers           routing.Peers
	// Alive reports whether a node is up and not shutting down. It must not block.
	Alive func(nodeID string) bool
	// Fitness returns what a node has announced about its fitness to lead. It must not block.
	Fitness func(nodeID string) fitness.State
	// Transport carries the Raft groups of this node.
	Transport *transport.Transport
	Uploads   shard.Uploader
	// UploadConnections, Scheduler and CommitDelay are passed to each shard; see shard.Config. They may be nil.
	UploadConnections func() int
	Scheduler         *upload.Scheduler
	CommitDelay       *shard.CommitDelay
	// AwaitClock is passed to each shard; see shard.Config. It may be nil.
	AwaitClock func(ctx context.Context)
	// Timeouts are the Raft timeouts of the shards.
	Timeouts replica.Timeouts
	shard.Settings
	// Groups backs up the committed offsets of consumer groups to the object store. It may be nil.
	Groups shard.GroupBackups
	// GroupSource checks mirrored consumer groups at their source. It may be nil.
	GroupSource group.Source
	// Queues reads records and writes dead letters for queues. It may be nil.
	Queues share.Node
	// LogWrites records metrics for the writes to the shards' logs. It may be nil.
	LogWrites *raftlog.WriteMonitor
	// Disk performs the file operations of the shards' logs. The default is raftlog.OSDisk.
	Disk raftlog.Disk
	// Events receives the elections, repairs and rebalances in the shards. It may be nil.
	Events *events.Log
	// Fatal shuts down the node. It must not block.
	Fatal      func(error)
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// TracerProvider may be nil.
	TracerProvider trace.TracerProvider
}

// reconcileInterval is the interval at which the host reconciles even if the metadata has not changed, so that it discards
// removed replicas and retries failed steps.
const reconcileInterval = time.Second

// requestTimeout limits one request to the metadata group or to other replicas. The host retries failed requests.
const requestTimeout = 5 * time.Second

// Host runs the shard replicas that the metadata assigns to this node. It is safe for concurrent use.
type Host struct {
	scrapeReads singleflight.Group // see watermarkLookup.appliedIndex

	cfg     Config
	log     *slog.Logger
	budget  *shard.Budget
	uploads shard.UploadMemory
	metrics *shard.Metrics
	// leaders carries the requests that shards send to each other for transactions. Run sets it.
	leaders shard.Leaders
	// discarded holds the retired shards of which this node has no files left. Only Run uses it.
	discarded map[uint32]bool

	mu       sync.RWMutex
	running  map[uint32]*runningReplica
	reopen   map[uint32]string // ids of the replicas to close and reopen, by shard
	unopened map[uint32]error  // why the replicas that should run could not be opened, by shard
}

// runningReplica is an open replica and the goroutine that runs it.
type runningReplica struct {
	replicaID string
	shard     *shard.Shard
	cancel    context.CancelFunc
	done      chan struct{} // closed when Run has returned
	memory    memoryUse
}

// New returns a host. No replica starts until Run is called.
func New(cfg Config) *Host {
	log := cfg.Logger
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	h := &Host{
		cfg:     cfg,
		log:     log.With("logger", "shards"),
		budget:  shard.NewBudget(cfg.Dir, cfg.LogMaxBytes, cfg.DiskMinFree),
		uploads: shard.NewUploadMemory(cfg.Settings),
		metrics: shard.NewMetrics(cfg.Registerer).WithTopics(cfg.MetricsTopics).OnAppend(cfg.OnAppend),
		running: make(map[uint32]*runningReplica),
		reopen:  make(map[uint32]string),

		discarded: make(map[uint32]bool),
	}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(newShardsCollector(h))
	}
	return h
}

// Get returns this node's running replica of a shard.
func (h *Host) Get(number uint32) (*shard.Shard, bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	running, ok := h.running[number]
	if !ok {
		return nil, false
	}
	return running.shard, true
}

// Local implements routing.Replicas. It reports a replica as absent until it has been added to its Raft group, because
// before then the replica cannot know the leader.
func (h *Host) Local(number uint32) (routing.Replica, bool) {
	sh, ok := h.Get(number)
	if !ok || !sh.Replica().InGroup() {
		return nil, false
	}
	return sh, true
}

var _ routing.Replicas = (*Host)(nil)

// CheckWritable returns the reason why this node rejects records, or nil. The reason is shard.ErrLogFull,
// shard.ErrDiskFull or a disk error. It returns nil until Run has created the shards' directory.
func (h *Host) CheckWritable() error {
	err := h.budget.Check()
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// DiskUsage returns the size of the node's disk and of the logs on it. It is zero if the disk cannot be queried.
func (h *Host) DiskUsage() routing.DiskUsage {
	space, err := disk.StatSpace(h.cfg.Dir)
	if err != nil {
		return routing.DiskUsage{}
	}
	return routing.DiskUsage{TotalBytes: space.Size, FreeBytes: space.Free, LogBytes: h.budget.LogBytes()}
}

// ShardLimits returns the usage of the limits of the shards that this node leads, sorted by shard. It omits unused limits.
func (h *Host) ShardLimits() (limits []routing.ShardLimit) {
	for _, sh := range h.All() {
		if sh.LedTerm() == 0 {
			continue
		}
		for _, u := range sh.LimitUsage() {
			if u.Used > 0 {
				limits = append(limits, routing.ShardLimit{Shard: sh.Number(), Usage: u})
			}
		}
	}
	slices.SortStableFunc(limits, func(a, b routing.ShardLimit) int { return cmp.Compare(a.Shard, b.Shard) })
	return limits
}

// All returns the running replicas.
func (h *Host) All() []*shard.Shard {
	h.mu.RLock()
	defer h.mu.RUnlock()
	all := make([]*shard.Shard, 0, len(h.running))
	for _, running := range h.running {
		all = append(all, running.shard)
	}
	return all
}

// Run starts and stops replicas as the metadata changes. When ctx is done, it stops all replicas and returns.
func (h *Host) Run(ctx context.Context) error {
	leaders, err := routing.New(routing.Config{NodeID: h.cfg.NodeID, View: h.cfg.Metadata.View, Replicas: h, Peers: h.cfg.Peers})
	if err != nil {
		return err
	}
	h.leaders = leaders
	if err := os.MkdirAll(h.cfg.Dir, 0o750); err != nil {
		return fmt.Errorf("create shard directory: %w", err)
	}
	defer h.stopAll()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { h.yieldLeaderships(ctx) })
	var lastCheck time.Time // time of the last check for leftovers
	for {
		changed := h.cfg.Metadata.Watch()
		h.reconcile(ctx)
		h.shareMemory()
		if time.Since(lastCheck) >= leftoverCheckInterval {
			lastCheck = time.Now()
			h.metrics.ForgetPartitions(h.cfg.Metadata.View)
			if err := h.discardLeftovers(ctx); err != nil && ctx.Err() == nil {
				h.log.Warn("failed to remove the files of previous replicas; retrying", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-time.After(pause.Aligned(reconcileInterval)):
		}
	}
}

// HandOver transfers the leadership of every shard that this node leads to another replica, if there is one.
func (h *Host) HandOver(ctx context.Context) {
	var wg sync.WaitGroup
	for _, sh := range h.All() {
		if !sh.Replica().IsLeader() {
			continue
		}
		wg.Go(func() {
			if err := sh.Replica().HandOver(ctx); err != nil {
				h.log.Warn("failed to transfer shard leadership", "shard", sh.Number(), "error", err)
			}
		})
	}
	wg.Wait()
}

func (h *Host) dir(number uint32, replicaID string) string {
	_, id, _ := strings.Cut(replicaID, "/")
	return filepath.Join(h.shardDir(number), id)
}

func (h *Host) shardDir(number uint32) string {
	return filepath.Join(h.cfg.Dir, strconv.FormatUint(uint64(number), 10))
}

func (h *Host) shardConfig(view *fsm.View, number uint32, replicaID string) shard.Config {
	checkpointBytes, retainBytes := h.logLimits(view)
	settings := h.cfg.Settings
	settings.CheckpointBytes = checkpointBytes
	settings.TailBytes /= h.replicaCount(view) // initial share; shareMemory adjusts it
	return shard.Config{
		Shard:       number,
		ClusterID:   view.ClusterID(),
		NodeID:      h.cfg.NodeID,
		Groups:      h.cfg.Groups,
		GroupSource: h.cfg.GroupSource, Queues: h.cfg.Queues,
		Leaders: h.leaders,
		Replica: replica.Config{
			Dir: h.dir(number, replicaID), Group: transport.Shard(number), ID: replicaID, Addr: h.cfg.RaftAddr,
			Store: replica.WAL, Transport: h.cfg.Transport, Timeouts: h.cfg.Timeouts, Logger: h.cfg.Logger,
			Fatal: h.cfg.Fatal, Reopen: func(error) { h.reopenLater(number, replicaID) }, RetainBytes: retainBytes, LogCacheBytes: max(settings.TailBytes, minLogCacheBytes),
			Writes: h.cfg.LogWrites, Disk: h.cfg.Disk, Events: h.cfg.Events, SuccessorRank: h.successorRank, Fitness: h.cfg.Fitness,
		},
		Metadata: h.cfg.Metadata, Uploads: h.cfg.Uploads, Budget: h.budget, Metrics: h.metrics, AwaitClock: h.cfg.AwaitClock,
		UploadConnections: h.cfg.UploadConnections, UploadMemory: h.uploads, Scheduler: h.cfg.Scheduler, CommitDelay: h.cfg.CommitDelay,
		Settings: settings, Events: h.cfg.Events, Logger: h.cfg.Logger, TracerProvider: h.cfg.TracerProvider,
	}
}

// run starts a replica. Canceling ctx does not stop the replica; it runs until stop is called.
func (h *Host) run(ctx context.Context, number uint32, replicaID string, sh *shard.Shard) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	running := &runningReplica{replicaID: replicaID, shard: sh, cancel: cancel, done: make(chan struct{}), memory: h.initialUse()}
	go func() { // stop waits for this goroutine
		defer close(running.done)
		if err := sh.Run(ctx); err != nil {
			h.cfg.Fatal(err)
		}
	}()
	h.mu.Lock()
	h.running[number] = running
	h.mu.Unlock()
	h.log.Info("started replica", "shard", number, "replica", replicaID)
}

func (h *Host) stop(number uint32, running *runningReplica) error {
	h.mu.Lock()
	delete(h.running, number)
	h.mu.Unlock()
	running.cancel()
	<-running.done
	return running.shard.Close()
}

func (h *Host) stopAll() {
	h.mu.RLock()
	all := maps.Clone(h.running)
	h.mu.RUnlock()
	var wg sync.WaitGroup
	for n, running := range all {
		wg.Go(func() {
			if err := h.stop(n, running); err != nil {
				h.log.Error("failed to close replica", "shard", n, "error", err)
			}
		})
	}
	wg.Wait()
}
