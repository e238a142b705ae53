package gossip

import (
	"strings"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/fitness"
)

func TestMetaRoundTrip(t *testing.T) {
	long := strings.Repeat("h", 200) + ".example.com"
	for name, m := range map[string]Member{
		"minimal": {NodeID: "a", Incarnation: incarnation(1)},
		"one host": {
			NodeID: "a", Incarnation: incarnation(1), ClusterID: "c", Zone: "z", Fresh: true, Registered: true, Leaving: true, BootstrapExpect: 3,
			RaftAddr: long + ":1", GossipAddr: long + ":4", Failed: true, StartedMs: 1_700_000_000_000,
			fitness: fitness.State{
				Known: true, Faults: fitness.AllCauses, Phase: fitness.OnTrial, RecoversFrom: fitness.Of(fitness.Network), Relapses: 200,
				Worried: true, Stuck: true, Figures: fitness.Figures{fitness.Pause: 1, fitness.LedKiB: 1 << 30, fitness.CPUTime: 7},
				Busy: fitness.AllCauses,
			},
		},
		"hosts differ": {
			NodeID: "a", Incarnation: incarnation(1),
			RaftAddr: "[::1]:1", GossipAddr: ":4",
		},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := encodeMeta(&m)
			require.NoError(t, err)
			got, err := decodeMember(m.name(), b)
			require.NoError(t, err)
			if name == "hosts differ" {
				m.GossipAddr = "[::1]:4"
			}
			require.Equal(t, m, got)
		})
	}
}

func TestFitnessOfVersionWithoutLoad(t *testing.T) {
	const field = "\x08\x00\x00\x00\x01" + "\x01\x02\x03\x04\x05\x06\x07\x08\x09"
	want := fitness.State{Known: true, Faults: fitness.Of(fitness.Network), Worried: true, Figures: fitness.Figures{1, 2, 3, 4, 5, 6, 7, 8, 9}}
	require.Equal(t, want, decodeFitness(appendString(nil, field)))
	require.Zero(t, decodeFitness(appendString(nil, field[:len(field)-1])))
}

// A later version may append fields.
func TestMetaFromLaterVersion(t *testing.T) {
	m := Member{NodeID: "a", Incarnation: incarnation(1), ClusterID: "c", StartedMs: 1}
	b, err := encodeMeta(&m)
	require.NoError(t, err)
	b[0]++
	got, err := decodeMember(m.name(), append(b, "more"...))
	require.NoError(t, err)
	require.Equal(t, m, got)
}

func TestCorruptMetaIsRejected(t *testing.T) {
	m := Member{NodeID: "a", Incarnation: incarnation(1), ClusterID: "c", RaftAddr: "h:1"}
	encoded, err := encodeMeta(&m)
	require.NoError(t, err)
	for n := range encoded {
		_, err := decodeMember(m.name(), encoded[:n])
		require.ErrorIs(t, err, errBadMeta, "truncated to %d bytes", n)
	}
	for _, name := range []string{"", "a", "a/", "/" + incarnation(1), "a b/" + incarnation(1)} {
		_, err := decodeMember(name, encoded)
		require.ErrorIs(t, err, errBadMeta, name)
	}
}

func FuzzDecodeMember(f *testing.F) {
	m := Member{NodeID: "a", Incarnation: incarnation(1), ClusterID: "c", Zone: "z", RaftAddr: "h:1"}
	encoded, err := encodeMeta(&m)
	require.NoError(f, err)
	f.Add(m.name(), encoded)
	f.Add(m.name(), []byte{1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Add("", []byte{})
	f.Fuzz(func(t *testing.T, name string, meta []byte) {
		m, err := decodeMember(name, meta)
		if err != nil {
			return
		}
		require.LessOrEqual(t, len(meta), memberlist.MetaMaxSize)
		b, err := encodeMeta(&m)
		if err != nil {
			return
		}
		again, err := decodeMember(m.name(), b)
		require.NoError(t, err)
		require.Equal(t, m.NodeID, again.NodeID)
		require.Equal(t, m.ClusterID, again.ClusterID)
	})
}
