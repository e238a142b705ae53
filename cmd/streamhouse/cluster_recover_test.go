package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestRecoverReportsUnknownLoss(t *testing.T) {
	newReport := func(gaps ...fsm.RecoveredGap) *fsm.RecoveryReport {
		return &fsm.RecoveryReport{Topics: []fsm.RecoveredTopic{{Name: "t", Partitions: []fsm.RecoveredPartition{{End: 9, Records: 9, Gaps: gaps}}}}}
	}
	uploaded := time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	for want, plan := range map[string]*recovery.Plan{
		"Nothing was ever uploaded":       {Report: newReport()},
		"upload at 2026-03-04T05:06:07.0": {Report: newReport(), LastUpload: uploaded},
		"from offset 1 is in the gap at":  {Report: newReport(fsm.RecoveredGap{From: 4, To: 5, Undecided: 3})},
		"account for 3 lost records":      {Report: newReport(fsm.RecoveredGap{From: 2, To: 5}), LastUpload: uploaded},
	} {
		plan.View = fsm.New().View()
		var out bytes.Buffer
		a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
		require.NoError(t, a.writeRecovery(output.Table, newRecoverJSON(recovery.Cluster{}, plan, false)))
		require.Contains(t, out.String(), want)
		require.Contains(t, out.String(), "their number is unknown")
		require.NotRegexp(t, `\b0 (are )?lost|\bok\b|passwords|no gaps`, out.String())
	}
}

func TestRecoverReportsTheTrash(t *testing.T) {
	lost := []fsm.RecoveredPartition{{End: 9, Gaps: []fsm.RecoveredGap{{From: 2, To: 5, Object: "o", Reason: "the object is missing"}}}}
	plan := &recovery.Plan{
		View: fsm.New().View(), Checkpoint: "backup",
		Report: &fsm.RecoveryReport{Trash: []fsm.RecoveredTopic{{Name: "t", Partitions: lost}}, Restored: []string{"back"}},
	}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeRecovery(output.Table, newRecoverJSON(recovery.Cluster{}, plan, false)))
	require.Regexp(t, `(?s)3 lost records.*t \(deleted\).*lost 2 to 5.*topic back is recovered as a live topic`, out.String())
	require.ErrorIs(t, plan.CheckComplete(), recovery.ErrIncomplete)
}

func TestRecoverNamesChangelogsWithoutAnOffsetGap(t *testing.T) {
	plan := &recovery.Plan{View: fsm.New().View(), Report: &fsm.RecoveryReport{Topics: []fsm.RecoveredTopic{
		{Name: "app-store-changelog", Partitions: []fsm.RecoveredPartition{{End: 9}}},
		{Name: "db-changelog", Partitions: []fsm.RecoveredPartition{{End: 9, OffsetGap: 100}}},
	}}}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeRecovery(output.JSON, newRecoverJSON(recovery.Cluster{}, plan, false)))
	require.Contains(t, out.String(), `"next_offset": 109`)
	require.Contains(t, out.String(), "topic app-store-changelog gets no offset gap")
	require.NotContains(t, out.String(), "topic db-changelog gets")
}

func TestRecoverSaysWhatTheBackupMayHaveMissed(t *testing.T) {
	state := fsm.New()
	for i, cmd := range []*metav1.Command{
		fsm.NewCommand(&metav1.InitCluster{ClusterId: "C", ClusterName: "c", Shards: 1}),
		fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}),
		fsm.NewCommand(&metav1.ChangeAccess{PutUsers: []*metav1.PutUser{{Name: "alice", CreatedMs: 1}}}),
	} {
		res, err := state.Apply(uint64(i+1), cmd)
		require.NoError(t, err)
		require.Nil(t, res.GetRejection())
	}
	limits := map[string]string{fsm.ConfigRetentionMs: "60000", fsm.ConfigRetentionBytes: "-1"}
	plan := &recovery.Plan{
		View: state.View(), Checkpoint: "backup", CheckpointTime: time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC),
		Report: &fsm.RecoveryReport{
			BackupOutdated: true, RetentionPauseMs: 600_000,
			Topics: []fsm.RecoveredTopic{{Name: "t", LiftedLimits: limits, Partitions: []fsm.RecoveredPartition{{End: 9}}}},
		},
	}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeRecovery(output.Table, newRecoverJSON(recovery.Cluster{}, plan, false)))
	for _, want := range []string{
		"retention unlimited", "topic alter t --config retention.ms=60000 --config retention.bytes=-1\n", "so far that is 10m",
		"ACLs are those of the metadata backup from 2026-03-04T05:06:07",
	} {
		require.Contains(t, out.String(), want)
	}
}

func TestRecoverListsAbortedTransactions(t *testing.T) {
	plan := &recovery.Plan{
		View:       fsm.New().View(),
		Report:     &fsm.RecoveryReport{Topics: []fsm.RecoveredTopic{{Name: "t", Partitions: []fsm.RecoveredPartition{{Number: 2, ID: 4, End: 9}}}}},
		Unfinished: map[uint64][]record.OpenPart{4: {{ProducerID: 7, First: 5}}},
	}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeRecovery(output.Table, newRecoverJSON(recovery.Cluster{}, plan, false)))
	require.Contains(t, out.String(), "topic t, partition 2: the recovery aborts the transaction of producer id 7 from offset 5")
}

func TestRecoverReportsLostSchemaChanges(t *testing.T) {
	plan := &recovery.Plan{View: fsm.New().View(), Report: &fsm.RecoveryReport{}, LostSchemaChanges: 2, SchemaProblems: []string{"revisions 4 to 5 are lost"}}
	for format, want := range map[output.Format]string{output.Table: "Schema registry: 0 schemas, 0 versions, 2 lost changes", output.JSON: `"lost_changes": 2`} {
		var out bytes.Buffer
		a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
		require.NoError(t, a.writeRecovery(format, newRecoverJSON(recovery.Cluster{}, plan, false)))
		require.Contains(t, out.String(), want)
		require.Contains(t, out.String(), "schema registry: revisions 4 to 5 are lost")
	}
}

func TestRecoverReportsPausedMirrors(t *testing.T) {
	plan := &recovery.Plan{View: fsm.New().View(), Report: &fsm.RecoveryReport{PausedMirrors: []string{"old"}}}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeRecovery(output.JSON, newRecoverJSON(recovery.Cluster{}, plan, false)))
	require.Regexp(t, `"paused_mirrors": \[\s+"old"`, out.String())
	require.Contains(t, out.String(), `"streamhouse mirror resume old"`)
}

func TestRecoverReportsUnauditedSegments(t *testing.T) {
	plan := &recovery.Plan{View: fsm.New().View(), Report: &fsm.RecoveryReport{}, Unaudited: 4096, FurtherMissing: 7}
	for format, want := range map[output.Format]string{
		output.Table: `Also missing: the objects of 7 sealed segments.*\nNot checked: the objects of up to 4096 sealed segments.*--verify-all`,
		output.JSON:  `"unaudited_segments": ?4096,\s*"further_missing_segments": ?7`,
	} {
		var out bytes.Buffer
		a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
		require.NoError(t, a.writeRecovery(format, newRecoverJSON(recovery.Cluster{}, plan, false)))
		require.Regexp(t, want, out.String())
		require.NotContains(t, out.String(), "readable")
	}
}
