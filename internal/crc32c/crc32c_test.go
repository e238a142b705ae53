package crc32c

import (
	"bytes"
	"hash/crc32"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoin(t *testing.T) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	b := bytes.Repeat([]byte("some data"), 200_000)
	for _, at := range []int{0, 1, 7, 256, 8191, len(b) - 1, len(b)} {
		first, second := crc32.Checksum(b[:at], castagnoli), crc32.Checksum(b[at:], castagnoli)
		require.Equal(t, crc32.Checksum(b, castagnoli), Join(first, second, len(b)-at))
	}
}
