package events

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDetailsNameOnlyWhatAChangeContains(t *testing.T) {
	require.Empty(t, Prefixed(": ", List[string]("unset", nil), Configs("set", nil), If(false, "force")))
	require.Equal(t, `: unset a "b c", set k="" l=1 m="x,y", force`,
		Prefixed(": ", List("unset", []string{"a", "b c"}), "", Configs("set", map[string]string{"m": "x,y", "k": "", "l": "1"}), If(true, "force")))
}
