package main

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParsePatterns(t *testing.T) {
	for list, want := range map[string][]string{
		"a, b ,c":               {"a", "b", "c"},
		"*":                     {".*"},
		"orders*,*-log,a.*,b**": {"orders.*", ".*-log", "a.*", "b.*"},
		"a{1,3},b{2,},c":        {"a{1,3}", "b{2,}", "c"},
		`[,\]],(a,b),c\,d`:      {`[,\]]`, "(a,b)", `c\,d`},
		`v\d*,(ab)*,[a]*`:       {`v\d*`, "(ab)*", "[a]*"},
	} {
		got, err := parsePatterns(list)
		require.NoError(t, err, list)
		require.Equal(t, want, got, list)
	}
	for _, list := range []string{"", " ", "a,", ",a", "a,,b", "(a,b", "a,[", "(?!a).*", "\xff"} {
		_, err := parsePatterns(list)
		require.Error(t, err, list)
	}
}

func TestJoinedPatternsAreSplitAgain(t *testing.T) {
	parts := []string{"a", "x-1", ".*", "b{1,3}", "c{2,}", "[,(]", "[],]", "(d,|e)", `\,`, `\\`, `\(`, "[[:alpha:],]", "é"}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		want := make([]string, 1+rng.IntN(4))
		for i := range want {
			want[i] = parts[rng.IntN(len(parts))] + parts[rng.IntN(len(parts))] + parts[rng.IntN(len(parts))]
		}
		got, err := parsePatterns(strings.Join(want, ","))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

func FuzzParsePatterns(f *testing.F) {
	f.Add(`a{1,3}, *-log,[,],(a\,b)`)
	f.Fuzz(func(t *testing.T, list string) {
		patterns, err := parsePatterns(list)
		if err != nil {
			return
		}
		require.NotEmpty(t, patterns, "no patterns would select all topics")
		for _, pattern := range patterns {
			_, err := regexp.Compile(pattern)
			require.NoError(t, err)
			require.NotEmpty(t, pattern)
		}
	})
}
