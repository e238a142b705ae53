package recovery

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// schemaSaveSpacing is the minimum time between two backups of changes, so that a burst of registrations shares
	// objects. It is shorter than the time for which an upload with acks=durable collects records.
	schemaSaveSpacing = 50 * time.Millisecond
	// maxSchemaSaveBackoff limits the backoff after a failed backup of changes. It is short because uploads wait.
	maxSchemaSaveBackoff = 5 * time.Second
	// minChangesPerFullBackup is the number of changes after which the whole registry is saved. A large registry waits
	// until a tenth of it has changed, so that the cost for each change does not grow with the registry.
	minChangesPerFullBackup = 1000
	// purgeDelay is how long the bucket keeps a permanently deleted schema. It lets many deletes share one full backup.
	purgeDelay = 30 * time.Minute
	// keptFullBackups is the number of full backups that are kept, each with the changes that follow it.
	keptFullBackups = 2
)

// SchemaMetadata is the part of *metadata.Group that a SchemaSaver needs. It must be safe for concurrent use.
type SchemaMetadata interface {
	Metadata
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
}

// SchemaSaverConfig configures a SchemaSaver. Logger and Registerer may be nil.
type SchemaSaverConfig struct {
	Metadata   SchemaMetadata
	Bucket     object.Bucket
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// SchemaSaver writes the schema registry to the object store while its node leads the metadata group.
//
// A backup contains only committed changes, and its name contains the recovery epoch. It is therefore safe for a former
// leader to keep writing: its objects contain the same changes as the current leader's.
type SchemaSaver struct {
	cfg     SchemaSaverConfig
	log     *slog.Logger
	written *prometheus.CounterVec
	errors  prometheus.Counter

	// pendingSince is when this node began to wait for the backup of the unsaved changes, in Unix nanoseconds, or 0.
	pendingSince atomic.Int64
	// pruned is the full revision after which this node last deleted the older backups. Only saveFull uses it.
	pruned uint64
}

// NewSchemaSaver returns a SchemaSaver. Run starts it.
func NewSchemaSaver(cfg SchemaSaverConfig) *SchemaSaver {
	s := &SchemaSaver{cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "recovery")}
	f := promauto.With(cfg.Registerer)
	s.written = f.NewCounterVec(prometheus.CounterOpts{
		Name: "streamhouse_schema_backups_total",
		Help: "Total number of backups of the schema registry that this node wrote to the object store, by kind: changes or full.",
	}, []string{"kind"})
	s.written.WithLabelValues("changes")
	s.written.WithLabelValues("full")
	s.errors = f.NewCounter(prometheus.CounterOpts{
		Name: "streamhouse_schema_backup_errors_total",
		Help: "Total number of failed attempts by this node to back up the schema registry. Failed attempts are retried.",
	})
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_schema_unsaved_seconds",
		Help: "Time in seconds for which changes to the schema registry have been waiting for a backup. Uploads wait for that backup. Zero on nodes other than the metadata leader.",
	}, s.pendingSeconds)
	return s
}

func (s *SchemaSaver) pendingSeconds() float64 {
	since := s.pendingSince.Load()
	if since == 0 || !s.cfg.Metadata.IsLeader() {
		return 0
	}
	return max(time.Since(time.Unix(0, since)).Seconds(), 0)
}

// Run writes backups until ctx is done, and then returns nil. Full backups have their own goroutine, so that they do
// not delay the changes for which uploads wait.
func (s *SchemaSaver) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.repeat(ctx, s.saveFull, checkpointTick, maxCheckpointBackoff) })
	s.repeat(ctx, s.saveChanges, schemaSaveSpacing, maxSchemaSaveBackoff)
	wg.Wait()
	return nil
}

// repeat calls step after each change of the metadata, and once per tick to notice a change of leadership. Calls are
// about spacing apart, or more.
func (s *SchemaSaver) repeat(ctx context.Context, step func(context.Context) error, spacing, maxBackoff time.Duration) {
	ticker := time.NewTicker(checkpointTick)
	defer ticker.Stop()
	backoff := pause.Backoff{Min: 2 * spacing, Max: maxBackoff}
	for {
		changed, delay := s.cfg.Metadata.Watch(), spacing
		if err := step(ctx); err != nil && ctx.Err() == nil {
			delay = backoff.Next()
			s.errors.Inc()
			s.log.Warn("failed to back up the schema registry; retrying", "error", err, "retry_in", delay.String())
		} else {
			backoff.Reset()
		}
		if pause.For(ctx, pause.Aligned(delay)) != nil {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-ticker.C:
			ticker.Reset(pause.Aligned(checkpointTick))
		}
	}
}

