package recovery

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// checkpointTick is how often the leader checks for changes. A topic change is backed up at the next tick,
	// unless the spacing of large backups delays it.
	checkpointTick = time.Second
	// checkpointInterval is how long changes from uploads and retention may wait for a backup. These changes are less
	// urgent than topic changes, because a recovery can find uploaded segments in the bucket. A shorter grace
	// period takes its place, because the janitor waits for a backup before it deletes an object.
	checkpointInterval = time.Minute
	// itemsPerTick spaces out the backups of a large cluster, because each backup contains all metadata. The minimum
	// interval between backups grows by one tick for every itemsPerTick partitions and deleted topics. This limits the
	// cost of backups while topics keep changing.
	itemsPerTick = 25_000
	// bytesPerTick spaces out the backups of a long history in the same way, by the size of the last backup.
	bytesPerTick = 1_000_000
	// maxSizeSpacing limits that spacing. The alert MetadataCheckpointLate fires if topic changes keep waiting for more
	// than a minute, so the limit leaves time for a tick, and for a backup that is slower than the previous one.
	maxSizeSpacing = 45 * time.Second
	// maxCheckpointBackoff limits the backoff after a failure.
	maxCheckpointBackoff = time.Minute
	// flushTimeout limits the time by which the last backup delays a shutdown.
	flushTimeout = time.Second
)

// Metadata is the part of *metadata.Group that a Checkpointer and a Guard need. It must be safe for concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// IsLeader reports whether this node leads the metadata group. It never blocks.
	IsLeader() bool
	// Leader returns the node that this node believes to be the leader. It never blocks.
	Leader() (nodeID string, ok bool)
	// Barrier waits until View includes everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
	// Propose commits a command and waits until View includes it.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Config configures a Checkpointer. Metadata and Bucket must be set.
type Config struct {
	Metadata Metadata
	Bucket   object.Bucket
	// Guard is checked before each backup. The default is a new Guard for Metadata and Bucket.
	Guard *Guard
	// Grace is the minimum time for which a backup is kept, and the time after which the janitor deletes a marked object.
	Grace time.Duration
	// OnSuperseded is called with a fatal error if the cluster was recovered without this node.
	OnSuperseded func(error)
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Checkpointer writes metadata backups to the object store while its node leads the metadata group.
type Checkpointer struct {
	cfg            Config
	log            *slog.Logger
	backupsWritten prometheus.Counter
	backupErrors   prometheus.Counter

	// last and lastAt are the metadata that this node's last backup covers, and its time. Only Run and Flush use lastAt.
	last   atomic.Pointer[fsm.View]
	lastAt time.Time
	// lastBytes is the size of that backup.
	lastBytes atomic.Int64
	// changedAt is the time of the oldest topic change that is not backed up yet, in Unix nanoseconds, or 0 if there is
	// none.
	changedAt atomic.Int64
}

// NewCheckpointer returns a Checkpointer. Run starts it.
func NewCheckpointer(cfg Config) (*Checkpointer, error) {
	if cfg.Metadata == nil || cfg.Bucket == nil {
		return nil, errors.New("recovery: Metadata and Bucket must be set")
	}
	if cfg.Guard == nil {
		cfg.Guard = NewGuard(cfg.Metadata, cfg.Bucket, cfg.Logger)
	}
	c := &Checkpointer{cfg: cfg, log: cfg.Logger}
	if c.log == nil {
		c.log = slog.New(slog.DiscardHandler)
	}
	c.log = c.log.With("logger", "recovery")
	f := promauto.With(cfg.Registerer)
	c.backupsWritten = f.NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_metadata_checkpoints_total",
		Help: "Total number of metadata backups that this node wrote to the object store.",
	})
	c.backupErrors = f.NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_metadata_checkpoint_errors_total",
		Help: "Total number of failed attempts by this node to write a metadata backup. Failed attempts are retried.",
	})
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_metadata_checkpoint_pending_seconds",
		Help: "Age in seconds of the oldest topic change that is not in a metadata backup yet. Zero on nodes other than the metadata leader.",
	}, c.pendingSeconds)
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(backupSize{c})
	}
	return c, nil
}

// LastBackup returns the metadata in the last backup that this node wrote as the current leader, or nil if there is
// none. Every later backup, by any node, includes the changes in that view. It is safe for concurrent use.
func (c *Checkpointer) LastBackup() *fsm.View { return c.last.Load() }

// LastBackupBytes returns the size of that backup, or 0 if there is none. It is safe for concurrent use.
func (c *Checkpointer) LastBackupBytes() int64 {
	if c.last.Load() == nil {
		return 0
	}
	return c.lastBytes.Load()
}

var backupSizeDesc = prometheus.NewDesc("streamhouse_metadata_checkpoint_bytes",
	"Size in bytes of the last metadata backup. Only the metadata leader exports it, once it has written one.", nil, nil)

// backupSize is a gauge that is absent while its value is unknown.
type backupSize struct{ c *Checkpointer }

// Describe implements prometheus.Collector.
func (backupSize) Describe(ch chan<- *prometheus.Desc) { ch <- backupSizeDesc }

// Collect implements prometheus.Collector.
func (b backupSize) Collect(ch chan<- prometheus.Metric) {
	if sizeBytes := b.c.LastBackupBytes(); sizeBytes > 0 {
		ch <- prometheus.MustNewConstMetric(backupSizeDesc, prometheus.GaugeValue, float64(sizeBytes))
	}
}

