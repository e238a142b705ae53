package decodecost

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestOnlyTextsOfNearlyEmptyElementsAreRejected(t *testing.T) {
	for _, c := range []struct {
		measure  func([]byte) int
		element  string
		rejected bool
	}{
		{JSON, `{},`, true},
		{JSON, `{"":0},`, true},
		{JSON, `[[]],`, true},
		{JSON, `0,`, true},
		{JSON, `"",`, true},
		{JSON, `"\\",{},`, true},
		{JSON, `123,`, false},
		{JSON, `"\"{},{},{}",`, false},
		{JSON, `{"partition":1,"log_start_offset":"0"},`, false},
		{YAML, "0,", true},
		{YAML, "- \n", true},
		{YAML, "a:\n", true},
		{YAML, "-\u2028", true},
		{YAML, "  prod-1:\n    addr: n1.prod-1.example.com:50051\n", false},
	} {
		text := []byte(strings.Repeat(c.element, 1<<20/len(c.element)))
		err := Check("the text", len(text), c.measure(text))
		if c.rejected {
			require.ErrorContains(t, err, "the text has too many elements", c.element)
			require.Equal(t, reason.RequestTooLarge, reason.Of(err).Reason)
		} else {
			require.NoError(t, err, c.element)
		}
		require.NoError(t, Check("a short text", 2000, c.measure(text[:2000])), c.element)
	}
}