// saveChanges writes the unsaved changes, if there are any.
func (s *SchemaSaver) saveChanges(ctx context.Context) error {
	v := s.cfg.Metadata.View()
	if !s.cfg.Metadata.IsLeader() || v.Schemas().NumUnsaved() == 0 {
		s.pendingSince.Store(0)
		return nil
	}
	s.pendingSince.CompareAndSwap(0, time.Now().UnixNano())
	var items []*metav1.SchemaItem
	for e := range v.Schemas().Unsaved() {
		items = append(items, &metav1.SchemaItem{Item: &metav1.SchemaItem_Edit{Edit: e}})
	}
	if err := s.write(ctx, v, schemaChangesPrefix(v.ClusterID()), slices.Values(items)); err != nil {
		return err
	}
	s.written.WithLabelValues("changes").Inc()
	if err := s.noteSaved(ctx, &metav1.SchemasSaved{Revision: v.Schemas().Revision()}); err != nil {
		return err
	}
	s.pendingSince.Store(0)
	return nil
}

// saveFull writes the whole registry if that is due, and deletes the backups that are no longer needed.
func (s *SchemaSaver) saveFull(ctx context.Context) error {
	if !s.cfg.Metadata.IsLeader() {
		return nil
	}
	v := s.cfg.Metadata.View()
	if copies := fullBackupsDue(v.Schemas(), time.Now()); copies > 0 {
		// The changes go first, so that an older full backup and the changes after it have no gap.
		if err := s.awaitSaved(ctx, v.Schemas().Revision()); err != nil {
			return err
		}
		saved := &metav1.SchemasSaved{Revision: v.Schemas().Revision(), Full: true}
		for range copies {
			if err := s.write(ctx, v, fullSchemasPrefix(v.ClusterID()), v.Schemas().NoteSaved(saved).Items()); err != nil {
				return err
			}
			s.written.WithLabelValues("full").Inc()
		}
		if err := s.noteSaved(ctx, saved); err != nil {
			return err
		}
	}
	if full := s.cfg.Metadata.View().Schemas().FullRevision(); full != s.pruned {
		if err := s.prune(ctx, v); err != nil {
			return err
		}
		s.pruned = full
	}
	return nil
}

// fullBackupsDue returns how many full backups to write now. A permanent delete requires as many as are kept, so that
// they replace every backup that contains the deleted schema.
func fullBackupsDue(state *schemas.State, now time.Time) int {
	since := state.PurgePendingSinceMs()
	switch due := state.Revision()-state.FullRevision() >= uint64(max(minChangesPerFullBackup, state.NumVersions()/10)); {
	case since != 0 && (due || now.Sub(time.UnixMilli(since)).Abs() >= purgeDelay): // The clock may have been ahead.
		return keptFullBackups
	case due:
		return 1
	default:
		return 0
	}
}

func (s *SchemaSaver) awaitSaved(ctx context.Context, revision uint64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		changed := s.cfg.Metadata.Watch()
		if s.cfg.Metadata.View().Schemas().SavedRevision() >= revision {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for the backup of the changes before a full backup: %w", ctx.Err())
		}
	}
}

func (s *SchemaSaver) write(ctx context.Context, v *fsm.View, prefix string, items iter.Seq[*metav1.SchemaItem]) error {
	var data bytes.Buffer
	if err := fsm.WriteSchemaBackup(&data, items); err != nil {
		return fmt.Errorf("encode schema backup: %w", err)
	}
	return put(ctx, s.cfg.Bucket, newPosition(v.RecoveryID(), v.Schemas().Revision()).name(prefix), data.Bytes())
}

func (s *SchemaSaver) noteSaved(ctx context.Context, saved *metav1.SchemasSaved) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if _, err := s.cfg.Metadata.Propose(ctx, fsm.NewCommand(saved)); err != nil {
		return fmt.Errorf("record the schema backup in the metadata: %w", err)
	}
	return nil
}

// prune deletes the backups that the oldest kept full backup replaces. It ignores the backups of later recovery epochs,
// which this node sees only if the cluster was recovered without it.
func (s *SchemaSaver) prune(ctx context.Context, v *fsm.View) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	full, err := listBackups(ctx, s.cfg.Bucket, fullSchemasPrefix(v.ClusterID()))
	if err != nil {
		return err
	}
	full = slices.DeleteFunc(full, func(b backup) bool { return b.epoch > epochOf(v.RecoveryID()) })
	if len(full) < keptFullBackups {
		return nil
	}
	changes, err := listBackups(ctx, s.cfg.Bucket, schemaChangesPrefix(v.ClusterID()))
	if err != nil {
		return err
	}
	oldest := full[len(full)-keptFullBackups]
	changes = slices.DeleteFunc(changes, func(b backup) bool { return !oldest.covers(b.position) })
	return removeBackups(ctx, s.cfg.Bucket, slices.Concat(full[:len(full)-keptFullBackups], changes))
}
