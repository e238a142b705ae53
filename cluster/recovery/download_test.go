package recovery

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/object"
)

// tricklingBucket serves data one byte at a time, and then returns end.
type tricklingBucket struct {
	object.Bucket

	data     []byte
	byteTime time.Duration
	end      error
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (b tricklingBucket) Get(ctx context.Context, _ string, _, _ int64) (io.ReadCloser, error) {
	data := bytes.NewReader(b.data)
	return io.NopCloser(readerFunc(func(p []byte) (int, error) {
		if err := pause.For(ctx, b.byteTime); err != nil {
			return 0, err
		}
		if data.Len() == 0 {
			return 0, b.end
		}
		return data.Read(p[:1])
	})), nil
}

func TestReadViewTellsFailedDownloadsFromCorruptBackups(t *testing.T) {
	_, m := withOrders(t)
	var backup bytes.Buffer
	require.NoError(t, fsm.WriteSnapshot(m.View(), &backup))
	intact := backup.Bytes()
	half, garbled := intact[:len(intact)/2], append([]byte("garbled!"), intact...)
	for name, tt := range map[string]struct {
		bucket   tricklingBucket
		want     error
		unusable bool
	}{
		"slow download":          {bucket: tricklingBucket{data: intact, byteTime: transferTimeout / 2, end: io.EOF}},
		"stalled download":       {bucket: tricklingBucket{data: intact, byteTime: 2 * transferTimeout}, want: errStalled},
		"broken connection":      {bucket: tricklingBucket{data: half, end: io.ErrUnexpectedEOF}, want: io.ErrUnexpectedEOF},
		"error after all bytes":  {bucket: tricklingBucket{data: intact, end: object.ErrUnavailable}, want: object.ErrUnavailable},
		"error after wrong data": {bucket: tricklingBucket{data: garbled, end: object.ErrUnavailable}, want: object.ErrUnavailable},
		"truncated object":       {bucket: tricklingBucket{data: half, end: io.EOF}, want: fsm.ErrSnapshotCorrupt, unusable: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v, err := readView(t.Context(), tt.bucket, "backup")
				require.ErrorIs(t, err, tt.want)
				require.Equal(t, tt.unusable, isUnusable(err))
				if tt.want == nil {
					require.Equal(t, 1, v.NumTopics())
				}
			})
		})
	}
}
