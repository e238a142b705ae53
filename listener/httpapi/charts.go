package httpapi

import (
	"context"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/streamhouse/streamhouse/broker/charts"
)

// Dashboard holds the panels of a dashboard, summed over the nodes.
type Dashboard struct {
	StartMs      int64      `json:"start_ms" doc:"The time of the first point. The last point is the newest that all nodes have sampled."`
	StepMs       int64      `json:"step_ms" example:"5000" doc:"The time between two points."`
	Points       int        `json:"points" example:"180" doc:"The number of values in each series, at most 240."`
	MissingNodes []string   `json:"missing_nodes" doc:"The nodes that are not included, because they are down, have just started, or run an older release."`
	LateNodes    []LateNode `json:"late_nodes" doc:"The nodes that are included only in the later points, because they have restarted or joined."`
	Panels       []Panel    `json:"panels" doc:"The panels, in the order in which to show them."`
}

// LateNode is a node whose samples start within a chart.
type LateNode struct {
	Node    string `json:"node" example:"n2" doc:"The node's id."`
	SinceMs int64  `json:"since_ms" doc:"The time of the node's first sample."`
}

// Panel is a graph or a number.
type Panel struct {
	ID          string   `json:"id" example:"producer-throughput" doc:"The panel's id, which is unique within its dashboard."`
	Title       string   `json:"title" example:"Producer throughput" doc:"The title, which is the same as in the Grafana dashboard."`
	Description string   `json:"description" doc:"What the panel shows, and how to read it."`
	Kind        string   `json:"kind" enum:"graph,value" doc:"A value panel is shown as the last values of its series that are not null."`
	Unit        string   `json:"unit" enum:"count,records_per_second,bytes_per_second,per_second,per_minute,bytes,seconds,ratio" doc:"The unit of the values. A rate is the average over the preceding 20 seconds."`
	EmptyText   string   `json:"empty_text" example:"No group has committed offsets" doc:"What to show if the panel has no values."`
	Filtered    bool     `json:"filtered" doc:"Whether the topic or the group of the request applies to this panel. Otherwise the panel covers the whole cluster."`
	Note        string   `json:"note,omitzero" doc:"Why values are missing, if the nodes have not kept all samples of the requested topic or group."`
	Series      []Series `json:"series" doc:"The series. Topics, groups and shards beyond the 8 busiest, and those that the caller may not describe, form the series (other)."`
}

// Series is a line of a panel.
type Series struct {
	Name   string `json:"name" example:"orders / billing" doc:"The name for the legend."`
	Values points `json:"values" doc:"A value for each point, with about seven significant digits, or null if it is unknown."`
}

// points holds the values of a series, in which NaN stands for null.
type points []float32

// Schema implements huma.SchemaProvider.
func (points) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Type: huma.TypeArray, Items: &huma.Schema{Type: huma.TypeNumber, Nullable: true}}
}

// MarshalJSON implements json.Marshaler.
func (p points) MarshalJSON() ([]byte, error) {
	out := append(make([]byte, 0, 8*len(p)+2), '[')
	for i, v := range p {
		if i > 0 {
			out = append(out, ',')
		}
		if f := float64(v); math.IsNaN(f) || math.IsInf(f, 0) {
			out = append(out, "null"...)
		} else {
			out = strconv.AppendFloat(out, f, 'f', -1, 32)
		}
	}
	return append(out, ']'), nil
}

const notKeptNote = "Some samples of this topic or group were not kept. Nodes keep the samples of the busiest topics and groups, among those that --metrics-topics selects."

type getChartsInput struct {
	Dashboard string   `path:"dashboard" enum:"overview,producer,consumer,storage,cache" doc:"The dashboard."`
	RangeMs   int64    `query:"range_ms" default:"900000" minimum:"5000" maximum:"3600000" doc:"How far back the charts reach."`
	Topic     string   `query:"topic" maxLength:"249" doc:"Restrict the panels that are about topics to this topic."`
	Group     string   `query:"group" maxLength:"255" doc:"Restrict the panels that are about consumer groups or queues to the one with this name."`
	Panel     []string `query:"panel" maxItems:"32" doc:"The ids of the panels to return, separated by commas. The default is all."`
}

func (s *Server) registerCharts() {
	handle(s, route{
		ID: "GetCharts", Method: http.MethodGet, Path: "/charts/{dashboard}", Tag: "Charts", Summary: "Get the charts of a dashboard",
		Description: "Every node samples its metrics every 5 seconds, and keeps them in memory for an hour. " +
			"A caller that may not describe the cluster must name a topic or a group, and gets only the series about it.",
	}, s.getCharts)
}

func (s *Server) getCharts(ctx context.Context, in *getChartsInput) (*Dashboard, error) {
	d, err := s.admin.Charts(ctx, charts.Request{
		Dashboard: in.Dashboard, Panels: in.Panel, Range: time.Duration(in.RangeMs) * time.Millisecond, Topic: in.Topic, Group: in.Group,
	})
	if err != nil {
		return nil, err
	}
	out := &Dashboard{StartMs: d.Start.UnixMilli(), StepMs: d.Step.Milliseconds(), Points: d.Points, MissingNodes: d.MissingNodes}
	for _, n := range d.LateNodes {
		out.LateNodes = append(out.LateNodes, LateNode{n.ID, n.Since.UnixMilli()})
	}
	for i := range d.Panels {
		out.Panels = append(out.Panels, panelOf(&d.Panels[i]))
	}
	return out, nil
}

func panelOf(p *charts.Panel) Panel {
	out := Panel{ID: p.ID, Title: p.Title, Description: p.Description, Kind: "value", Unit: string(p.Unit), EmptyText: p.EmptyText, Filtered: p.Filtered}
	if p.Graph {
		out.Kind = "graph"
	}
	if p.Incomplete {
		out.Note, out.EmptyText = notKeptNote, notKeptNote
	}
	for _, s := range p.Series {
		out.Series = append(out.Series, Series{s.Name, s.Values})
	}
	return out
}
