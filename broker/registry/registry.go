package registry

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/schema"
)

const (
	// Latest stands for the highest version of a subject.
	Latest int32 = -1

	// leaderTimeout limits the wait for the metadata leader before a read fails.
	leaderTimeout = 5 * time.Second
	// staleAfter limits that wait if this node may be able to serve the request from memory.
	staleAfter = time.Second
	// concurrentParses limits the schemas that are parsed or compared at once, and with them the memory in use.
	concurrentParses = 2
)

type (
	// Subject identifies a subject, or a context if its name is empty.
	Subject = schemas.Subject
	// Schema is a stored schema. Text returns its text.
	Schema = schemas.Schema
)

// Version is a version of a subject, with its schema.
type Version struct {
	schemas.Version

	Schema *Schema
}

func versionOf(state *schemas.State, v schemas.Version) Version { return Version{v, state.SchemaOf(v)} }

// Metadata is this node's replica of the metadata. It must be safe for concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed at the next change of View.
	Watch() <-chan struct{}
	// Barrier waits until View includes everything that was committed before the call.
	Barrier(ctx context.Context) error
	// Propose commits a command and waits until View includes it.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Config configures a Registry. Registerer and AwaitMirror may be nil.
type Config struct {
	Metadata Metadata
	// Auth authorizes each operation for the caller in its context.
	Auth       *auth.Authorizer
	Registerer prometheus.Registerer
	// AwaitMirror returns once a mirror has copied the schemas that its source had before the call.
	AwaitMirror func(ctx context.Context) error
}

// Registry serves the schema registry on one node. It is safe for concurrent use.
type Registry struct {
	meta    Metadata
	auth    *auth.Authorizer
	metrics *metrics
	turns   subjectTurns
	// cache holds parsed schemas. An entry never becomes stale, because a stored schema is immutable, and the versions that
	// it refers to cannot be removed while it exists.
	cache *lru.Cache[*Schema, schema.Schema]

	awaitMirror func(ctx context.Context) error
	// checking limits the work on the schemas of requests. loading limits the parsing of stored schemas for records, so
	// that produce requests do not wait behind compatibility checks.
	checking, loading semaphore
	// skipSyncUntil is the time in Unix nanoseconds until which validators do not wait for the metadata leader.
	skipSyncUntil atomic.Int64
}

// New returns a Registry. It starts no goroutines.
func New(cfg Config) *Registry {
	r := &Registry{
		meta: cfg.Metadata, auth: cfg.Auth, turns: newSubjectTurns(), cache: lru.New[*Schema, schema.Schema](), awaitMirror: cfg.AwaitMirror,
		checking: make(semaphore, concurrentParses), loading: make(semaphore, concurrentParses),
	}
	r.metrics = newMetrics(cfg.Registerer, r)
	return r
}

// ClusterID returns the ID of the cluster whose schemas the registry holds.
func (r *Registry) ClusterID() string { return r.meta.View().ClusterID() }

// local returns the state that this node has applied.
func (r *Registry) local() *schemas.State { return r.meta.View().Schemas() }

// current returns a state that includes every change that was acknowledged before the call.
func (r *Registry) current(ctx context.Context) (*schemas.State, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if err := r.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	return r.local(), nil
}

// currentOrLocal calls find with the current state. If the leader does not respond in time, it settles for a successful
// result from the local state. Only the current state can prove that something does not exist.
func currentOrLocal[T any](ctx context.Context, r *Registry, find func(*schemas.State) (T, error)) (result T, err error) {
	quick, cancel := context.WithTimeout(ctx, staleAfter)
	defer cancel()
	stale := r.meta.Barrier(quick) != nil
	if result, err = find(r.local()); err == nil || !stale {
		return result, err
	}
	state, err := r.current(ctx)
	if err != nil {
		return result, err
	}
	return find(state)
}

// semaphore limits concurrency to its capacity.
type semaphore chan struct{}

// do calls f once there is capacity.
func (s semaphore) do(ctx context.Context, f func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	select {
	case s <- struct{}{}:
		defer func() { <-s }()
		return f()
	case <-ctx.Done():
		return ctx.Err()
	}
}
