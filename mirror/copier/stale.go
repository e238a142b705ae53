package copier

import (
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// MinStaleLag keeps the normal lag of a mirror, or an election, from stopping a topic with a tiny delete.retention.ms.
const MinStaleLag = time.Minute

// InFirstCopy reports whether a topic has never caught up.
func InFirstCopy(t *fsm.Topic) bool { return t.Mirror.GetCaughtUpMs() == t.CreatedMs }

// StaleAfterMs returns the lag after which the source of a compacted topic may have removed tombstones.
func StaleAfterMs(m *fsm.Mirror, c fsm.CompactionConfig) int64 {
	return max(c.DeleteRetentionMs, MinStaleLag.Milliseconds()+m.Spec.GetIntervalMs())
}

// StaleMessage describes the fault of a stale topic.
func StaleMessage(t *fsm.Topic, c fsm.CompactionConfig) string {
	message := fmt.Sprintf("the copy was behind for longer than %s (%d), so the source may have removed tombstones that were not copied",
		fsm.ConfigDeleteRetention, c.DeleteRetentionMs)
	if InFirstCopy(t) {
		message += "; before a reset, raise that config at the source or the mirror's rate, because this was the first copy"
	}
	return message
}

// checkTombstones returns a *fault if offsets at which the source has no record may have had a tombstone for a record of
// the first copy. A first copy that finds a record at every offset has missed nothing, however long it takes. After the
// first copy, the metadata leader judges by the lag.
func (s *stream) checkTombstones(p *partition) error {
	config, compacted := p.topic.CompactionConfig()
	m, ok := s.link.mirror(s.cfg.Metadata.View())
	if ok && compacted && InFirstCopy(p.topic) && clustertime.Now().UnixMilli()-p.topic.CreatedMs > StaleAfterMs(m, config) {
		return faultf(fsm.FaultStale, "%s", StaleMessage(p.topic, config))
	}
	return nil
}
