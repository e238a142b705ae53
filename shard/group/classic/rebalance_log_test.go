package classic

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

func TestRebalanceLogsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var output bytes.Buffer
		s := &memStore{states: make(map[string]*State)}
		f := (&fixture{NewCoordinator(s, slog.New(slog.NewTextHandler(&output, nil))), s}).run(t)
		requireLine := func(cause string) {
			t.Helper()
			f.mu.Lock() // the coordinator logs while holding the lock
			defer f.mu.Unlock()
			require.Equal(t, 1, strings.Count(output.String(), "\n"), output.String())
			require.Regexp(t, `consumer group is rebalancing" group=g protocol=classic .* member=c-.*cause="`+cause, output.String())
			output.Reset()
		}
		joined := f.joinAll(t, joinRequest(""), joinRequest(""))
		f.syncAll(t, joined)
		requireLine("the member joined")

		var ids []string
		for id := range joined {
			ids = append(ids, id)
		}
		require.NoError(t, f.Leave(t.Context(), "g", MemberRef{MemberID: ids[0], Reason: "poll timeout"}))
		f.syncAll(t, f.joinAll(t, joinRequest(ids[1])))
		requireLine(`the member left \(client reason: poll timeout\)`)

		require.NoError(t, pause.For(t.Context(), time.Minute))
		requireLine("the member sent no heartbeat within its session timeout of 10s")
	})
}
