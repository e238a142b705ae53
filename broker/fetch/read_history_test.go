package fetch

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Reading lost records fails with CORRUPT_DATA and the offset at which to resume.
func TestReadOfLostRecords(t *testing.T) {
	p := &fsm.Partition{ID: 7, UploadedEnd: 20, Segments: []fsm.Segment{{Object: fsm.LostObject("C", 7, 10, 20), BaseOffset: 10, EndOffset: 20}}}
	_, err := new(Reader).readHistory(t.Context(), p, 15, 1)
	e := reason.Of(err)
	require.Equal(t, reason.CorruptData, e.Reason)
	require.Equal(t, map[string]string{"next_offset": "20"}, e.Metadata)
	require.Contains(t, e.Message, "from offset 10 to 19 were lost")
	next, ok := endOfGap(err)
	require.True(t, ok)
	require.EqualValues(t, 20, next, "Kafka clients continue after the gap")
	_, _, found, err := new(Reader).findTimeInSegments(t.Context(), p, 0)
	require.NoError(t, err)
	require.False(t, found, "a search by timestamp skips lost records")
}
