package fsm

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// BenchmarkDeleteTopics deletes and purges all topics of a cluster, to show how the cost grows with their number.
func BenchmarkDeleteTopics(b *testing.B) {
	for _, owner := range []string{"none", "mirror", "queue"} {
		for _, topics := range []int{500, 5000} {
			b.Run(fmt.Sprintf("owner=%s/topics=%d", owner, topics), func(b *testing.B) {
				deleteAll := prepareDeletions(b, owner, topics)
				for b.Loop() {
					deleteAll()
				}
			})
		}
	}
}

func TestDeletingATopicDoesNotCopyTheOthers(t *testing.T) {
	allocatedBytes := func(owner string) uint64 {
		deleteAll := prepareDeletions(t, owner, 3000)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		deleteAll()
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	plain := allocatedBytes("none")
	for _, owner := range []string{"mirror", "queue"} {
		require.Less(t, allocatedBytes(owner), 2*plain, owner)
	}
}

// prepareDeletions creates topics, which may belong to a mirror or a queue, and returns a function that deletes them.
func prepareDeletions(tb testing.TB, owner string, topics int) func() {
	tb.Helper()
	var creates, deletes, purges []*metav1.Command
	queue := &metav1.ChangeShareGroup{Group: "q", Id: 1}
	for i := range topics {
		name := fmt.Sprintf("%016d", i)
		create := NewCommand(&metav1.CreateTopic{Name: name, Uuid: []byte(name), Partitions: 1})
		if owner == "mirror" {
			create = changeOld(tb, fmt.Sprintf(`add_topic {name: %q uuid: %q partitions: 1}`, name, name))
		}
		queue.Subscribe = append(queue.Subscribe, &metav1.ShareOffset{PartitionId: uint64(i + 1)})
		creates = append(creates, create)
		deletes = append(deletes, NewCommand(&metav1.DeleteTopic{Name: name, Uuid: []byte(name)}))
		purges = append(purges, NewCommand(&metav1.PurgeTopic{Uuid: []byte(name), Term: 2}))
	}
	m := newMachine(tb, initCluster(1), setLevel(FeatureLevel), changeOld(tb, `create {spec {`+mirrorSpec+`}}`),
		NewCommand(&metav1.Batch{Commands: creates}), changeOld(tb, `pause {}`))
	require.Equal(tb, topics, m.state.View().NumTopics())
	if owner == "queue" {
		m.mustApply(NewCommand(queue))
	}
	batch := NewCommand(&metav1.Batch{Commands: append(deletes, purges...)})
	return func() {
		s := &State{view: m.state.View()}
		_, err := s.Apply(m.index+1, batch)
		require.NoError(tb, err)
		require.Zero(tb, s.View().NumTopics())
	}
}
