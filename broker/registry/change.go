package registry

import (
	"context"
	"errors"
	"hash/maphash"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// subjectTurns makes the changes to one subject on this node take turns. Of the concurrent commands for a subject only
// one can succeed, so the others would only fill the log.
type subjectTurns struct {
	seed  maphash.Seed
	turns [256]semaphore
}

func newSubjectTurns() subjectTurns {
	t := subjectTurns{seed: maphash.MakeSeed()}
	for i := range t.turns {
		t.turns[i] = make(semaphore, 1)
	}
	return t
}

func (t *subjectTurns) of(subject Subject) semaphore {
	return t.turns[maphash.Comparable(t.seed, subject)%uint64(len(t.turns))]
}

// planner checks a change against a state, and returns its command without the subject, the revision and the time. It
// returns a nil command if there is nothing to do.
type planner func(*schemas.State) (*metav1.ChangeSchemas, error)

// change proposes the command that plan returns, and plans again for as long as other changes get in first. The caller
// must have caught up with the leader. The result is nil if there was nothing to do.
func (r *Registry) change(ctx context.Context, subject Subject, plan planner) (result *metav1.Result, err error) {
	if level := r.meta.View().FeatureLevel(); level < fsm.FeatureLevelSchemas {
		return nil, fsm.LevelTooLow("the schema registry", fsm.FeatureLevelSchemas, level)
	}
	err = r.turns.of(subject).do(ctx, func() error {
		for {
			result, err = r.tryChange(ctx, subject, plan)
			if rejection, ok := errors.AsType[*fsm.Rejection](err); !ok || rejection.Reason != reason.SchemaChangeNotPermitted {
				return err
			}
			if _, err := r.current(ctx); err != nil {
				return err
			}
		}
	})
	return result, err
}

func (r *Registry) tryChange(ctx context.Context, subject Subject, plan planner) (*metav1.Result, error) {
	state := r.local()
	c, err := plan(state)
	if c == nil || err != nil {
		return nil, err
	}
	// The request may have named an alias of the subject. CheckedRevision makes the comparison atomic.
	for _, p := range precondition.All(ctx) {
		if err := p.Check(state.SubjectRevision(subject)); err != nil && p.Kind == precondition.Subject {
			return nil, err
		}
	}
	c.Context, c.Subject, c.CheckedRevision, c.TimeMs = subject.Context, subject.Name, state.Revision(), time.Now().UnixMilli()
	// A dry run finds the cause of a rejection, and keeps commands that change nothing out of the log.
	next, version, err := state.Apply(c)
	if errors.Is(err, schemas.ErrBacklog) && r.awaitSaved(ctx, state.Revision()) {
		return r.tryChange(ctx, subject, plan)
	}
	if err != nil {
		return nil, fromState(err)
	}
	if next == state {
		return &metav1.Result{SchemaId: version.ID, SchemaVersion: version.Number}, nil
	}
	if err := r.meta.View().CheckSchemaWriter(c); err != nil {
		if c.GetMirrorId() == "" {
			err = CodeNotPermitted.Errorf("%v", err)
		}
		return nil, err
	}
	if c.GetMirrorId() == "" { // A mirror's copies are not audited.
		if err := r.auth.CheckAudit(ctx); err != nil {
			return nil, err
		}
	}
	return r.meta.Propose(ctx, fsm.NewCommand(c))
}

// awaitSaved waits for a limited time until the bucket holds a revision, and reports whether it does.
func (r *Registry) awaitSaved(ctx context.Context, revision uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	for {
		changed := r.meta.Watch()
		if r.local().SavedRevision() >= revision {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitSafeIDs waits while a recovery from the bucket could assign an imported ID again.
func (r *Registry) awaitSafeIDs(ctx context.Context) error {
	if state := r.local(); state.IDsAtRisk() && !r.awaitSaved(ctx, state.Revision()) {
		return CodeStoreUnavailable.Errorf("the imported schema is not saved to the object store yet; retry the request")
	}
	return nil
}
