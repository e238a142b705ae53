package charts

import (
	"cmp"
	"math"
	"slices"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

const (
	// maxPoints limits the points of a chart.
	maxPoints = 240
	// maxCandidates is how many series a node offers for a panel. It exceeds maxLines, because the caller may not be
	// allowed to see all of them, and because a series can be the busiest overall without being the busiest on any node.
	maxCandidates = 24
	// maxSelections limits the fields in a request, because each takes a few bytes but has a large result.
	maxSelections = 128
)

// filter restricts a chart to a topic, a group or both. An empty string selects all.
type filter struct{ topic, group string }

// forLabels returns the part of the filter that applies to a table.
func (f filter) forLabels(labels labelSet) filter {
	if labels&byTopic == 0 {
		f.topic = ""
	}
	if labels&byGroup == 0 {
		f.group = ""
	}
	return f
}

func (f filter) matches(key sampling.Key) bool {
	return (f.topic == "" || f.topic == key.Topic) && (f.group == "" || f.group == key.Group)
}

func keyToProto(k sampling.Key) *nodev1.SampleKey {
	return &nodev1.SampleKey{Topic: k.Topic, Group: k.Group, Number: k.Number, Detail: k.Detail}
}

func keyFromProto(k *nodev1.SampleKey) sampling.Key {
	return sampling.Key{Topic: k.GetTopic(), Group: k.GetGroup(), Number: k.GetNumber(), Detail: k.GetDetail()}
}

// RankSamples serves the RPC of the same name.
func (s *Sampler) RankSamples(req *nodev1.RankSamplesRequest) (*nodev1.RankSamplesResponse, error) {
	if n := len(req.GetFields()); n > maxSelections {
		return nil, reason.Invalid("fields", "got %d fields; the limit is %d", n, maxSelections)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	res := &nodev1.RankSamplesResponse{}
	if s.first == 0 {
		return res, nil
	}
	res.ClockOffset = int64(math.Round(float64(time.Now().UnixMilli()-req.GetTimeMs()) / float64(Interval.Milliseconds())))
	res.FirstTick, res.LastTick = s.tick-int64(s.seq-s.first), s.tick
	for _, id := range req.GetFields() {
		ranking := &nodev1.SampleRanking{}
		if f := fieldsByID[id]; f != nil {
			ranking.Series = s.tables[f.schema].rank(filter{req.GetTopic(), req.GetGroup()}.forLabels(f.schema.labels))
		}
		res.Rankings = append(res.Rankings, ranking)
	}
	return res, nil
}

// rank returns the series with the highest scores.
func (t *table) rank(f filter) (ranked []*nodev1.RankedSeries) {
	candidates := t.kept
	if f != (filter{}) {
		candidates = t.all // a folded series can be known to be 0
	}
	var matching []*series
	for _, s := range candidates {
		if f.matches(s.key) && s.key.Topic != other && s.key.Group != other {
			matching = append(matching, s)
		}
	}
	slices.SortFunc(matching, func(a, b *series) int {
		if a.score != b.score {
			return cmp.Compare(b.score, a.score)
		}
		return compareKeys(a.key, b.key)
	})
	for _, s := range matching[:min(len(matching), maxCandidates)] {
		ranked = append(ranked, &nodev1.RankedSeries{Key: keyToProto(s.key), Score: s.score})
	}
	return ranked
}

func compareKeys(a, b sampling.Key) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Detail, b.Detail))
}

// reader serves one ReadSamples request while the sampler is locked.
type reader struct {
	*Sampler

	filter       filter
	start        int32 // the sample of the first point
	step, points int32
	// For each point, the seconds that its window covers, and the newest sample in the window or 0.
	seconds []float32
	newest  []int32
}

