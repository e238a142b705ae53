package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

func TestTimesAreShownAsResolved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		day := time.Date(2000, 1, 10, 0, 0, 0, 0, time.Local)
		require.NoError(t, pause.For(t.Context(), time.Until(day.Add(12*time.Hour))))
		hour := func(n time.Duration) client.Position { return client.AtTime(day.Add(n * time.Hour)) }
		for _, c := range []struct {
			start client.Position
			text  string
			want  client.Position
			shown string
		}{
			{client.LogStart, "22:00", hour(-2), `^--to is 2000-01-09 22:00:00 \S+, 14h ago\n$`},
			{client.LogStart, "2h", hour(10), `^--to is 2000-01-10 10:00:00 \S+, 2h ago\n$`},
			{hour(-3), "22:00", hour(-2), `2000-01-09 22:00`},
			{hour(9), "17:00", hour(17), `^--to is 2000-01-10 17:00:00 \S+, 5h in the future\n$`},
			{hour(-2), "13:00", hour(13), `2000-01-10 13:00`},
			{hour(9), "end", client.LogEnd, `^$`},
			{hour(9), hour(1).String(), hour(1), `^$`},
		} {
			var stderr strings.Builder
			got, err := newApp(nil, nil, &stderr).parseEnd("--to", c.text, c.start)
			require.NoError(t, err)
			require.Equal(t, c.want, got, c.text)
			require.Regexp(t, c.shown, stderr.String())
		}
	})
}

func TestResetBeyondTheEndChangesNothing(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\nc\n", "produce", "t")
	s.okLines("group reset g --topic t --to 1 --execute")
	r := s.run("", strings.Fields("group reset g --topic t --to 4 --execute")...)
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, `offset 4 is beyond the end of partition 0 of topic "t", which is 3; select a partition`)
	require.EqualValues(t, 1, s.cluster.Offset("g", "t", 0))
	s.okLines("group reset g --topic t --to 3 --execute")
}
