package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
)

// recoverWithGaps runs a recovery with the default offset gap, and returns its result after a round trip through a
// snapshot.
func (p *lostCluster) recoverWithGaps(base *View) (*View, *RecoveryReport) {
	p.tb.Helper()
	v, report, err := Recover(&Recovery{
		ID: "R2", TimeMs: recoveredMs, Base: base, ClusterID: "C1", ClusterName: "test", Shards: 3, CreatedMs: 1, Objects: p.objects,
		OffsetGap: OffsetGap,
	})
	require.NoError(p.tb, err)
	return restoreView(p.tb, snapshotOf(p.tb, v)), report
}

// putFiller writes the segment of an offset gap of the first partition of a topic.
func (p *lostCluster) putFiller(name, topic string, from int64) {
	p.tb.Helper()
	e, _ := p.put(name, topic, 0, from, from+OffsetGap)
	e.Transactions = &metav1.SegmentTransactions{DataEnd: from}
	p.objects[len(p.objects)-1].Footer.GetSegments()[0].Records = 1
}

func TestRecoveryLeavesAnOffsetGapInEveryPartition(t *testing.T) {
	c := newLostCluster(t)
	c.create("orders", 2)
	c.upload("a", "orders", 0, 0, 100)
	require.Less(t, c.state.View().FeatureLevel(), uint32(FeatureLevelAccess))

	v, report := c.recoverWithGaps(c.state.View())
	require.Equal(t, offsetset.Set{{From: 100, To: 100 + OffsetGap}}, partitionOf(t, v, "orders", 0).OffsetGaps)
	require.Equal(t, offsetset.Set{{From: 0, To: OffsetGap}}, partitionOf(t, v, "orders", 1).OffsetGaps)
	require.Equal(t, RecoveredPartition{ID: 1, End: 100, OffsetGap: OffsetGap, Records: 100}, report.Topics[0].Partitions[0])
	require.EqualValues(t, FeatureLevelSafeDefaults, v.FeatureLevel(), "an older node would ignore the gaps")
	require.EqualValues(t, 1, v.Generations().Newest, "the view must pass through the switch of the level")
	require.False(t, v.HasSecurityMode(), "the higher level must not stand for the mode off")

	again, _ := c.recoverWithGaps(v)
	require.Equal(t, partitionOf(t, v, "orders", 0).OffsetGaps, partitionOf(t, again, "orders", 0).OffsetGaps, "no record followed the gap")
}

func TestRecoveryWithoutABackupFindsEarlierOffsetGaps(t *testing.T) {
	c := newLostCluster(t)
	c.create("orders", 1)
	c.upload("a", "orders", 0, 0, 100)
	c.epoch = "R1"
	c.putFiller("b", "orders", 100)
	c.put("c", "orders", 0, 100+OffsetGap, 110+OffsetGap)

	v, report := c.recoverWithGaps(nil)
	require.Equal(t, offsetset.Set{{From: 100, To: 100 + OffsetGap}, {From: 110 + OffsetGap, To: 110 + 2*OffsetGap}},
		partitionOf(t, v, "orders", 0).OffsetGaps)
	require.Equal(t, RecoveredPartition{ID: 1, End: 110 + OffsetGap, OffsetGap: OffsetGap, Records: 110}, report.Topics[0].Partitions[0])
}

func TestMissingFillerLosesNoRecords(t *testing.T) {
	c := newLostCluster(t)
	c.create("orders", 1)
	c.upload("a", "orders", 0, 0, 100)
	base, _ := c.recoverWithGaps(c.state.View())
	c.epoch = "R2"
	c.put("c", "orders", 0, 100+OffsetGap, 110+OffsetGap)

	_, report := c.recoverWithGaps(base)
	require.Len(t, report.Topics[0].Partitions[0].Gaps, 1, "reads of the range fail")
	require.Zero(t, report.LostRecords())
	require.EqualValues(t, 110, report.Records())
}

