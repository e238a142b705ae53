package charts

import (
	"maps"
	"slices"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// result holds the points of a field, combined over the nodes. A point is NaN if it is unknown.
type result struct {
	field   *Field
	points  int
	byGroup bool // the request is restricted to a group

	keys  []sampling.Key // the series that are shown by name
	named map[sampling.Key][]float32
	rest  map[string][][]float32 // all other series, by detail and column; an empty column is nil

	unknown     map[sampling.Key]int // the number of leading points of a named series that are unknown
	unknownRest int
	blank       []float32 // the points of a series that no node has; set by finish
}

func newResult(f *Field, keys []sampling.Key, points int, byGroup bool) *result {
	r := &result{
		field: f, points: points, byGroup: byGroup, keys: keys,
		named: make(map[sampling.Key][]float32), rest: make(map[string][][]float32), unknown: make(map[sampling.Key]int),
	}
	for _, key := range keys {
		r.named[key] = r.newColumn()
	}
	return r
}

func (r *result) newColumn() []float32 {
	values := make([]float32, r.points)
	fill(values, r.field.schema.kind.empty())
	return values
}

func (r *result) restColumn(detail string, i int) []float32 {
	if r.rest[detail] == nil {
		r.rest[detail] = make([][]float32, r.field.width)
	}
	if r.rest[detail][i] == nil {
		r.rest[detail][i] = r.newColumn()
	}
	return r.rest[detail][i]
}

// add includes the part of one node. If detail is not empty, it replaces the details of the node's series.
func (r *result) add(part *nodev1.SampleResult, detail string) {
	k := r.field.schema.kind
	r.unknownRest = max(r.unknownRest, min(int(part.GetUnknownPoints()), r.points))
	if r.field.scale != nil && len(part.GetSeries()) == 0 {
		r.unknownRest = r.points // a node of release 0.6.0 lacks these buckets, and does not say so
	}
	for _, s := range part.GetSeries() {
		key := keyFromProto(s.GetKey())
		if detail != "" {
			key.Detail = detail
		}
		named := r.named[key]
		if named != nil {
			r.unknown[key] = max(r.unknown[key], min(int(s.GetUnknownPoints()), r.points))
		}
		for _, c := range s.GetColumns() {
			switch i := int(c.GetIndex()); {
			case i < 0 || i >= r.field.width || len(c.GetValues()) != r.points:
			case named == nil:
				k.combineInto(r.restColumn(key.Detail, i), c.GetValues())
			case k == counter || r.field.schema.queues:
				k.combineInto(named, c.GetValues())
			default: // a named gauge belongs to one leader, so two nodes can only report the same thing twice
				maxGauge.combineInto(named, c.GetValues())
			}
		}
	}
}

// finish blanks the points that no node has sampled, and those that lack a folded series. It reports whether the filter
// selects a folded series.
func (r *result) finish(sampled []bool) (incomplete bool) {
	for key, values := range r.named {
		// The nodes that folded this series count it in the rest, so the other nodes' part belongs there too.
		if n := r.unknown[key]; n > 0 {
			r.field.schema.kind.combineInto(r.restColumn(key.Detail, 0), values[:n])
			fill(values[:n], absent)
		}
	}
	r.blank = r.newColumn()
	columns := [][]float32{r.blank}
	for _, byIndex := range r.rest {
		columns = append(columns, byIndex...)
	}
	for _, values := range columns {
		fill(values[:min(r.unknownRest, len(values))], absent)
	}
	for _, values := range slices.AppendSeq(columns, maps.Values(r.named)) {
		for i := range values {
			if !sampled[i] {
				values[i] = absent
			}
		}
	}
	return slices.Contains(sampled[:r.unknownRest], true)
}

// details returns the details of the series that are not named, in order.
func (r *result) details() []string { return slices.Sorted(maps.Keys(r.rest)) }

// column combines one column of the series that are not named and whose detail satisfies keep. keep may be nil.
func (r *result) column(i int, keep func(detail string) bool) []float32 {
	out := slices.Clone(r.blank)
	for detail, columns := range r.rest {
		if keep == nil || keep(detail) {
			r.field.schema.kind.combineInto(out, columns[i])
		}
	}
	return out
}

// total combines all series that are not named. For a histogram, it returns the count.
func (r *result) total() []float32 {
	out := r.column(0, nil)
	for i := 1; i < r.field.width; i++ {
		counter.combineInto(out, r.column(i, nil))
	}
	return out
}

func (r *result) withDetail(detail string) []float32 {
	return r.column(0, func(d string) bool { return d == detail })
}
