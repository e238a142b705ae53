package transport

import (
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestOnlyTheLeadersOwnRemovalOfAFollowerIsWithheld(t *testing.T) {
	const term = 7
	configuration := func(term uint64, id raft.ServerID) *raft.Log {
		data := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1/A"}, {ID: id}}})
		return &raft.Log{Index: 5, Term: term, Type: raft.LogConfiguration, Data: data}
	}
	for name, c := range map[string]struct {
		entry *raft.Log
		want  uint64
	}{
		"the follower's removal":    {configuration(term, "n3/C"), 5},
		"another replica's removal": {configuration(term, "n2/B"), 0},
		"an earlier leader's entry": {configuration(term-1, "n3/C"), 0},
		"a command":                 {&raft.Log{Index: 5, Term: term}, 0},
	} {
		a := &raft.AppendEntriesRequest{Term: term, Entries: []*raft.Log{{Index: 4, Term: term - 1}, c.entry, {Index: 6, Term: term}}}
		require.Equal(t, c.want, removalIndex("n2/B", a), name)
	}
}
