package rolling

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestHistoryDetectsViolations(t *testing.T) {
	const start = "a assign 0, a read 0 0, a read 0 1, a commit 0 1, "
	for _, c := range []struct{ events, want, wantWithFaults string }{
		{"a revoke 0, b assign 0, b read 0 1, b read 0 2, b commit 0 3", "", ""},
		{"b assign 0, a read 0 2, a lose 0", "two owners", ""},
		{"b assign 0, a revoke 0", "two owners", "two owners"},
		{"a revoke 0, a read 0 2", "the owner is", "the owner is"},
		{"a revoke 0, b assign 0, b read 0 3", "missed records", "missed records"},
		{"a revoke 0, b assign 0, b read 0 0", "lost commit", ""},
		{"a commit 0 0", "back from 1 to 0", ""},
		{"a die of a fatal error", "a has died: of a fatal error", "a has died"},
		{"a assign 6", "malformed", "malformed"},
	} {
		for faults, want := range map[bool]string{false: c.want, true: c.wantWithFaults} {
			h := history{faults: faults}
			var err error
			for event := range strings.SplitSeq(start+c.events, ", ") {
				if err = h.add("1 " + event); err != nil {
					break
				}
			}
			if want == "" {
				require.NoError(t, err, c.events)
			} else {
				require.ErrorContains(t, err, want, c.events)
			}
		}
	}
}

func TestRereadingDoesNotEndAPause(t *testing.T) {
	var h history
	for _, line := range []string{"1 a assign 0", "100 a read 0 0", "110 a read 0 1", "140 a read 0 1", "170 a read 0 2", "180 a read 0 3"} {
		require.NoError(t, h.add(line))
	}
	require.Equal(t, 60*time.Microsecond, h.partitions[0].pause)
}
