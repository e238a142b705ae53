package record

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// validRecord is valid as the only record of a batch.
var validRecord = kmsg.Record{Value: []byte("v")}

func TestCheckRejectsHeaders(t *testing.T) {
	tests := []struct {
		name   string
		change func(k *kmsg.RecordBatch)
		at     int64
	}{
		{"transactional", func(k *kmsg.RecordBatch) { k.Attributes = 0x10 }, atAttributes},
		{"control", func(k *kmsg.RecordBatch) { k.Attributes = 0x20 }, atAttributes},
		{"log append time", func(k *kmsg.RecordBatch) { k.Attributes = 0x08 }, atAttributes},
		{"delete horizon", func(k *kmsg.RecordBatch) { k.Attributes = 0x40 }, atAttributes},
		{"a future attribute", func(k *kmsg.RecordBatch) { k.Attributes = -0x8000 }, atAttributes},
		{"a future compression", func(k *kmsg.RecordBatch) { k.Attributes = 5 }, atAttributes},
		{"a producer id of -2", func(k *kmsg.RecordBatch) { k.ProducerID = -2 }, atProducerID},
		{"a producer without an epoch", func(k *kmsg.RecordBatch) { k.ProducerID, k.FirstSequence = 1, 0 }, atProducerEpoch},
		{"a producer without a sequence", func(k *kmsg.RecordBatch) { k.ProducerID, k.ProducerEpoch = 1, 0 }, atBaseSequence},
		{"a max timestamp too high", func(k *kmsg.RecordBatch) { k.MaxTimestamp++ }, atMaxTimestamp},
		{"a max timestamp too low", func(k *kmsg.RecordBatch) { k.MaxTimestamp-- }, atMaxTimestamp},
		{"more records than fit in the batch", func(k *kmsg.RecordBatch) { k.NumRecords, k.LastOffsetDelta = 1000, 999 }, atNumRecords},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			k := kmsgBatch(1, encode(validRecord))
			_, err := seal(k).Check(Limits{})
			require.NoError(t, err)
			tt.change(&k)
			requireCorrupt(t, seal(k), tt.at)
		})
	}
}

// Clients without a producer id write arbitrary epochs and sequences. Sarama writes epoch -1 and sequence 0, and
// KafkaJS writes 0 for both.
func TestCheckIgnoresEpochWithoutProducer(t *testing.T) {
	k := kmsgBatch(1, encode(kmsg.Record{}))
	k.ProducerEpoch, k.FirstSequence = 0, 0
	_, err := seal(k).Check(Limits{})
	require.NoError(t, err)
}

func requireCorrupt(t *testing.T, b Batch, position int64) {
	t.Helper()
	_, _, err := Parse(b)
	require.NoError(t, err, "only Check detects this corruption")
	_, err = b.Check(Limits{})
	var c *CorruptError
	require.ErrorAs(t, err, &c)
	require.ErrorIs(t, err, ErrCorrupt)
	require.Equal(t, position, c.Position, err)
}

