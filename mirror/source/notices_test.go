package source_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/mirror/source"
)

func TestNoticesArePrintableAndLimitedByKind(t *testing.T) {
	var n source.Notices
	n.Addf("group", "a\x1b\xff", "it is %s", "not\ncopied")
	for i := range 4 {
		n.Addf("topic", fmt.Sprint(i), "stopped")
	}
	n.Addf("group", "b", "100%% copied")
	var lines []string
	for _, notice := range n.Limited(2) {
		lines = append(lines, notice.GetKind()+"/"+notice.GetName()+": "+notice.GetMessage())
	}
	require.Equal(t, []string{
		"group/a \uFFFD: it is not copied", "topic/0: stopped", "topic/1: stopped", "topic/: only 2 of 4 notices are listed", "group/b: 100% copied",
	}, lines)
}
