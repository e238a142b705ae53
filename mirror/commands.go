package mirror

import (
	"cmp"
	"context"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// proposeTimeout limits the wait for the metadata group, so that a decision is not applied long after it was made.
const proposeTimeout = 20 * time.Second

// newChange starts a command about some topics of a mirror. The caller sets its Change.
func newChange(m *fsm.Mirror, topics ...*fsm.Topic) *metav1.ChangeMirror {
	change := &metav1.ChangeMirror{Name: m.Name, Id: m.ID, TimeMs: clustertime.Now().UnixMilli()}
	for _, t := range topics {
		change.Topics = append(change.Topics, t.UUID[:])
	}
	return change
}

func stopChange(m *fsm.Mirror, fault metav1.MirrorFault, message string, t *fsm.Topic) *metav1.ChangeMirror {
	change := newChange(m, t)
	change.Change = &metav1.ChangeMirror_Stop_{Stop: &metav1.ChangeMirror_Stop{Fault: fault, Message: message}}
	return change
}

// proposeEach commits changes in as few log entries as possible, and returns one error for each.
func (c *Controller) proposeEach(ctx context.Context, changes []*metav1.ChangeMirror) []error {
	if len(changes) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	commands := make([]*metav1.Command, len(changes))
	for i, change := range changes {
		commands[i] = fsm.NewCommand(change)
	}
	return metadata.ProposeAll(ctx, c.cfg.Commands, c.meta.View().FeatureLevel(), commands)
}

// propose is like proposeEach, but returns only the first error.
func (c *Controller) propose(ctx context.Context, changes ...*metav1.ChangeMirror) error {
	return cmp.Or(c.proposeEach(ctx, changes)...)
}

// apply commits the changes of an operator's request, unless it is a dry run or one of them would be rejected.
func (c *Controller) apply(ctx context.Context, dryRun bool, changes ...*metav1.ChangeMirror) error {
	view := c.meta.View()
	for _, change := range changes {
		if err := view.CheckMirrorChange(change); err != nil {
			return err
		}
	}
	if dryRun {
		return nil
	}
	return c.propose(ctx, changes...)
}
