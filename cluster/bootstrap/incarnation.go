package bootstrap

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Incarnations are ULIDs, and the cluster accepts only a later one than it knows, so that an old data directory cannot
// come back. A wiped node gets an earlier one if its clock is behind, or was ahead for its previous directory. Such a
// node has no replicas, so it can safely replace its incarnation.

// incarnationField distinguishes the rejection of an earlier incarnation from other rejections with the same reason.
const incarnationField = "incarnation"

// ErrNewIncarnation is returned by EnsureMember after the node has replaced its incarnation. Gossip cannot change the
// incarnation that it advertises, so the caller must start the node again.
var ErrNewIncarnation = errors.New("the node has a new incarnation, and must start again")

// earlyIncarnationError means that the node's id is registered with a later incarnation.
type earlyIncarnationError struct{ registered string }

func (e *earlyIncarnationError) Error() string {
	return "the node's id is registered with a data directory that its clock dated " + creationTime(e.registered)
}

// creationTime formats the time in an incarnation.
func creationTime(incarnation string) string {
	id, err := ulid.ParseStrict(incarnation)
	if err != nil {
		return "unknown"
	}
	return id.Timestamp().UTC().Format(time.RFC3339)
}

// resolveRejection handles the error of a fresh node's registration, and returns the error of EnsureMember.
func (f *bootstrapper) resolveRejection(err error) error {
	identity := f.cfg.Identity
	if early, ok := errors.AsType[*earlyIncarnationError](err); ok {
		registered, parseErr := ulid.ParseStrict(early.registered)
		if parseErr != nil {
			return fmt.Errorf("parse the registered incarnation: %w", parseErr)
		}
		next, genErr := ulid.New(max(registered.Time()+1, ulid.Now()), ulid.DefaultEntropy())
		if genErr != nil {
			return fmt.Errorf("generate an incarnation: %w", genErr)
		}
		f.cfg.Logger.Warn("this node's clock is or was wrong, because its previous data directory appears to be newer; joining with a new incarnation",
			"created", creationTime(identity.Get().Incarnation), "previous_created", creationTime(early.registered))
		if err := identity.update(func(id *Identity) { id.Incarnation = next.String() }); err != nil {
			return err
		}
		return ErrNewIncarnation
	}
	// A leader of an older version rejects the node without naming a field or the registered incarnation. Without
	// node.json, the next start generates an incarnation from the clock again.
	r, ok := errors.AsType[*fsm.Rejection](err)
	outdated := ok && r.Reason == reason.WrongNodeState && r.Field == "" && strings.Contains(r.Message, "newer data directory")
	if outdated && identity.Get().ClusterID == "" && checkNoLogs(identity.dir) == nil {
		return errors.Join(
			fmt.Errorf("%w; this node's clock dated its data directory %s; if that is wrong, correct the clock and start the node again",
				err, creationTime(identity.Get().Incarnation)),
			os.Remove(filepath.Join(identity.dir, identityFileName)))
	}
	return err
}
