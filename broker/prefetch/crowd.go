package prefetch

import (
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/cache"
)

// A consumer of many partitions reads many small segments that lie side by side in each object. Its GETs are large only
// if all of its readers claim an object before the first one fetches from it. A crowd is a set of readers that are
// assumed to belong to such a consumer. They claim equally far ahead, and none of them may fetch further than that.
//
// A Kafka request lists its partitions. A gRPC client sends a request for each partition, so its crowd is recognized
// when several partitions start in the same object at about the same time.
const (
	minCrowd      = 3
	arrivalPeriod = time.Second
)

// arrivals groups new readers by the object in which they start.
type arrivals struct {
	since    time.Time
	byObject map[string]*arrivalGroup
}

type arrivalGroup struct {
	size          int // readers that have not been removed
	lastPartition uint64
}

// join adds a new reader to its group. Repeated seeks in one partition do not form a group.
func (a *arrivals) join(r *reader, object string, now time.Time) {
	if now.Sub(a.since) > arrivalPeriod || len(a.byObject) >= maxReaders {
		a.since, a.byObject = now, make(map[string]*arrivalGroup)
	}
	g := a.byObject[object]
	if g == nil {
		g = new(arrivalGroup)
		a.byObject[object] = g
	}
	if g.lastPartition != r.partitionID {
		g.size++
		g.lastPartition, r.group = r.partitionID, g
	}
}

// crowd returns the size of the reader's crowd, which is 1 if the reader is alone.
func (r *reader) crowd() int64 {
	if r.group != nil && r.group.size >= minCrowd {
		return int64(r.group.size)
	}
	return int64(max(r.listedWith, 1))
}

// surroundings returns the part of an object that one full request would fetch together with a small segment. A new
// member of an arrival group claims it for the members that are yet to arrive, which would otherwise cause a GET each.
func (h *History) surroundings(s *fsm.Segment) cache.Range {
	if int64(s.SizeBytes) > h.smallBytes() {
		return cache.Range{}
	}
	size := h.cache.RequestBytes()
	from := int64(s.Position) / size * size
	to := (int64(s.Position+s.SizeBytes) + size - 1) / size * size
	return cache.Range{Object: s.Object, Offset: from, Length: min(to, int64(s.IndexPosition+s.IndexBytes)) - from}
}
