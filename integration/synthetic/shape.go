package synthetic

import (
	"math"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

// Year is the age of the longest history that the manual describes.
const Year = 365 * 24 * time.Hour

// Kind describes the segments that all partitions have at one position.
type Kind struct {
	// Batches is the number of batches in the segment, each of about 64 kB.
	Batches int64
	// Sharing is the number of partitions of a shard whose segments share an object.
	Sharing int
	// Level is how often the records were merged.
	Level uint32
}

// Shape describes the history of a topic whose partitions all have the same constant load.
type Shape struct {
	Seed           uint64
	Partitions     int32
	BytesPerSecond int64
	// Age is a number of whole hours, each of which is a generation. A shorter history is a prefix of a longer one.
	Age time.Duration
	// Settled is the pattern that the segments repeat. They must be too large for a merge. Tail has the small segments at
	// the end of a partition, which wait for more of their level.
	Settled, Tail []Kind
	// PageEntries must equal the nodes' --page-entries. If it is 0, the history is one of a release without pages and
	// generations.
	PageEntries int
}

// Busy returns the history that 100 MB/s leave in six shards with default settings. With 48 partitions, a year has 376
// million segments that are just too large for a merge. With 100 it has 49 million, and with 2,000 it has 62 million.
// Busy panics for any other number.
func Busy(partitions int32, age time.Duration) Shape {
	s := Shape{Seed: 1, Partitions: partitions, BytesPerSecond: 100e6, Age: age, PageEntries: fsm.MaxPageEntries}
	const wholeShard = math.MaxInt32
	repeat := func(n int, k Kind) []Kind { return slices.Repeat([]Kind{k}, n) }
	switch partitions {
	case 48:
		s.Settled = []Kind{{Batches: 131, Sharing: 1, Level: 1}}
	case 100:
		s.Settled = []Kind{{Batches: 1004, Sharing: 1, Level: 1}}
		s.Tail = repeat(8, Kind{Batches: 62, Sharing: wholeShard})
	case 2000:
		s.Settled = append(repeat(7, Kind{Batches: 875, Sharing: 1, Level: 2}), Kind{Batches: 219, Sharing: 4, Level: 2})
		s.Tail = append(repeat(8, Kind{Batches: 48, Sharing: 16, Level: 1}), repeat(8, Kind{Batches: 3, Sharing: wholeShard})...)
	default:
		panic("no shape for this number of partitions")
	}
	return s
}
