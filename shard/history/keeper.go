package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// parallelTasks is the number of pages or footers on which the Keeper works concurrently.
	parallelTasks = 16
	// stepTime is the time after which a step starts no further task, so that the janitor's other steps get their turn.
	stepTime = 20 * time.Second
	// maxFailures ends a step, because the whole object store may be failing. Lost pages do not count, because the
	// store has responded, and any number of them must leave the other tasks unaffected.
	maxFailures = 16
	// maxRetryDelay limits the time for which a page or an object is left alone after a failure.
	maxRetryDelay = 10 * time.Minute
)

// Config configures a Keeper.
type Config struct {
	Editor

	// Policy tells the Keeper which segments merges and purges will replace.
	Policy merge.Policy
	// PageEntries is the number of entries in a full page. It must be between 2 and fsm.MaxPageEntries.
	PageEntries int
	// MaxInFlight replaces MaxReleasesInFlight if it is not 0.
	MaxInFlight int
	// OnDamaged is called with the name of a page whose copies are both corrupt or missing. It may be nil.
	OnDamaged func(name string)
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Keeper decides which entries are sealed and unsealed. Round must not be called concurrently.
type Keeper struct {
	Editor

	cfg     Config
	log     *slog.Logger
	metrics *metrics

	deletions   map[int64]deletion // by their stored times
	observedMs  int64              // when deletions was updated
	wasSplit    map[string]bool    // the objects that were split in the previous round
	wasReadable map[string]bool    // splitSearch.readable of the previous round

	mu       sync.Mutex
	failures map[string]failure // by the name of a page or an object
	marked   int                // the objects that this round has marked for deletion
}

// failure delays the work on a page or an object for as long as that has been failing.
type failure struct{ since, retryAt time.Time }

// New returns a Keeper.
func New(cfg Config) *Keeper {
	cfg.MaxInFlight = cmp.Or(cfg.MaxInFlight, MaxReleasesInFlight)
	return &Keeper{
		Editor: cfg.Editor, cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "history"),
		metrics: newMetrics(cfg.Registerer), failures: make(map[string]failure),
	}
}

// batchEntries returns the number of entries that are worth a new page, and that are unsealed ahead of retention.
func (k *Keeper) batchEntries() int { return max(k.cfg.PageEntries/64, 2) }

// Round does the work that is due, or as much as fits into about a minute. It returns the number of objects that it has
// marked for deletion, even after an error. A failed task delays only itself.
func (k *Keeper) Round(ctx context.Context) (markedObjects int, err error) {
	if k.Metadata.View().Generations().FirstUnswept == 0 {
		return 0, nil
	}
	k.marked = 0
	maps.DeleteFunc(k.failures, func(_ string, f failure) bool { return time.Since(f.retryAt) > maxRetryDelay })
	for _, step := range []func(context.Context, *fsm.View) error{
		k.finishTrims, k.unsealExpired, k.release, k.unsealSplit, k.unsealCompacted, k.sealSettled,
	} {
		err = cmp.Or(err, step(ctx, k.Metadata.View()))
	}
	return k.marked, err
}

// task is a piece of work that depends on the named page or object. All uploads of pages have the empty name, because
// they fail together.
type task struct {
	name string
	do   func(context.Context) error
}

// run executes tasks concurrently, in order, and returns the first error. It skips those whose name has failed
// recently.
func (k *Keeper) run(ctx context.Context, tasks []task) error {
	var (
		eg       errgroup.Group
		failures int // guarded by k.mu
	)
	eg.SetLimit(parallelTasks)
	start := time.Now()
	for _, t := range tasks {
		k.mu.Lock()
		stop := failures >= maxFailures || time.Since(start) > stepTime || ctx.Err() != nil
		k.mu.Unlock()
		if stop {
			break
		}
		if k.waits(t.name) {
			continue
		}
		eg.Go(func() error {
			err := t.do(ctx)
			if _, rejected := errors.AsType[*fsm.Rejection](err); rejected {
				k.log.Debug("the manifest changed while entries were sealed or unsealed", "error", err)
				return nil
			}
			name := t.name
			if unreadable, ok := errors.AsType[*pageError](err); ok {
				name = unreadable.name
			}
			lost := page.Damaged(err) && fsm.IsPage(name)
			if lost && k.cfg.OnDamaged != nil {
				k.cfg.OnDamaged(name)
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			if err == nil {
				if name == "" || fsm.IsPage(name) { // An object also fails if its footer was read in vain.
					delete(k.failures, name)
				}
				return nil
			}
			if !lost {
				failures++
			}
			k.metrics.errors.Inc()
			k.delayLocked(name)
			return err
		})
	}
	return eg.Wait()
}

func (k *Keeper) delay(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.delayLocked(name)
}

func (k *Keeper) delayLocked(name string) {
	now := time.Now()
	since := cmp.Or(k.failures[name].since, now)
	k.failures[name] = failure{since, now.Add(min(now.Sub(since), maxRetryDelay))}
}

// waits reports whether the work on a page or an object is delayed after a failure.
func (k *Keeper) waits(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.failures[name].retryAt)
}

// failing reports whether the last attempt on a page has failed, even if the next one is due.
func (k *Keeper) failing(name string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, ok := k.failures[name]
	return ok
}

// unsealTask returns the task that unseals the wanted entries of a reference. why is a label of the metrics.
func (k *Keeper) unsealTask(ref fsm.Reference, why string, wanted func(entries []fsm.PageEntry, i int) bool) task {
	return task{ref.Object, func(ctx context.Context) error {
		done, err := k.unseal(ctx, &ref, wanted)
		k.metrics.unsealed.WithLabelValues(why).Add(float64(done.entries))
		k.countMarked(done.markedObjects)
		if err != nil {
			return fmt.Errorf("partition id %d: %w", ref.PartitionID, err)
		}
		return nil
	}}
}

func (k *Keeper) countMarked(objects int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.marked += objects
}
