package mirror

import (
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
)

// These texts are formats, although people read them too. The metadata stores them in the message of a topic, and nodes
// of every release match them later, so they must never change. docs/internals/format/metadata-snapshot.md specifies
// them.
const (
	// acceptedPrefix starts the message of a topic that was promoted with gaps that the operator has accepted.
	acceptedPrefix = "the promotion accepted these gaps: "
	// causeDeleted is the whole message of an orphaned topic that the source no longer has.
	causeDeleted = "the topic was deleted at the source"
)

// hasAcceptedMessage reports whether a topic was promoted with gaps that the operator has accepted.
func hasAcceptedMessage(t *fsm.Topic) bool {
	return !t.Mirrored() && strings.HasPrefix(t.Mirror.GetMessage(), acceptedPrefix)
}

func hasAcceptedGaps(all selection) bool { return slices.ContainsFunc(all.topics, hasAcceptedMessage) }

// hasReportedGaps reports whether the promotion of a topic has told the operator what the copy lacks. A planned one
// stores a message only in that case.
func hasReportedGaps(t *fsm.Topic) bool { return t.Mirror.GetForced() || t.Mirror.GetMessage() != "" }

// wasDeletedAtSource reports whether a topic was stopped because its source has no topic of that name.
func wasDeletedAtSource(t *fsm.Topic) bool { return t.Mirror.GetMessage() == causeDeleted }