func (c *Checkpointer) pendingSeconds() float64 {
	at := c.changedAt.Load()
	if at == 0 || !c.cfg.Metadata.IsLeader() {
		return 0
	}
	return max(time.Since(time.Unix(0, at)).Seconds(), 0)
}

// Run writes backups until ctx is done or the Guard fails permanently, then returns nil.
func (c *Checkpointer) Run(ctx context.Context) error {
	var notBefore time.Time
	backoff := pause.Backoff{Min: checkpointTick, Max: maxCheckpointBackoff}
	for passed := c.cfg.Guard.passed; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(pause.Aligned(checkpointTick)):
		case <-passed: // The sooner the bucket has a trace of this start, the sooner an earlier copy of the disks counts as old.
			passed = nil
		}
		if !c.due(time.Now()) || time.Now().Before(notBefore) {
			continue
		}
		if err := c.write(ctx); err != nil {
			if ctx.Err() != nil || errors.Is(err, ErrBehindBucket) {
				return nil //nolint:nilerr // the node is stopping, or the Guard reports the failure
			}
			if errors.Is(err, ErrSuperseded) {
				if c.cfg.OnSuperseded != nil {
					c.cfg.OnSuperseded(err)
				}
				return nil
			}
			if !c.cfg.Metadata.IsLeader() {
				continue // The next leader writes its own backup.
			}
			c.backupErrors.Inc()
			retryDelay := backoff.Next()
			c.log.Warn("failed to write a metadata backup; retrying", "error", err, "retry_in", retryDelay.String())
			notBefore = time.Now().Add(retryDelay)
			continue
		}
		backoff.Reset()
	}
}

// Flush tries to back up the latest changes, so that a copy of the disks that lacks them counts as old. It may be called
// only after Run has returned.
func (c *Checkpointer) Flush(ctx context.Context) {
	if last := c.last.Load(); !c.cfg.Metadata.IsLeader() || last != nil && last.Index() == c.cfg.Metadata.View().Index() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := c.write(ctx); err != nil {
		c.log.Info("failed to write a metadata backup before the shutdown; the next leader will write one", "error", err)
	}
}

// due reports whether a backup should be written now.
func (c *Checkpointer) due(now time.Time) bool {
	if !c.cfg.Metadata.IsLeader() {
		c.last.Store(nil) // This node does not track the backups that another leader writes.
		c.changedAt.Store(0)
		return false
	}
	v, last := c.cfg.Metadata.View(), c.last.Load()
	spacing := time.Duration((v.NumPartitions()+v.NumTrashedPartitions()+v.NumPlacements())/itemsPerTick) * checkpointTick
	spacing = max(spacing, min(time.Duration(c.lastBytes.Load()/bytesPerTick)*checkpointTick, maxSizeSpacing))
	switch {
	case v.ClusterID() == "":
		return false
	case last == nil || !v.SameTopics(last) || v.Access() != last.Access() || !v.SameGroupConfigs(last) || !v.SameMirrors(last) ||
		!v.SameShareGroups(last):
		c.changedAt.CompareAndSwap(0, now.UnixNano())
		return last == nil || now.Sub(c.lastAt) >= spacing
	default:
		return v.Index() != last.Index() && now.Sub(c.lastAt) >= min(checkpointInterval, max(c.cfg.Grace, spacing))
	}
}

// begin returns the metadata to back up, and the part of it that the backup's name covers. A change that follows the
// BeginBackup command is not covered, because disks that lack it would pass the Guard.
func (c *Checkpointer) begin(ctx context.Context) (v, covered *fsm.View, err error) {
	if err := c.cfg.Guard.Check(ctx); err != nil {
		return nil, nil, err
	}
	covered = c.cfg.Metadata.View()
	if covered.FeatureLevel() < fsm.FeatureLevelSafeguards {
		return covered, covered, nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := c.cfg.Metadata.Propose(ctx, fsm.NewCommand(&metav1.BeginBackup{})); err != nil {
		return nil, nil, fmt.Errorf("record the backup in the metadata: %w", err)
	}
	if v = c.cfg.Metadata.View(); v.Index() == v.BackupIndex() {
		covered = v
	}
	return v, covered, nil
}

// write writes one backup and deletes old ones.
func (c *Checkpointer) write(ctx context.Context) error {
	start := time.Now()
	v, covered, err := c.begin(ctx)
	if err != nil {
		return err
	}
	var data bytes.Buffer
	if err := fsm.WriteSnapshot(v.WithoutPasswords().WithSchemaSummary(), &data); err != nil {
		return fmt.Errorf("encode metadata backup: %w", err)
	}
	prefix := metadataPrefix(v.ClusterID())
	if err := put(ctx, c.cfg.Bucket, newPosition(v.RecoveryID(), backupIndex(v)).name(prefix), data.Bytes()); err != nil {
		return err
	}
	c.backupsWritten.Inc()
	c.lastBytes.Store(int64(data.Len()))
	c.last.Store(covered)
	c.lastAt = start
	c.changedAt.Store(0)
	c.log.Debug("wrote a metadata backup", "index", v.Index(), "bytes", data.Len())
	attemptCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := removeOld(attemptCtx, c.cfg.Bucket, prefix, c.cfg.Grace, time.Now()); err != nil && ctx.Err() == nil {
		c.log.Warn("failed to delete old metadata backups; retrying after the next backup", "error", err)
	}
	return nil
}