func TestOnlyChangelogsOfKafkaStreamsGetNoOffsetGap(t *testing.T) {
	c := newLostCluster(t)
	c.mustApply(NewCommand(&metav1.SetFeatureLevel{Level: FeatureLevel}))
	compact := map[string]string{ConfigCleanupPolicy: "compact"}
	ofStreams := map[string]string{ConfigCleanupPolicy: "compact", ConfigTimestampType: createTime}
	topics := []struct {
		name                 string
		config               map[string]string
		gap, gapWithNoBackup bool
	}{
		{"new-counts-changelog", ofStreams, false, true},
		{"my-app-counts-changelog", compact, false, false},
		{"shop-db-changelog", compact, true, true},
		{"my-app-changelog", compact, true, true},
		{"my-app-audit-changelog", nil, true, false},
		{"db-changelog", ofStreams, true, true},
	}
	for i, tt := range topics {
		c.mustApply(createTopic(byte(i+1), tt.name, 1, tt.config))
		c.upload(tt.name, tt.name, 0, 0, 10)
	}
	for _, base := range []*View{c.state.View(), nil} {
		v, _, err := Recover(&Recovery{
			ID: "R1", TimeMs: recoveredMs, Base: base, ClusterID: "C1", Shards: 3, Objects: c.objects, OffsetGap: OffsetGap,
			Groups: []string{"my-app", "sho"},
		})
		require.NoError(t, err)
		for _, tt := range topics {
			want := tt.gap && base != nil || tt.gapWithNoBackup && base == nil
			require.Equal(t, want, len(partitionOf(t, v, tt.name, 0).OffsetGaps) > 0, "%s, with a backup: %t", tt.name, base != nil)
		}
	}
}

func TestCopiedOffsetGapSurvivesARecovery(t *testing.T) {
	for _, level := range []uint32{FeatureLevelUndelete, FeatureLevelSafeDefaults} {
		c := newMirroringCluster(t, "")
		c.mustApply(setLevel(level))
		backup, gaps := c.state.View(), offsetset.Set{{From: 3, To: 3 + OffsetGap}}
		e, shard := c.put("a", "orders", 0, 0, 5+OffsetGap)
		e.Mirrored, e.OffsetGaps = true, gaps.Encode()
		c.mustApply(commit("a", shard, e))
		if recorded := partitionOf(t, c.state.View(), "orders", 0).OffsetGaps; level < FeatureLevelSafeDefaults {
			require.Empty(t, recorded, "an older node would ignore the field")
			continue
		}
		v, report := c.recoverWithGaps(backup)
		require.Equal(t, gaps, partitionOf(t, v, "orders", 0).OffsetGaps)
		require.EqualValues(t, 5, report.Records())
	}
}

func TestRecoveryReleasesTheGroupsOfAForcedPromotionThatTheBackupHasMissed(t *testing.T) {
	for _, forced := range []bool{false, true} {
		c := newMirroringCluster(t, "")
		require.True(t, c.extend("a", true, 0, 5))
		backup := c.state.View()
		if forced {
			c.putFiller("b", "orders", 5)
		} else {
			c.put("b", "orders", 0, 5, 7)
		}
		v, _ := c.recoverWithGaps(backup)
		require.True(t, v.Mirrors()[0].Finished)
		require.Equal(t, forced, v.Mirrors()[0].GroupsReleased)
	}
}

func TestReadPassesADeletedOffsetGap(t *testing.T) {
	p := &Partition{LogStart: 200, OffsetGaps: offsetset.Set{{From: 100, To: 200}}}
	for offset, want := range map[int64]int64{99: 99, 100: 200, 150: 200, 200: 200, 201: 201} {
		require.Equal(t, want, p.ReadOffset(offset))
	}
	p.LogStart = 201
	require.EqualValues(t, 150, p.ReadOffset(150), "a record after the gap was deleted")
}