// ReadSamples serves the RPC of the same name.
func (s *Sampler) ReadSamples(req *nodev1.ReadSamplesRequest) (*nodev1.ReadSamplesResponse, error) {
	step, points := req.GetStepTicks(), req.GetPoints()
	if step < 1 || step > windowTicks || points < 1 || points > maxPoints {
		return nil, reason.Invalid("points", "got %d points with a step of %d ticks; expected 1 to %d and 1 to %d", points, step, maxPoints, windowTicks)
	}
	hasTooManyKeys := func(sel *nodev1.SampleSelection) bool { return len(sel.GetKeys()) > maxLines }
	if len(req.GetSelections()) > maxSelections || slices.ContainsFunc(req.GetSelections(), hasTooManyKeys) {
		return nil, reason.Invalid("selections", "got %d; expected at most %d, with at most %d keys each",
			len(req.GetSelections()), maxSelections, maxLines)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	end := s.seq + int32(min(max(req.GetLastTick()-s.tick, -slots), slots))
	r := &reader{
		Sampler: s, filter: filter{req.GetTopic(), req.GetGroup()}, start: end - (points-1)*step, step: step, points: points,
		seconds: make([]float32, points), newest: make([]int32, points),
	}
	for i := range points {
		for seq := r.start + i*step - windowTicks + 1; seq <= r.start+i*step; seq++ {
			if covers := s.coversLocked(seq); covers > 0 {
				r.seconds[i] += covers
				r.newest[i] = seq
			}
		}
	}
	res := &nodev1.ReadSamplesResponse{Seconds: r.seconds}
	for _, sel := range req.GetSelections() {
		res.Results = append(res.Results, r.read(sel))
	}
	return res, nil
}

// read returns a series for each of the selected keys, and the rest by detail.
func (r *reader) read(sel *nodev1.SampleSelection) *nodev1.SampleResult {
	res := &nodev1.SampleResult{}
	f := fieldsByID[sel.GetField()]
	if f == nil {
		res.UnknownPoints = r.points // the caller runs another release
		return res
	}
	t := r.tables[f.schema]
	filter := r.filter.forLabels(t.labels)
	emit := func(key sampling.Key, h history, unknownUntil int32) {
		if key.Topic != other || unknownUntil > 0 || h.columns() > 0 {
			res.Series = append(res.Series, r.series(f, key, h, unknownUntil, sel.GetCumulative()))
		}
	}
	var named []*series
	for _, k := range sel.GetKeys() {
		key := keyFromProto(k)
		switch s := t.find(key); {
		case s == nil:
			emit(key, nil, t.overflowed)
		case s.history == nil:
			emit(key, t.zeroHistory(s, r.seq), s.folded)
			named = append(named, s)
		default:
			emit(key, s.history, s.folded)
			named = append(named, s)
		}
	}
	rest, unknownUntil := r.rest(t, f, filter, named)
	for detail, h := range rest {
		emit(sampling.Key{Topic: other, Detail: detail}, h, 0)
	}
	if f.scale != nil && len(res.GetSeries()) == 0 {
		res.Series = append(res.Series, &nodev1.SampleSeries{Key: &nodev1.SampleKey{Topic: other}}) // see result.add
	}
	res.UnknownPoints = r.pointsUntil(t.kind, unknownUntil)
	if t.selected && filter.topic != "" && r.cfg.Topics.Label(filter.topic) == other {
		res.UnknownPoints = r.points
	}
	return res
}

// mergeField combines the columns of a field in h into rest.
func (t *table) mergeField(rest map[string]history, f *Field, detail string, h history) {
	t.shared(rest, detail)[f.offset:].merge(t.kind, h[f.offset:][:f.width])
}

// allExcept combines the series that are not named, by detail. The caller must not modify the result.
func (t *table) allExcept(f *Field, named []*series) map[string]history {
	if t.labels != 0 && len(named) == 0 {
		return t.totals
	}
	rest := make(map[string]history)
	// Subtracting a few series is faster than adding many, but would turn an empty rest into rounding errors.
	if t.labels != 0 && t.kind != maxGauge && len(t.kept) > maxCandidates {
		for detail, h := range t.totals {
			t.mergeField(rest, f, detail, h)
		}
		for _, s := range named {
			rest[s.key.Detail].subtract(s.history)
		}
		return rest
	}
	for detail, h := range t.rest {
		t.mergeField(rest, f, detail, h)
	}
	for _, s := range t.kept {
		if !slices.Contains(named, s) {
			t.mergeField(rest, f, s.key.Detail, s.history)
		}
	}
	return rest
}

// rest combines the series that match the filter and are not named. It also returns the last sample for which the
// result is unknown, because it lacks a folded series.
func (r *reader) rest(t *table, f *Field, by filter, named []*series) (rest map[string]history, unknownUntil int32) {
	if by == (filter{}) {
		return t.allExcept(f, named), 0
	}
	rest = make(map[string]history)
	oldestFolded := make(map[string]*series) // by detail
	matches := 0
	for _, s := range t.all {
		if !by.matches(s.key) {
			continue
		}
		matches++
		unknownUntil = max(unknownUntil, s.folded)
		switch {
		case slices.Contains(named, s):
		case s.history != nil:
			t.mergeField(rest, f, s.key.Detail, s.history)
		case oldestFolded[s.key.Detail] == nil || s.created < oldestFolded[s.key.Detail].created:
			oldestFolded[s.key.Detail] = s
		}
	}
	for detail, s := range oldestFolded {
		t.mergeField(rest, f, detail, t.zeroHistory(s, r.seq))
	}
	// Keys without a series may match as well, unless the filter names exactly one series.
	if matches == 0 || t.labels != byTopic && t.labels != byGroup || t.detailed {
		unknownUntil = max(unknownUntil, t.overflowed)
	}
	return rest, unknownUntil
}

// pointsUntil returns the number of points that depend on sample seq or an earlier one.
func (r *reader) pointsUntil(k kind, seq int32) int32 {
	if k != counter {
		n := r.points
		for n > 0 && (r.newest[n-1] == 0 || r.newest[n-1] > seq) {
			n--
		}
		return n
	}
	if first := r.start - windowTicks + 1; seq >= max(first, r.first) {
		return min((seq-first)/r.step+1, r.points)
	}
	return 0
}

func (r *reader) series(f *Field, key sampling.Key, h history, unknownUntil int32, cumulative bool) *nodev1.SampleSeries {
	out := &nodev1.SampleSeries{Key: keyToProto(key), UnknownPoints: r.pointsUntil(f.schema.kind, unknownUntil)}
	for i := range f.width {
		if h != nil && h[f.offset+i] != nil {
			out.Columns = append(out.Columns, &nodev1.SampleColumn{Index: int32(i), Values: r.values(f.schema.kind, h[f.offset+i], cumulative)})
		}
	}
	return out
}

// values returns the points of a column: the value of a gauge, or the rate or cumulative increase of a counter.
func (r *reader) values(k kind, c *column, cumulative bool) []float32 {
	values := make([]float32, r.points)
	total := 0.0
	for i := range values {
		seq := r.start + int32(i)*r.step
		switch {
		case cumulative:
			sum, _ := r.sumLocked(c, seq-r.step, seq)
			total += sum
			values[i] = float32(total)
		case r.newest[i] == 0:
			values[i] = k.empty()
		case k == counter:
			sum, seconds := r.sumLocked(c, seq-windowTicks, seq)
			values[i] = float32(sum / seconds)
		default:
			values[i] = c[slotOf(r.newest[i])]
		}
	}
	return values
}
