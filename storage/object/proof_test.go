package object

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

// readRange returns the size of a chunked response to a range request, or an error if the response is rejected.
func readRange(header string, bodyBytes, offset, length int64) (int64, error) {
	res := &http.Response{
		StatusCode: http.StatusPartialContent, ContentLength: -1, Header: http.Header{"Content-Range": {header}},
		Body: io.NopCloser(bytes.NewReader(make([]byte, bodyBytes))),
	}
	if err := verifyDownload(res, rangeHeader(offset, length), false); err != nil {
		return 0, err
	}
	return io.Copy(io.Discard, res.Body)
}

func TestOnlyRequestedRangeIsAccepted(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		size := 1 + r.Int64N(5)
		offset, length, first, last, sent := r.Int64N(size), 1+r.Int64N(6), r.Int64N(size), r.Int64N(size), r.Int64N(6)
		want := min(length, size-offset)
		header := fmt.Sprintf("bytes %d-%d/%d", first, last, size)
		_, err := readRange(header, sent, offset, length)
		require.Equal(t, first == offset && last == offset+want-1 && sent == want, err == nil, "%d bytes as %s for %d at %d", sent, header, length, offset)
	}
}

func FuzzContentRange(f *testing.F) {
	f.Add("bytes 2-4/9", uint8(3), uint8(2), uint8(2))
	f.Add("bytes 0-9223372036854775807/1", uint8(1), uint8(0), uint8(9))
	f.Fuzz(func(t *testing.T, header string, sent, offset, extra uint8) {
		length := int64(extra) + 1
		if n, err := readRange(header, int64(sent), int64(offset), length); err == nil {
			_, _, size, _ := contentRange(header)
			require.Equal(t, min(length, size-int64(offset)), n)
		}
	})
}
