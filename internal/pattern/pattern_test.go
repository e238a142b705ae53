package pattern

import (
	"regexp/syntax"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyExpansionIsLimited(t *testing.T) {
	for _, patterns := range [][]string{
		nil,
		{"", "(", `orders\.[a-z]{1,249}`, `\pL+`},
		slices.Repeat([]string{strings.Repeat("a.*|", 256)}, 1000),
		{"(?i)" + strings.Repeat("eu-orders-[a-z]+|", 3000)},
	} {
		require.NoError(t, CheckCost(patterns...))
	}
	for _, patterns := range [][]string{
		{strings.Repeat("a{1000}", 146)},
		slices.Repeat([]string{"a{1000}"}, 1000),
		{strings.Repeat(`\pL`, 1000)},
		{"(?i)" + strings.Repeat(`[B-\x{1e900}]`, 100)},
	} {
		require.ErrorIs(t, CheckCost(patterns...), ErrTooComplex, "%.20s", patterns[0])
	}
}

func FuzzAcceptedPatternsStaySmall(f *testing.F) {
	for _, seed := range []string{"a{1000}", "(a{0,30}|b*){0,30}", `(?i)[a-\x{500}]\pL`, strings.Repeat("a{0,1000}", 49)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, p string) {
		if CheckCost(p) != nil {
			return
		}
		if tree, err := syntax.Parse(p, syntax.Perl); err == nil {
			program, err := syntax.Compile(tree.Simplify())
			require.NoError(t, err)
			require.LessOrEqual(t, len(program.Inst), 3*(maxExpansion+costPerByte*len(p)))
		}
	})
}
