package locate

import (
	"context"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// TopicRef identifies a topic by its name, or by its ID if Name is nil.
type TopicRef struct {
	Name *string
	ID   [16]byte
}

// TopicResult is the result for one topic of a request. Topic is nil if Err is set.
type TopicResult struct {
	Topic *fsm.Topic
	Err   error
}

// FindTopics looks up several topics by name or id, and checks that the caller may perform op on each. It waits for at
// most one barrier, even if several topics are missing.
func (l *Locator) FindTopics(ctx context.Context, op access.Operation, refs []TopicRef) []TopicResult {
	return l.NewTopicFinder().findAll(ctx, op, refs)
}

// FindLatestTopics is like FindTopics, but reflects every change that was committed before the call.
func (l *Locator) FindLatestTopics(ctx context.Context, op access.Operation, refs []TopicRef) []TopicResult {
	f := l.NewTopicFinder()
	f.Latest = true
	return f.findAll(ctx, op, refs)
}

// TopicFinder looks up the topics of one request. All of its lookups share one barrier.
type TopicFinder struct {
	l *Locator
	// Latest forces a barrier even if this node already knows the topic.
	Latest bool

	waited     bool
	barrierErr error
}

// NewTopicFinder returns a finder for one request.
func (l *Locator) NewTopicFinder() *TopicFinder { return &TopicFinder{l: l} }

func (f *TopicFinder) findAll(ctx context.Context, op access.Operation, refs []TopicRef) []TopicResult {
	results := make([]TopicResult, len(refs))
	for i, ref := range refs {
		results[i].Topic, results[i].Err = f.FindAuthorized(ctx, op, ref)
	}
	return results
}

// FindAuthorized finds a topic and checks the caller's permission. If ref has a name, the check comes first, so that an
// unauthorized caller does not learn whether the topic exists.
func (f *TopicFinder) FindAuthorized(ctx context.Context, op access.Operation, ref TopicRef) (*fsm.Topic, error) {
	if ref.Name != nil {
		if err := f.l.auth.Authorize(ctx, op, access.Topic(*ref.Name)); err != nil {
			return nil, err
		}
		return f.Find(ctx, ref)
	}
	t, err := f.Find(ctx, ref)
	if err != nil {
		return nil, err
	}
	if err := f.l.auth.Authorize(ctx, op, access.Topic(t.Name)); err != nil {
		return nil, err
	}
	return t, nil
}

// Find finds a topic without checking a permission.
func (f *TopicFinder) Find(ctx context.Context, ref TopicRef) (*fsm.Topic, error) {
	if t, ok := ref.lookup(f.l.meta.View()); ok && !f.Latest {
		return t, nil
	}
	if ref.Name != nil {
		if err := fsm.ValidateName(*ref.Name); err != nil {
			return nil, reason.Invalid("topic", "%s", err)
		}
	}
	if err := f.barrier(ctx); err != nil {
		return nil, err
	}
	if t, ok := ref.lookup(f.l.meta.View()); ok {
		return t, nil
	}
	if ref.Name != nil {
		return nil, TopicNotFound(*ref.Name)
	}
	return nil, reason.New(reason.TopicNotFound, "topic with id %s does not exist", uuid.UUID(ref.ID))
}

// CheckNotMirrored returns an error if a topic is read-only.
func (f *TopicFinder) CheckNotMirrored(ctx context.Context, t *fsm.Topic) error {
	return f.Check(ctx, t, func(_ *fsm.View, t *fsm.Topic) error { return t.CheckNotMirrored() })
}

// Check returns the error of check for a topic. Before it does, it waits for a barrier and checks again, because the
// topic may just have been changed through another node, for example by a promotion.
func (f *TopicFinder) Check(ctx context.Context, t *fsm.Topic, check func(*fsm.View, *fsm.Topic) error) error {
	if check(f.l.meta.View(), t) == nil {
		return nil
	}
	if err := f.barrier(ctx); err != nil {
		return err
	}
	view := f.l.meta.View()
	current, ok := view.TopicByUUID(t.UUID)
	if !ok {
		return TopicNotFound(t.Name)
	}
	return check(view, current)
}

func (f *TopicFinder) barrier(ctx context.Context) error {
	if !f.waited {
		f.waited, f.barrierErr = true, f.l.meta.Barrier(ctx)
	}
	return f.barrierErr
}

func (r TopicRef) lookup(view *fsm.View) (*fsm.Topic, bool) {
	if r.Name != nil {
		return view.Topic(*r.Name)
	}
	return view.TopicByUUID(r.ID)
}
