package fsm

import (
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const (
	minuteMs = 60_000
	dayMs    = 24 * hourMs
)

// newRetainingCluster returns a cluster whose topic "orders" keeps records for an hour.
func newRetainingCluster(t *testing.T) *lostCluster {
	t.Helper()
	c := newLostCluster(t)
	c.mustApply(setLevel(FeatureLevel))
	c.mustApply(createTopic(1, "orders", 1, map[string]string{ConfigRetentionMs: "3600000", ConfigMaxMessageBytes: "1000"}))
	return c
}

// recoverAndStart completes and runs a recovery at recoveredMs, and registers the first node at startMs.
func (p *lostCluster) recoverAndStart(r Recovery, startMs int64) (*View, *RecoveryReport) {
	p.tb.Helper()
	r.ID, r.TimeMs, r.Base, r.ClusterID, r.Shards, r.Objects = "R1", recoveredMs, p.state.View(), "C1", 3, p.objects
	v, report, err := Recover(&r)
	require.NoError(p.tb, err)
	p.state.view = restoreView(p.tb, snapshotOf(p.tb, v))
	for i, id := range []string{"n1", "n2"} {
		cmd := registerNode(id, "i")
		cmd.GetRegisterNode().FeatureLevel, cmd.GetRegisterNode().TimeMs = FeatureLevel, startMs+int64(i)*hourMs
		p.mustApply(cmd)
	}
	return restoreView(p.tb, snapshotOf(p.tb, p.state.View())), report
}

func TestRetentionPausesForAsLongAsTheOutageTook(t *testing.T) {
	for name, tt := range map[string]struct{ lostAgoMs, startDelayMs, pauseMs int64 }{
		"short outage": {10 * minuteMs, 5 * minuteMs, 15 * minuteMs},
		"long outage":  {9 * dayMs, 0, dayMs},
		"late start":   {minuteMs, 3 * dayMs, dayMs},
		"wrong clock":  {minuteMs, -3 * dayMs, dayMs},
	} {
		startMs := recoveredMs + tt.startDelayMs
		v, report := newRetainingCluster(t).recoverAndStart(Recovery{NewestBackupMs: recoveredMs - tt.lostAgoMs}, startMs)
		require.Equal(t, min(tt.lostAgoMs, dayMs), report.RetentionPauseMs, name)
		require.True(t, v.RetentionPaused(storedTopic(v, 1), startMs+tt.pauseMs-1), name)
		require.False(t, v.RetentionPaused(storedTopic(v, 1), startMs+tt.pauseMs), name)
	}
}

func TestRetentionPausesNeitherAPurgeNorANewTopic(t *testing.T) {
	c := newRetainingCluster(t)
	c.recoverAndStart(Recovery{NewestBackupMs: recoveredMs - dayMs}, recoveredMs)
	c.mustApply(createTopic(2, "new", 1, nil))
	require.False(t, c.state.View().RetentionPaused(storedTopic(c.state.View(), 2), recoveredMs))
	for retentionMs, paused := range map[string]bool{"7200000": true, "1000": false} {
		c.mustApply(NewCommand(&metav1.AlterTopic{Name: "orders", SetConfig: map[string]string{ConfigRetentionMs: retentionMs}}))
		require.Equal(t, paused, c.state.View().RetentionPaused(storedTopic(c.state.View(), 1), recoveredMs), retentionMs)
	}
}

func TestOutdatedBackupDoesNotBringBackItsRetention(t *testing.T) {
	const backupMs = recoveredMs - dayMs
	for name, tt := range map[string]struct {
		corrupt, outdated bool
		uploadedAfterMs   []int64
	}{
		"the newest backup":             {uploadedAfterMs: []int64{1000, minuteMs}},
		"an upload after an idle night": {uploadedAfterMs: []int64{10 * hourMs}},
		"a newer backup is corrupt":     {corrupt: true, outdated: true},
		"backups have failed":           {uploadedAfterMs: []int64{1000, hourMs}, outdated: true},
	} {
		c := newRetainingCluster(t)
		for i, ms := range tt.uploadedAfterMs {
			c.put("C1/0/"+ulid.MustNew(uint64(backupMs+ms), nil).String()+".seg", "orders", 0, int64(i), int64(i+1))
		}
		v, report := c.recoverAndStart(Recovery{NewestBackupMs: backupMs, BaseOutdated: tt.corrupt}, recoveredMs)
		require.Equal(t, tt.outdated, report.BackupOutdated, name)
		config := storedTopic(v, 1).EffectiveConfig()
		require.Equal(t, tt.outdated, config.RetentionMs == Unlimited, name)
		require.EqualValues(t, 1000, config.MaxMessageBytes, name)
		if tt.outdated {
			require.Equal(t, map[string]string{ConfigRetentionMs: "3600000", ConfigRetentionBytes: "-1"}, report.Topics[0].LiftedLimits, name)
		}
	}
}

func TestRecoveryExtendsAnUndeleteWindowOnlyByTheOutage(t *testing.T) {
	const lostMs, startMs = recoveredMs - 10*minuteMs, recoveredMs + 2*dayMs
	for name, tt := range map[string]struct {
		leftMs, wantMs int64
		outdated       bool
	}{
		"the time that was left":     {leftMs: 3 * hourMs, wantMs: 3 * hourMs},
		"time to repeat the restore": {leftMs: minuteMs, wantMs: hourMs},
		"an outdated backup":         {leftMs: minuteMs, wantMs: dayMs, outdated: true},
	} {
		c := newRetainingCluster(t)
		deletion := storedTopic(c.state.View(), 1).DeleteCommand(lostMs + tt.leftMs - dayMs)
		deletion.ExpiresMs = lostMs + tt.leftMs
		c.mustApply(NewCommand(deletion))
		v, _ := c.recoverAndStart(Recovery{NewestBackupMs: lostMs, BaseOutdated: tt.outdated}, startMs)
		require.Equal(t, startMs+tt.wantMs, storedTopic(v, 1).Deletion.ExpiresMs, name)
	}
}
