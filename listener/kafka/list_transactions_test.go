package kafka

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExpensiveIDPatternIsNotCompiled(t *testing.T) {
	require.NotNil(t, compileIDPattern("app-[0-9a-f]{32}"))
	require.Nil(t, compileIDPattern(strings.Repeat("a{1000}", 1000)))
}
