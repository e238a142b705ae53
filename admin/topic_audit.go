package admin

import (
	"fmt"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// topicDeletion describes the deletion of a topic. view must be from before the deletion.
func topicDeletion(view *fsm.View, t *fsm.Topic) auth.Destructive {
	return auth.Destructive{
		Resource: access.Topic(t.Name),
		Previous: fmt.Sprintf("id %s, partitions %d, uploaded bytes %d", uuid.UUID(t.UUID), t.NumPartitions(), view.SegmentBytes(t)),
		Detail:   fmt.Sprintf(", config %v", t.Config), // Whoever may describe the topic must see the event.
	}
}