func TestCheckRejectsRecords(t *testing.T) {
	// A record without key, value and headers. Its fields are the length 6, the attributes, two deltas, the key length
	// -1, the value length -1, and the header count 0. All except the attributes are zigzag varints.
	minimal := []byte{12, 0, 0, 0, 1, 1, 0}
	change := func(at int, v ...byte) []byte {
		b := bytes.Clone(minimal)
		copy(b[at:], v)
		return b
	}
	tests := []struct {
		name    string
		records []byte
		n       int
		at      int64 // position of the error in the records
	}{
		{"a gap between offsets", encode(validRecord, kmsg.Record{OffsetDelta: 2}), 2, 8},
		{"offsets that do not start at 0", encode(kmsg.Record{OffsetDelta: 1}), 1, 0},
		{"fewer records than the count", append(encode(validRecord), change(0, 14)...), 2, 8},
		{"more records than the count", append(encode(validRecord), minimal...), 1, 8},
		{"a length below the minimum", change(0, 10), 1, 0},
		{"a negative length", change(0, 1), 1, 0},
		{"an unterminated length varint", bytes.Repeat([]byte{0x80}, 12), 1, 0},
		{"a length of more than 32 bits", append([]byte{0x80, 0x80, 0x80, 0x80, 0x20}, minimal...), 1, 0},
		{"a key length of -2", change(4, 3), 1, 5},
		{"a key beyond the end", change(4, 20), 1, 5},
		{"a value beyond the end", change(5, 20), 1, 6},
		{"a negative count of headers", change(6, 1), 1, 7},
		{"more headers than fit in the record", change(6, 4), 1, 7},
		{"bytes after the headers", append(change(0, 14), 0), 1, 7},
		{"a header without a key", append(change(0, 16, 0, 0, 0, 1, 1, 2), 1, 1), 1, 7},
		{"a timestamp that overflows", encode(kmsg.Record{TimestampDelta64: math.MaxInt64}), 1, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			b := seal(kmsgBatch(tt.n, tt.records))
			requireCorrupt(t, b, HeaderBytes+tt.at)
			var last error
			for _, err := range b.All() {
				last = err
			}
			require.ErrorIs(t, last, ErrCorrupt, "All must also detect it")
		})
	}
}

func TestCheckLimits(t *testing.T) {
	for _, codec := range codecs {
		t.Run(codec.String(), func(t *testing.T) {
			b := build(t, BuilderConfig{Compression: codec, ProducerID: -1}, sample...)
			var tooLarge *TooLargeError
			_, err := b.Check(Limits{MaxRecordBytes: 4999})
			require.ErrorAs(t, err, &tooLarge)
			require.Equal(t, TooLargeError{What: "record", Bytes: 5000, Limit: 4999}, *tooLarge)
			require.ErrorIs(t, err, ErrTooLarge)
			// The limit applies to the uncompressed size, even if the compressed batch is smaller.
			_, err = b.Check(Limits{MaxBatchBytes: 5000})
			require.ErrorAs(t, err, &tooLarge)
			require.Equal(t, 5000, tooLarge.Limit)
			_, err = b.Check(Limits{MaxBatchBytes: 20})
			require.ErrorAs(t, err, &tooLarge)
			require.Equal(t, "batch", tooLarge.What)
		})
	}
}

func TestCheckRequiresKeys(t *testing.T) {
	b := build(t, BuilderConfig{ProducerID: -1}, Record{Value: []byte("a")}, Record{Key: []byte{}, Value: []byte("b")}, Record{Value: []byte("c")})
	_, err := b.Check(Limits{})
	require.NoError(t, err)
	_, err = b.Check(Limits{RequireKeys: true})
	var keyless *MissingKeyError
	require.ErrorAs(t, err, &keyless)
	require.Equal(t, []int32{0, 2}, keyless.Records, "an empty key counts as a key")
	require.NotContains(t, err.Error(), "corrupt")
	require.ErrorIs(t, err, ErrCorrupt)
}

func TestCheckDoesNotAllocate(t *testing.T) {
	b := build(t, BuilderConfig{ProducerID: -1}, sample...)
	require.Zero(t, testing.AllocsPerRun(100, func() { _, _ = b.Check(Limits{MaxBatchBytes: 1 << 20}) }))
}

func TestAllUsesLogAppendTime(t *testing.T) {
	k := kmsgBatch(1, encode(validRecord))
	k.Attributes, k.MaxTimestamp = 0x08, 4000
	require.Equal(t, int64(4000), all(t, seal(k))[0].TimestampMs)
}

func TestAllStopsOnBreak(t *testing.T) {
	n := 0
	for _, err := range build(t, BuilderConfig{ProducerID: -1}, sample...).All() {
		require.NoError(t, err)
		n++
		break
	}
	require.Equal(t, 1, n)
}
