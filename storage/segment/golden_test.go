package segment

import (
	"flag"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

var update = flag.Bool("update", false, "rewrite the golden file")

// Version 1 objects must remain readable, including objects without a recovery id. The writer's output must match the
// golden file byte for byte.
func TestGolden(t *testing.T) {
	path := filepath.Join("testdata", "object-v1-recovery.seg")
	s := smallObject(t)
	if *update {
		require.NoError(t, os.WriteFile(path, s.data, 0o600))
	}
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, data, s.data)
	requireGolden(t, s, data, source)
	_, err = s.object.Body().Seek(0, io.SeekEnd)
	require.NoError(t, err)

	older, err := os.ReadFile(filepath.Join("testdata", "object-v1.seg"))
	require.NoError(t, err)
	from := source
	from.RecoveryID = ""
	requireGolden(t, s, older, from)
	footer, err := ReadFooter(t.Context(), s.with(older), objectName, int64(len(older)))
	require.NoError(t, err)
	require.Nil(t, footer.RecoveryId)
}

// requireGolden checks that data is an object with the same contents as smallObject.
func requireGolden(t *testing.T, s *storedObject, data []byte, from Source) {
	t.Helper()
	f := s.with(data)
	in, err := Inspect(t.Context(), f, objectName, int64(len(data)))
	require.NoError(t, err)
	require.Equal(t, from, in.Source)
	require.Len(t, in.Segments, 2)
	require.Equal(t, partition(5), in.Segments[0].Partition)
	require.Equal(t, partition(9), in.Segments[1].Partition)
	got, err := NewReader(f, 0).Read(t.Context(), s.ref(0), 103, 100)
	require.NoError(t, err)
	base, next := offsets(t, got)
	require.Equal(t, []int64{103, 104}, []int64{base, next})
}

// The recovery id comes from the footer, or from the object's name if the footer has none.
func TestRecoveryID(t *testing.T) {
	id := func(ms uint64) ulid.ULID { return ulid.MustNew(ms, nil) }
	before, recovery, after := id(1), id(2).String(), id(3)
	emptyID, recorded := "", id(9).String()
	for name, tc := range map[string]struct {
		object  ulid.ULID
		footer  *string
		current string
		want    string
	}{
		"the footer takes precedence":     {after, &recorded, recovery, recorded},
		"first epoch with a skewed clock": {after, &emptyID, recovery, ""},
		"no id, newer than the recovery":  {after, nil, recovery, recovery},
		"no id, older than the recovery":  {before, nil, recovery, ""},
		"there was no recovery":           {after, nil, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, RecoveryID(Name("c1", 0, 3, tc.object), &metav1.ObjectFooter{RecoveryId: tc.footer}, tc.current))
		})
	}
	require.Empty(t, RecoveryID("c1/00/3/no-name.seg", &metav1.ObjectFooter{}, recovery))
}
