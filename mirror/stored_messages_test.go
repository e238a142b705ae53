package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// The literals are those that releases have stored, so they must not be replaced with the constants.
func TestStoredMessagesKeepTheirMeaning(t *testing.T) {
	require.Equal(t, "the promotion accepted these gaps: ", acceptedPrefix)
	require.Equal(t, "the topic was deleted at the source", causeDeleted)

	const copying, promoted = metav1.MirrorPhase_MIRROR_PHASE_COPYING, metav1.MirrorPhase_MIRROR_PHASE_PROMOTED
	topic := func(phase metav1.MirrorPhase, message string) *fsm.Topic {
		return &fsm.Topic{Mirror: &metav1.TopicMirror{Phase: phase, Message: message}}
	}
	accepted, unaccepted := topic(promoted, "the promotion accepted these gaps: topic a"), topic(promoted, "topic a")
	require.True(t, hasAcceptedMessage(accepted))
	require.False(t, hasAcceptedMessage(unaccepted))
	require.True(t, hasReportedGaps(accepted) && hasReportedGaps(unaccepted))
	require.False(t, hasReportedGaps(topic(promoted, "")))
	require.True(t, wasDeletedAtSource(topic(copying, "the topic was deleted at the source")))
	require.False(t, wasDeletedAtSource(topic(copying, causeRecreated)))
}
