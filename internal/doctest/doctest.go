// Package doctest keeps the generated sections of the manual equal to the code, and parses its examples for tests.
package doctest

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Section requires a page to have the text want between the lines "<!-- NAME: ... -->" and "<!-- end of NAME -->". If
// update is set, it writes the text there instead.
func Section(t *testing.T, path, name, want string, update bool) {
	t.Helper()
	page, err := os.ReadFile(path)
	require.NoError(t, err)
	begin, end := "<!-- "+name+": ", "<!-- end of "+name+" -->\n"
	_, rest, _ := strings.Cut(string(page), begin)
	_, rest, _ = strings.Cut(rest, "\n")
	got, tail, ok := strings.Cut(rest, end)
	require.True(t, ok, "%s lacks the markers %q and %q", path, begin, end)
	if update {
		require.NoError(t, os.WriteFile(path, []byte(strings.TrimSuffix(string(page), rest)+want+end+tail), 0o644))
		return
	}
	require.Equal(t, want, got, "%s is out of date; run make generate", path)
}
