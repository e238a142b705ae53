package object

import (
	"hash/crc32"
	"io"
	"io/fs"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestUploadCoversOnlyTheAnnouncedBytes(t *testing.T) {
	body := strings.NewReader("12345678")
	_, err := body.Seek(3, io.SeekStart) // where an earlier attempt stopped
	require.NoError(t, err)
	crc := crc32.NewIEEE()
	up, err := newUpload(body, 5, crc)
	require.NoError(t, err)
	got, err := io.ReadAll(up)
	require.NoError(t, err)
	require.Equal(t, "12345", string(got))
	require.Equal(t, crc32.ChecksumIEEE(got), crc.Sum32())

	_, err = newUpload(body, 9, crc)
	require.ErrorContains(t, err, "got 8 of 9 bytes")
}

func TestClosedUploadLeavesItsSourceAlone(t *testing.T) {
	body := strings.NewReader("12345")
	up, err := newUpload(body, 5, crc32.NewIEEE())
	require.NoError(t, err)
	require.NoError(t, up.Close())
	body.Reset("12345")
	_, err = up.Read(make([]byte, 2))
	require.ErrorIs(t, err, fs.ErrClosed)
	require.Equal(t, 5, body.Len())
}
