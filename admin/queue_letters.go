package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// CoveredLetters returns the offsets that redrives of a queue have covered. It has a set for each partition of each
// dead-letter topic that the caller may describe, by the topic's name.
func (a *Queues) CoveredLetters(ctx context.Context, name string) (map[string][]offsetset.Set, error) {
	view, g, err := a.findQueue(ctx, access.Describe, name)
	if err != nil {
		return nil, err
	}
	covered := make(map[string][]offsetset.Set)
	for _, t := range a.visibleLetterTopics(ctx, view, g) {
		if covered[t.Name], err = a.queues.CoveredLetters(ctx, view, name, t); err != nil {
			return nil, err
		}
	}
	return covered, nil
}
