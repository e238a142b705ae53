package history

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMirrorViolations(t *testing.T) {
	p := Partition{Topic: "t"}
	write := func(m *Mirror, value string, offset int64, local bool) {
		batch := []*MirrorWrite{{Write: Write{Partition: p, Value: value}, Local: local}}
		m.Send(batch)
		m.Store(batch, offset)
		m.Commit(batch)
	}
	ends := map[Partition]CopyEnds{p: {Mirrored: 2, Uploaded: 3}}
	// The copy has "copied" at offset 0, a gap, and "local" at offset 2. The source has "stray" there.
	for name, tc := range map[string]struct {
		act  func(*Mirror)
		want []Kind
	}{
		"intact":        {func(m *Mirror) { m.Read(p, 0, 3, []Record{{0, "copied"}, {2, "local"}}) }, nil},
		"omitted":       {func(m *Mirror) { m.Read(p, 0, 2, nil) }, []Kind{Lost}},
		"shifted":       {func(m *Mirror) { m.Read(p, 1, 2, []Record{{1, "copied"}}) }, []Kind{Changed}},
		"invented":      {func(m *Mirror) { m.Read(p, 1, 2, []Record{{1, "other"}}) }, []Kind{Phantom}},
		"late segment":  {func(m *Mirror) { m.Read(p, 2, 3, []Record{{2, "stray"}}) }, []Kind{Changed, Lost}},
		"early write":   {func(m *Mirror) { write(m, "early", 1, true) }, []Kind{Changed}},
		"upload lost":   {func(m *Mirror) { m.EndEpoch(ends); m.Read(p, 2, 3, nil) }, []Kind{Lost}},
		"not uploaded":  {func(m *Mirror) { write(m, "pending", 3, true); m.EndEpoch(ends); m.Read(p, 3, 4, nil) }, nil},
		"compacted":     {func(m *Mirror) { m.compactedTopic = p.Topic; m.Read(p, 0, 2, nil) }, nil},
		"last of a key": {func(m *Mirror) { m.compactedTopic = p.Topic; m.Read(p, 2, 3, nil) }, []Kind{Lost}},
		"diverged": {func(m *Mirror) {
			m.RecoverSource(map[Partition]int64{p: 0})
			write(m, "new", 1, false)
			m.Read(p, 0, 2, []Record{{0, "copied"}, {1, "new"}})
		}, []Kind{Changed}},
	} {
		m := NewMirror("")
		write(m, "copied", 0, false)
		write(m, "stray", 2, false)
		write(m, "local", 2, true)
		tc.act(m)
		m.EndEpoch(ends)
		var got []Kind
		for _, v := range m.Check() {
			got = append(got, v.Kind)
		}
		require.Equal(t, tc.want, got, name)
	}
}
