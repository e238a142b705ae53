package fsm

// Nobody can read or restore anything between the loss of a cluster and the start of the recovered one, so that outage
// must not decide the fate of records. Retention by time pauses for as long as the outage took, and the undelete
// windows move by that time. Neither delays a deletion by much after a short outage.

const (
	hourMs = 60 * 60 * 1000
	// maxRetentionPauseMs limits the pause of retention after a recovery.
	maxRetentionPauseMs = 24 * hourMs
	// maxStartDelayMs limits how far the start of a recovered cluster moves the undelete windows, because the clock of its
	// first node may be wrong.
	maxStartDelayMs = 7 * 24 * hourMs
)

// outage is the period from the last trace of a lost cluster to the start of the first recovered node. Until then, it
// ends with the recovery. It is zero without a recovery at FeatureLevelSafeDefaults.
type outage struct{ startMs, endMs int64 }

func (o outage) pauseMs() int64 { return min(o.endMs-o.startMs, maxRetentionPauseMs) }

// pauses reports whether retention pauses at a time. An end from a clock that was far ahead pauses nothing.
func (o outage) pauses(nowMs int64) bool {
	return o.endMs != 0 && nowMs < o.endMs+o.pauseMs() && nowMs > o.endMs-maxRetentionPauseMs
}

// RetentionPaused reports whether a topic keeps the records that are older than its retention.ms, because the cluster
// has just been recovered. Lowering that config is a request to delete records, so it ends the topic's pause.
func (v *View) RetentionPaused(t *Topic, nowMs int64) bool {
	return t.recoveredRetentionMs > 0 && v.outage.pauses(nowMs) && t.EffectiveConfig().RetentionMs >= t.recoveredRetentionMs
}

// TombstonesPaused reports whether tombstones outlast delete.retention.ms, because no consumer could read them in the
// outage before a recovery.
func (v *View) TombstonesPaused(nowMs int64) bool { return v.outage.pauses(nowMs) }

// endOutage is applied when the first node registers, which can be long after the recovery.
func (m *mutation) endOutage(nowMs int64) {
	if m.outage.endMs == 0 {
		return
	}
	delayMs := min(max(nowMs-m.outage.endMs, 0), maxStartDelayMs)
	m.outage.endMs = nowMs
	if m.outage.startMs > nowMs+hourMs { // A clock was wrong, so the length of the outage is unknown.
		m.outage.startMs = nowMs - maxRetentionPauseMs
	}
	for known := range m.Trash() {
		m.trash.remove(known)
		t := *known
		t.Deletion = new(*known.Deletion)
		t.Deletion.ExpiresMs += delayMs
		m.setTrashed(&t)
	}
}
