package recovery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/storage/object"
)

func TestBackupFromTheFutureIsKeptForOneGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, future := &GroupBackups{Grace: time.Hour}, backup{Attributes: object.Attributes{Name: "b", ModTime: time.Now().AddDate(1, 0, 0)}}
		require.Empty(t, g.pastGrace([]backup{future}))
		<-time.After(g.Grace + time.Second)
		require.Len(t, g.pastGrace([]backup{future}), 1)
	})
}
