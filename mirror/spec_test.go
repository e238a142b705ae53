package mirror

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestLimitsOnPatternsComeBeforeTheirCompilation(t *testing.T) {
	for want, patterns := range map[string][]string{
		"the limit is 1024": {strings.Repeat("a{1000}", 1000)},
		"got 1001 patterns": slices.Repeat([]string{"a{1000}"}, 1001),
		"expand too much":   slices.Repeat([]string{"a{1000}"}, 200),
	} {
		for _, spec := range []*streamhousev1.MirrorSpec{
			{Topics: patterns}, {Groups: patterns}, {ExcludeTopics: patterns}, {ExcludeGroups: patterns},
		} {
			spec.Source = []string{"kafka:9092"}
			require.ErrorContains(t, errorOf(parseSpec(spec, nil)), want)
		}
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			f.start("a")
			require.ErrorContains(t, errorOf(f.Get(t.Context(), &streamhousev1.GetMirrorRequest{Name: "old", Topics: patterns})), want)
		})
	}
}

func TestAlterKeepsPatternsOfAnEarlierRelease(t *testing.T) {
	costly := slices.Repeat([]string{"a{1000}"}, 200)
	current := &metav1.MirrorSpec{Source: []string{"kafka:9092"}, Topics: costly}
	change := &streamhousev1.MirrorSpec{Source: []string{"other:9092"}, Groups: costly}
	merged, err := mergeSpec(current, &streamhousev1.AlterMirrorRequest{Fields: []string{"source"}, Spec: change})
	require.NoError(t, err)
	require.Equal(t, costly, merged.GetTopics())
	_, err = mergeSpec(current, &streamhousev1.AlterMirrorRequest{Fields: []string{"groups"}, Spec: change})
	require.ErrorContains(t, err, "expand too much")
}
