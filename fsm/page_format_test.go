package fsm

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const pagePartitionID = 7

func encodePage(tb testing.TB, entries []PageEntry) []byte {
	tb.Helper()
	var buf bytes.Buffer
	require.NoError(tb, WritePage(&buf, pagePartitionID, entries))
	return buf.Bytes()
}

func decodePage(data []byte) ([]PageEntry, error) {
	return ReadPage(bytes.NewReader(data), pagePartitionID)
}

// goldenPageEntries returns an uploaded segment, and a merged one that has every field that a page stores.
func goldenPageEntries() []PageEntry {
	return []PageEntry{
		{ObjectBytes: 900, ObjectSegments: 3, Segment: Segment{
			Object: "c/g1/0/01ARZ3NDEKTSV4RRFFQ69G5FAV.seg", BaseOffset: 10, EndOffset: 20, SizeBytes: 100, IndexPosition: 300, IndexBytes: 30,
		}},
		{ObjectBytes: 5000, ObjectSegments: 1, Segment: Segment{
			Object: "c/g2/1/01BX5ZZKBKACTAV9WEVGEMMVRZ.seg", BaseOffset: 20, EndOffset: 50, Position: 8, SizeBytes: 4000,
			IndexPosition: 4008, IndexBytes: 70, MaxTimestampMs: 9000, MarkerLeadMs: 5, FirstUploadMs: 9100, LastUploadMs: 9200, Level: 2,
			Transactions: SegmentTransactions{Present: true, HasOpen: true, UnstableFrom: 45, HasAborted: true, AbortedFrom: 15, DataEnd: 44},
		}},
	}
}

// The golden file is never rewritten, because buckets keep their pages and snapshots keep the hashes.
func TestPageGolden(t *testing.T) {
	golden, err := os.ReadFile("testdata/page-v1.golden")
	require.NoError(t, err)
	entries, err := decodePage(golden)
	require.NoError(t, err)
	require.Equal(t, goldenPageEntries(), entries)
	written := encodePage(t, entries)
	require.Equal(t, golden[:snapshotPrefixBytes], written[:snapshotPrefixBytes])
	require.Equal(t, inflate(t, golden), inflate(t, written))
	require.Equal(t, uint64(0x592dcf38324a2025), NewReference("p", entries).Page.Hash)
}

func TestPageOfAFutureVersionIsRejected(t *testing.T) {
	data := encodePage(t, goldenPageEntries())
	data[len(pageMagic)]++
	_, err := decodePage(data)
	require.ErrorIs(t, err, ErrSnapshotVersion)
}

func randomPageEntries(rng *rand.Rand, n int) []PageEntry {
	entries, next := make([]PageEntry, n), rng.Int64N(1<<50)
	for i := range entries {
		s := Segment{
			Object: fmt.Sprintf("c/g%d/0/%x.seg", rng.IntN(9), rng.Uint64()), BaseOffset: next, EndOffset: next + 1 + rng.Int64N(1<<20),
			Position: rng.Uint64N(1 << 30), SizeBytes: rng.Uint64N(1 << 30), IndexPosition: rng.Uint64N(1 << 30),
			MaxTimestampMs: rng.Int64N(1<<42) - 1, MarkerLeadMs: rng.Int64N(3), FirstUploadMs: rng.Int64N(9), LastUploadMs: rng.Int64N(9),
		}
		if tx := &s.Transactions; rng.IntN(2) == 0 {
			tx.Present, tx.DataEnd = true, rng.Int64N(s.EndOffset)
			if tx.HasOpen = rng.IntN(2) == 0; tx.HasOpen {
				tx.UnstableFrom = rng.Int64N(s.EndOffset)
			}
			if tx.HasAborted = rng.IntN(2) == 0; tx.HasAborted {
				tx.AbortedFrom = rng.Int64N(s.EndOffset)
			}
		}
		entries[i], next = PageEntry{Segment: s, ObjectBytes: rng.Uint64N(1 << 32), ObjectSegments: rng.Uint32N(2000)}, s.EndOffset
	}
	return entries
}

func TestRandomPagesSurviveARoundTripAndDetectCorruption(t *testing.T) {
	for seed := range uint64(100) {
		rng := rand.New(rand.NewPCG(seed, 0))
		entries := randomPageEntries(rng, 1+rng.IntN(50))
		data := encodePage(t, entries)
		got, err := decodePage(data)
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, entries, got, "seed %d", seed)

		_, err = decodePage(data[:rng.IntN(len(data))])
		require.ErrorIs(t, err, ErrSnapshotCorrupt, "seed %d", seed)
		data[rng.IntN(len(data))] ^= 1 << rng.IntN(8)
		if got, err = decodePage(data); err == nil { // Some bits of a zstd frame do not affect its contents.
			require.Equal(t, entries, got, "seed %d", seed)
		}
	}
}

func TestInvalidPagesAreRejected(t *testing.T) {
	entries := randomPageEntries(rand.New(rand.NewPCG(1, 0)), MaxPageEntries+1)
	_, err := decodePage(encodePage(t, entries[:MaxPageEntries]))
	require.NoError(t, err)
	_, err = ReadPage(bytes.NewReader(encodePage(t, entries[:1])), pagePartitionID+1)
	require.ErrorIs(t, err, ErrSnapshotCorrupt)
	for name, invalid := range map[string][]PageEntry{
		"too many entries": entries,
		"gap":              {entries[0], entries[2]},
		"overlap":          {entries[0], entries[0]},
		"no offsets":       {{Segment: Segment{Object: "o"}}},
		"long name":        {{Segment: Segment{Object: strings.Repeat("o", maxStringBytes+1), EndOffset: 1}}},
	} {
		_, err := decodePage(encodePage(t, invalid))
		require.ErrorIs(t, err, ErrSnapshotCorrupt, name)
	}
}

// FuzzReadPage decodes its input as a page, and as an entry of a page whose CRC is correct.
func FuzzReadPage(f *testing.F) {
	entries := goldenPageEntries()
	entry, err := proto.Marshal(entries[1].proto())
	require.NoError(f, err)
	f.Add(encodePage(f, entries))
	f.Add(entry)
	f.Fuzz(func(t *testing.T, raw []byte) {
		var message metav1.PageEntry
		message.ProtoReflect().SetUnknown(raw)
		var framed bytes.Buffer
		require.NoError(t, writeFramed(&framed, pageMagic, func(sw *snapshotWriter) {
			sw.message(&metav1.PageHeader{PartitionId: pagePartitionID})
			sw.message(entries[0].proto())
			sw.message(&message)
			sw.end()
		}))
		for _, data := range [][]byte{raw, framed.Bytes()} {
			if got, err := decodePage(data); err == nil {
				again, err := decodePage(encodePage(t, got))
				require.NoError(t, err)
				require.True(t, slices.Equal(got, again), "got %v; expected %v", again, got)
			}
		}
	})
}
