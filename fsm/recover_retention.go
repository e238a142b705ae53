package fsm

import (
	"maps"
	"math"
	"strconv"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const (
	// missedBackupsMs is a period of uploads in which a cluster writes several metadata backups.
	missedBackupsMs = 5 * 60 * 1000
	// A recovery leaves a topic in the trash at least minRecoveryWindowMs, because the backup may have missed a restore in
	// its last second. It extends no window beyond maxRecoveryWindowMs from now.
	minRecoveryWindowMs = hourMs
	maxRecoveryWindowMs = 24 * hourMs
)

// dateLoss finds the last trace of the lost cluster, and whether the backup is much older than that.
func (rb *rebuild) dateLoss() {
	r, firstMs := rb.in, int64(math.MaxInt64)
	rb.lostMs = r.NewestBackupMs
	for i := range r.Objects {
		if r.Base != nil && r.Base.ObjectKnown(r.Objects[i].Name) { // It is older than the backup, whatever its date.
			continue
		}
		if ms := ObjectCreatedMs(r.Objects[i].Name); ms > r.NewestBackupMs && ms < math.MaxInt64 {
			firstMs, rb.lostMs = min(firstMs, ms), max(rb.lostMs, ms)
		}
	}
	// An idle cluster writes no backups, so the age of the backup alone proves nothing.
	missedBackups := r.NewestBackupMs > 0 && rb.lostMs-firstMs > missedBackupsMs
	rb.result.BackupOutdated = r.Base != nil && (r.BaseOutdated || missedBackups)
}

// recoveredExpiryMs returns the end of a trashed topic's window. The topic keeps the time that it had left when the
// cluster was lost. An outdated backup may have missed any restore, so the window then starts again.
func (rb *rebuild) recoveredExpiryMs(d *Deletion) int64 {
	leftMs := d.WindowMs()
	if !rb.result.BackupOutdated {
		leftMs = min(leftMs, max(d.ExpiresMs-rb.lostMs, minRecoveryWindowMs))
	}
	return max(d.ExpiresMs, rb.in.TimeMs+min(leftMs, maxRecoveryWindowMs))
}

// holdRetention keeps retention from deleting what the lost cluster would have kept, or what nobody could read in the
// outage. The limits in an outdated backup may have been raised since, so they count as unknown.
func (rb *rebuild) holdRetention(v *View) {
	pauses := v.featureLevel >= FeatureLevelSafeDefaults
	if pauses {
		v.outage = outage{startMs: min(rb.lostMs, rb.in.TimeMs), endMs: rb.in.TimeMs}
		if earlier := rb.base.outage; earlier.pauses(rb.lostMs) { // The records of that outage still wait.
			v.outage.startMs = min(v.outage.startMs, earlier.startMs)
		}
	}
	m := &mutation{View: v, result: &metav1.Result{}}
	for known := range v.Topics() {
		t, c := *known, known.EffectiveConfig()
		switch {
		case c.RetentionMs == Unlimited && c.RetentionBytes == Unlimited:
			continue
		case rb.result.BackupOutdated && !v.FollowsSourceRetention(known):
			rb.liftedLimits[t.UUID] = map[string]string{
				ConfigRetentionMs: strconv.FormatInt(c.RetentionMs, 10), ConfigRetentionBytes: strconv.FormatInt(c.RetentionBytes, 10),
			}
			t.Config = make(map[string]string)
			maps.Copy(t.Config, known.Config)
			maps.Copy(t.Config, unlimitedRetention())
		case pauses && c.RetentionMs > 0:
			t.recoveredRetentionMs, rb.result.RetentionPauseMs = c.RetentionMs, v.outage.pauseMs()
		}
		m.setTopic(&t)
	}
}
