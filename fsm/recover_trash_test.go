package fsm

import (
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// objectAt returns the name of an object that was written at the given time.
func objectAt(ms int64) string { return "C1/00/0/" + ulid.MustNew(uint64(ms), nil).String() + ".seg" }

// uploadAt uploads the next ten records of a topic's first partition. They have the timestamp writtenMs.
func (p *lostCluster) uploadAt(topic string, writtenMs, uploadedMs int64) {
	p.tb.Helper()
	base := partitionOf(p.tb, p.state.View(), topic, 0).NextBase()
	e, shard := p.put(objectAt(uploadedMs), topic, 0, base, base+10)
	e.MaxTimestampMs = writtenMs
	p.mustApply(commit(objectAt(uploadedMs), shard, e))
}

func TestRecoveryReportsLossesInTheTrash(t *testing.T) {
	p := newLostCluster(t)
	p.mustApply(setLevel(FeatureLevelUndelete))
	p.create("orders", 1)
	p.upload("a", "orders", 0, 0, 10)
	p.trash(1)
	p.lose("a")
	_, report := p.runRecovery(p.state.View())
	require.EqualValues(t, 10, report.LostRecords())
	require.Equal(t, []string{"a"}, report.Missing())
}

func TestRecoveryRedoesARestore(t *testing.T) {
	const laterMs = trashedMs + 2*lateWriteMs
	for _, name := range []string{"jobs", "renamed"} {
		for _, backup := range []string{"none", "live", "trashed", "recreated"} {
			t.Run(name+"/"+backup, func(t *testing.T) {
				p := newQueueCluster(t)
				p.mustApply(setLevel(FeatureLevelUndelete))
				p.mustApply(NewCommand(&metav1.AlterTopic{Name: "jobs", SetConfig: map[string]string{ConfigRetentionMs: "1000"}}))
				p.uploadAt("jobs", 1, 2)
				backups := map[string]*View{"live": p.state.View()}
				p.trash(1)
				backups["trashed"] = p.state.View()
				p.create("jobs", 1)
				p.uploadAt("jobs", laterMs, laterMs+1)
				backups["recreated"] = p.state.View()
				p.mustApply(p.undelete(name))
				p.uploadAt(name, laterMs+2, laterMs+3)

				v, report := p.runRecovery(backups[backup])
				restored, successor := storedTopic(v, 1), storedTopic(v, p.topics)
				require.False(t, restored.Trashed())
				require.EqualValues(t, Unlimited, restored.EffectiveConfig().RetentionMs, "the restore may have raised it")
				require.EqualValues(t, 20, partitionOf(t, v, name, 0).UploadedEnd)
				require.Equal(t, name == "jobs", successor.Trashed())
				if successor.Trashed() {
					require.Greater(t, restored.Incarnation(), successor.Incarnation())
				}
				p.state.view = v
				if backup != "none" {
					require.Equal(t, []string{name}, report.Restored)
					require.EqualValues(t, 5, p.queueStart(1).Offset)
				}
			})
		}
	}
}

func TestRecoveryTellsWhichNamesakeWasWrittenLast(t *testing.T) {
	const atMs = recoveredMs - dayMs
	type upload struct{ writtenMs, uploadedMs int64 }
	for name, tt := range map[string]struct {
		successor upload
		first     []upload
		filler    bool
		restored  bool
	}{
		"a backfill":                    {upload{atMs, atMs + 1}, []upload{{5, atMs + minuteMs}, {6, atMs + hourMs}}, false, true},
		"a late upload of the replaced": {upload{atMs, atMs + minuteMs}, []upload{{atMs + 10, atMs + 20}}, false, true},
		"a filler in the trash":         {upload{atMs, atMs + 1}, []upload{{atMs + 10, atMs + 20}}, true, true},
		"a backlog in the trash":        {upload{atMs, atMs + 1}, []upload{{5, atMs + hourMs}, {6, atMs + hourMs + 1000}}, false, false},
		"a backfill of the successor":   {upload{5, atMs + minuteMs}, []upload{{atMs + 10, atMs + 20}}, false, false},
	} {
		p := newLostCluster(t)
		p.mustApply(setLevel(FeatureLevelUndelete))
		p.create("orders", 1)
		for _, u := range tt.first {
			p.uploadAt("orders", u.writtenMs, u.uploadedMs)
		}
		p.trash(1)
		p.create("orders", 1)
		p.uploadAt("orders", tt.successor.writtenMs, tt.successor.uploadedMs)
		p.objects[len(p.objects)-1].Footer.CreatedMs = tt.successor.uploadedMs
		if tt.filler {
			p.putFiller(objectAt(atMs+hourMs), "orders", 10)
		}
		v, _ := p.runRecovery(nil)
		require.Equal(t, tt.restored, storedTopic(v, 2).Trashed(), name)
		require.EqualValues(t, 1, v.Generations().Newest, "the trash has raised the level to one that has generations")
	}
}

// A deleted topic uploads its pending records, even after its successor's.
func TestLateUploadDoesNotRestoreATopic(t *testing.T) {
	for _, backup := range []string{"none", "live", "trashed"} {
		for _, recreated := range []bool{true, false} {
			if !recreated && backup != "trashed" {
				continue // Nothing would show the deletion.
			}
			p := newLostCluster(t)
			p.mustApply(setLevel(FeatureLevelUndelete))
			p.create("orders", 1)
			e, _ := p.put(objectAt(trashedMs+2*lateWriteMs), "orders", 0, 0, 10)
			e.MaxTimestampMs = trashedMs + 1
			backups := map[string]*View{"live": p.state.View()}
			p.trash(1)
			backups["trashed"] = p.state.View()
			if recreated {
				p.create("orders", 1)
				p.uploadAt("orders", trashedMs+2, trashedMs+3)
			}
			v, _ := p.runRecovery(backups[backup])
			require.True(t, storedTopic(v, 1).Trashed(), backup)
		}
	}
}

func TestRecoveryKeepsDeadLettersWithTheirTopic(t *testing.T) {
	p := newLostCluster(t)
	p.mustApply(setLevel(FeatureLevelSafeDefaults))
	p.create("jobs", 1)
	p.create(LetterTopicName("jobs"), 1)
	backup := p.state.View()
	p.trash(1)
	p.create("jobs", 1)
	p.uploadAt("jobs", 1, 2)

	v, _ := p.runRecovery(backup)
	letters, ok := v.LetterTopic(storedTopic(v, 1))
	require.True(t, ok)
	require.Equal(t, uuidOf(2), letters.UUID[:])
	_, ok = v.LetterTopic(storedTopic(v, 3))
	require.False(t, ok, "the successor has no letters")
}
