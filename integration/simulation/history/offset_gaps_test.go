package history

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/offsetset"
)

func TestOffsetsOfLostRecordsMustNotBeReused(t *testing.T) {
	p := Partition{Topic: "t"}
	for name, tc := range map[string]struct {
		gapEnd, next int64
		want         Kind
	}{
		"after the gap":    {gapEnd: 3, next: 3},
		"short gap":        {gapEnd: 2, next: 2, want: Reused},
		"inside the gap":   {gapEnd: 9, next: 8, want: Reused},
		"hole after a gap": {gapEnd: 9, next: 10, want: Gap},
	} {
		t.Run(name, func(t *testing.T) {
			before := New()
			before.Produce("a", p, "kept").OK(0)
			before.Produce("a", p, "lost", "also lost").OK(1)
			after := before.Recover(Recovery{Ends: map[Partition]int64{p: 1}, Gaps: map[Partition]offsetset.Set{p: {{From: 1, To: tc.gapEnd}}}})
			after.Produce("b", p, "new").OK(tc.next)
			after.ReadBack("n1", p, 0, tc.next+1, []Record{{0, "kept"}, {tc.next, "new"}})
			violations := append(before.Check(), after.Check()...)
			if tc.want == "" {
				require.Empty(t, violations)
				return
			}
			require.NotEmpty(t, violations)
			require.Equal(t, tc.want, violations[0].Kind)
		})
	}
}
