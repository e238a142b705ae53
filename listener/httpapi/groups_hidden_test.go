package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
)

func TestLagInHiddenTopicsIsUnknown(t *testing.T) {
	f := newGroupFixture(t)
	f.joinGroup("mine", "t")
	f.enforce("alice", aliceMay(access.Describe, access.Groups, "mine"))
	g := call[Group](f, http.MethodGet, "/groups/mine", "")
	require.Nil(t, g.Lag)
	require.Nil(t, g.LagSeconds)
	require.Equal(t, Trend{Outlook: "unknown"}, g.Trend)
	require.Nil(t, call[GroupList](f, http.MethodGet, "/groups", "").Groups[0].Lag)
}
