package merge

import (
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
)

// maxLoggedTopics limits the topic names in one log line.
const maxLoggedTopics = 50

// HeldTopics returns the sorted names of the topics whose compaction is held since an upgrade.
func HeldTopics(view *fsm.View) (names []string) {
	for t := range view.Topics() {
		if t.CompactionHeld {
			names = append(names, t.Name)
		}
	}
	return names
}

// reportHeld counts the held topics, and logs them once. One line is enough, because the upgrade holds all of them in
// one step.
func (m *Merger) reportHeld(view *fsm.View) {
	names := HeldTopics(view)
	m.metrics.heldTopics.Set(float64(len(names)))
	if len(names) > 0 && !m.heldLogged {
		m.heldLogged = true
		m.log.Info("compaction is held for topics from before the upgrade; enable it with streamhouse topic alter NAME --enable-compaction",
			"count", len(names), "topic_names", strings.Join(names[:min(len(names), maxLoggedTopics)], ", "))
	}
}
