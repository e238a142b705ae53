package charts

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/sampling"
)

// maxLines is how many topics, groups, shards or nodes a panel shows by name.
const maxLines = 8

// query computes some series of a panel.
type query struct {
	fields []*Field
	// score is set if the query shows the busiest series by name. It returns their scores, given the scores in each field.
	score func(byField []map[sampling.Key]float32) map[sampling.Key]float32
	// cumulative requests the increase of counters since the start of the chart instead of their rate.
	cumulative bool
	// perNode keeps the nodes apart, and puts their ids into Key.Detail.
	perNode bool
	// draw receives one result for each field.
	draw func(in []*result) []Series
}

// plan holds the panels of a request. Its methods visit their queries and fields in the same order, which is how
// responses are matched with them.
type plan struct {
	req    Request
	panels []panel
	keys   map[*query][]sampling.Key // the series that a query shows by name; set by selections
}

func newPlan(req Request) (*plan, error) {
	all, ok := dashboards[req.Dashboard]
	if !ok {
		return nil, reason.Invalid("dashboard", "there is no dashboard %q; expected one of %s", req.Dashboard, strings.Join(Dashboards(), ", "))
	}
	var ids []string
	p := &plan{req: req, keys: make(map[*query][]sampling.Key)}
	for _, panel := range all {
		ids = append(ids, panel.ID)
		if req.OnlyFiltered {
			panel.queries = slices.DeleteFunc(slices.Clone(panel.queries), func(q *query) bool { return !p.filters(q) })
		}
		if len(panel.queries) > 0 && (len(req.Panels) == 0 || slices.Contains(req.Panels, panel.ID)) {
			p.panels = append(p.panels, panel)
		}
	}
	for _, id := range req.Panels {
		if !slices.Contains(ids, id) {
			return nil, reason.Invalid("panel", "dashboard %s has no panel %q; expected one of %s", req.Dashboard, id, strings.Join(ids, ", "))
		}
	}
	return p, nil
}

// filters reports whether the request's filter restricts a query.
func (p *plan) filters(q *query) bool {
	return filter{p.req.Topic, p.req.Group}.forLabels(q.fields[0].schema.labels) != filter{}
}

func (p *plan) queries(yield func(*query) bool) {
	for _, panel := range p.panels {
		for _, q := range panel.queries {
			if !yield(q) {
				return
			}
		}
	}
}

// rankedFields returns the fields for the first round.
func (p *plan) rankedFields() (ids []string) {
	for q := range p.queries {
		for _, f := range q.fields {
			if q.score != nil {
				ids = append(ids, f.id)
			}
		}
	}
	return ids
}

// selections chooses the series to show, and returns the selections for the second round.
func (p *plan) selections(sources []source) (out []*nodev1.SampleSelection) {
	next := 0
	for q := range p.queries {
		if q.score != nil {
			scores := make([]map[sampling.Key]float32, len(q.fields))
			for i := range scores {
				scores[i] = make(map[sampling.Key]float32)
				for _, s := range sources {
					for _, ranked := range s.rankings[next].GetSeries() {
						scores[i][keyFromProto(ranked.GetKey())] += ranked.GetScore()
					}
				}
				next++
			}
			p.keys[q] = p.busiest(q.score(scores))
		}
		for _, f := range q.fields {
			sel := &nodev1.SampleSelection{Field: f.id, Cumulative: q.cumulative}
			for _, key := range p.keys[q] {
				sel.Keys = append(sel.Keys, keyToProto(key))
			}
			out = append(out, sel)
		}
	}
	return out
}

// busiest returns the visible keys with the highest scores. It sorts them by name, so that a legend keeps its order.
func (p *plan) busiest(scores map[sampling.Key]float32) []sampling.Key {
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(scores)), func(k sampling.Key) bool { return !p.req.Visible(k.Topic, k.Group) })
	slices.SortFunc(keys, func(a, b sampling.Key) int { return cmp.Or(cmp.Compare(scores[b], scores[a]), compareKeys(a, b)) })
	keys = keys[:min(len(keys), maxLines)]
	slices.SortFunc(keys, compareKeys)
	return keys
}

// evaluate computes the panels from the responses of the nodes.
func (p *plan) evaluate(parts map[string]*nodev1.ReadSamplesResponse, points int) []Panel {
	sampled := make([]bool, points)
	for _, part := range parts {
		for i, seconds := range part.GetSeconds() {
			sampled[i] = sampled[i] || seconds > 0
		}
	}
	panels := make([]Panel, 0, len(p.panels))
	next := 0
	for _, def := range p.panels {
		out := def.Panel
		for _, q := range def.queries {
			in := make([]*result, len(q.fields))
			for i, f := range q.fields {
				in[i] = newResult(f, p.keys[q], points, p.req.Group != "")
				for node, part := range parts {
					if !q.perNode {
						node = ""
					}
					in[i].add(part.GetResults()[next], node)
				}
				out.Incomplete = in[i].finish(sampled) || out.Incomplete
				next++
			}
			out.Series = append(out.Series, q.draw(in)...)
			out.Filtered = out.Filtered || p.filters(q)
		}
		panels = append(panels, out)
	}
	return panels
}
