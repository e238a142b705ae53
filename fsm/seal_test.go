package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const firstPage = "C1/g3/pages/1.page"

func sharedObject(i int64) string { return fmt.Sprintf("C1/g1/0/%d.seg", i) }

// sweptMachine returns a machine with two partitions that share five objects of a swept generation.
func sweptMachine(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t, initCluster(1), setLevel(FeatureLevelHistory), createTopic(1, "logs", 2, nil))
	for i := range int64(5) {
		m.mustApply(commit(sharedObject(i), 0, segment(1, 10*i, 10*i+10), segment(2, 10*i, 10*i+10)))
	}
	for _, body := range []proto.Message{
		&metav1.OpenGeneration{Generation: 2}, &metav1.OpenGeneration{Generation: 3}, &metav1.SweepGenerations{End: 2},
	} {
		m.mustApply(NewCommand(body))
	}
	return m
}

// sealRun returns the command that seals the first n segments, and their entries.
func (m *machine) sealRun(page string, partitionID uint64, n int) (*metav1.Command, []PageEntry) {
	v := m.state.View()
	p, _ := v.Partition(partitionID)
	var entries []PageEntry
	for i := range n {
		entries = append(entries, v.PageEntry(&p.Segments[i]))
	}
	ref := NewReference(page, entries)
	return NewCommand(&metav1.SealSegments{
		Page: page, PartitionId: partitionID, BaseOffset: ref.BaseOffset, EndOffset: ref.EndOffset, Hash: ref.Page.Hash,
	}), entries
}

func TestClosedGenerationRejectsCommits(t *testing.T) {
	m := sweptMachine(t)
	require.NotNil(t, m.apply(commit("C1/g1/0/late.seg", 0, segment(1, 50, 60))).GetRejection())
	require.NotNil(t, m.apply(commit("C1/3f/0/late.seg", 0, segment(1, 50, 60))).GetRejection())
	m.mustApply(commit(sharedObject(4), 0, segment(1, 40, 50), segment(2, 40, 50))) // a retry
	m.mustApply(commit("C1/g2/0/slow.seg", 0, segment(1, 50, 60)))
	require.NotNil(t, m.apply(NewCommand(&metav1.SweepGenerations{End: 3})).GetRejection(), "generation 2 is open")
	require.NotNil(t, m.apply(NewCommand(&metav1.OpenGeneration{Generation: 5})).GetRejection(), "a recovery would not find it")

	m.mustApply(drop("C1/g1/0/late.seg"))
	m.mustApply(forget("C1/g1/0/late.seg"))
	require.Zero(t, m.state.View().commitFloor, "a closed generation needs no floor")
}

func TestSealIsRejectedAfterAChange(t *testing.T) {
	for name, change := range map[string]*metav1.Command{
		"a trim of the run":               trim(1, 5),
		"a trim of the other partition":   trim(2, 10),
		"a repair":                        replace(sharedObject(1), commit("C1/g3/0/new.seg", 0, segment(1, 10, 20))),
		"the page is marked as an orphan": drop(firstPage),
		"compaction":                      NewCommand(&metav1.AlterTopic{Name: "logs", SetConfig: map[string]string{ConfigCleanupPolicy: "compact"}}),
		"the deletion of the topic":       deleteTopic(1, "logs"),
	} {
		t.Run(name, func(t *testing.T) {
			m := sweptMachine(t)
			seal, _ := m.sealRun(firstPage, 1, 3)
			m.mustApply(change)
			require.NotNil(t, m.apply(seal).GetRejection())
		})
	}
	m := sweptMachine(t)
	seal, _ := m.sealRun(firstPage, 1, 5)
	require.NotNil(t, m.apply(seal).GetRejection(), "the last segment stays in memory")
}

func TestUnsealRestoresWhatWasSealed(t *testing.T) {
	m := sweptMachine(t)
	before := m.state.View()
	sealOther, _ := m.sealRun("C1/g3/pages/2.page", 2, 4)
	seal, entries := m.sealRun(firstPage, 1, 4)
	for _, cmd := range []*metav1.Command{sealOther, seal, seal} {
		m.mustApply(cmd)
	}
	require.False(t, m.state.View().ObjectKnown(sharedObject(0)))
	// The hash is stored, so it must never change.
	require.Equal(t, "50ca7877d20929da", fmt.Sprintf("%x", seal.GetSealSegments().GetHash()))

	ref := m.state.View().ReferencesIn(1, 0, 1)[0]
	middle := slices.Collect(UnsealCommands(&ref, entries, func(i int) bool { return i == 1 }))[0]
	for name, falsify := range map[string]func(*metav1.UnsealSegments){
		"another object":      func(c *metav1.UnsealSegments) { c.Entries[0].Segment.Object = sharedObject(2) },
		"another count":       func(c *metav1.UnsealSegments) { c.Entries[0].ObjectSegments = 1 },
		"another page":        func(c *metav1.UnsealSegments) { c.Page = "C1/g3/pages/2.page" },
		"a part is missing":   func(c *metav1.UnsealSegments) { c.After = nil },
		"a part is too small": func(c *metav1.UnsealSegments) { c.Before.Entry.SizeBytes-- },
	} {
		wrong := proto.CloneOf(middle)
		falsify(wrong.GetUnsealSegments())
		require.NotNil(t, m.apply(wrong).GetRejection(), name)
	}
	for cmd := range UnsealCommands(&ref, entries, func(i int) bool { return i != 2 }) {
		m.mustApply(cmd)
	}
	require.NotNil(t, m.apply(middle).GetRejection(), "a late command")
	ref = m.state.View().ReferencesIn(1, 0, 50)[0]
	m.mustApply(slices.Collect(UnsealCommands(&ref, entries[2:3], func(int) bool { return true }))[0])

	was, _ := before.Partition(1)
	p, _ := m.state.View().Partition(1)
	require.Equal(t, was, p)
	require.Equal(t, entries[0], m.state.View().PageEntry(&p.Segments[0]))
	require.Equal(t, []string{firstPage}, slices.Collect(m.state.View().UnusedObjects()))
}
