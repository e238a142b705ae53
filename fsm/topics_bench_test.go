package fsm

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// BenchmarkDeleteTopics deletes and purges all topics of a cluster, to show how the cost grows with their number.
func BenchmarkDeleteTopics(b *testing.B) {
	for _, mirrored := range []bool{false, true} {
		for _, topics := range []int{500, 5000} {
			b.Run(fmt.Sprintf("mirrored=%t/topics=%d", mirrored, topics), func(b *testing.B) { benchmarkDeleteTopics(b, mirrored, topics) })
		}
	}
}

func benchmarkDeleteTopics(b *testing.B, mirrored bool, topics int) {
	b.Helper()
	var creates, deletes, purges []*metav1.Command
	for i := range topics {
		name := fmt.Sprintf("%016d", i)
		create := NewCommand(&metav1.CreateTopic{Name: name, Uuid: []byte(name), Partitions: 1})
		if mirrored {
			create = changeOld(b, fmt.Sprintf(`add_topic {name: %q uuid: %q partitions: 1}`, name, name))
		}
		creates = append(creates, create)
		deletes = append(deletes, NewCommand(&metav1.DeleteTopic{Name: name, Uuid: []byte(name)}))
		purges = append(purges, NewCommand(&metav1.PurgeTopic{Uuid: []byte(name), Term: 2}))
	}
	m := newMachine(b, initCluster(1), setLevel(FeatureLevel), changeOld(b, `create {spec {`+mirrorSpec+`}}`),
		NewCommand(&metav1.Batch{Commands: creates}), changeOld(b, `pause {}`))
	require.Equal(b, topics, m.state.View().NumTopics())
	batch := NewCommand(&metav1.Batch{Commands: append(deletes, purges...)})
	for b.Loop() {
		s := &State{view: m.state.View()}
		_, err := s.Apply(m.index+1, batch)
		require.NoError(b, err)
		require.Zero(b, s.View().NumTopics())
	}
}
