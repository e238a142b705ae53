package grafana

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// tag is set on every dashboard. The dashboards link to each other by this tag.
const tag = "streamhouse"

// Grafana's identifiers for units.
const (
	recordsPerSecond  = "recps"
	bytesPerSecond    = "Bps"
	opsPerSecond      = "ops"
	requestsPerSecond = "reqps"
	eventsPerMinute   = "cpm"
	seconds           = "s"
	bytesUnit         = "bytes"
	count             = "short"
	ratio             = "percentunit"
)

// notScraped is the no-data text of panels that always have data while a node is running.
const notScraped = "No data: no node is being scraped"

var source = Datasource{Type: "prometheus", UID: "${datasource}"}

// All returns the dashboards in the order in which an operator reads them.
func All() []Dashboard {
	return []Dashboard{overview(), producer(), consumer(), storage(), cache(), internals()}
}

// File returns the name of the dashboard's JSON file.
func (d *Dashboard) File() string { return d.UID + ".json" }

// Encode returns the content of the dashboard's file.
func (d *Dashboard) Encode() ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false) // Keep < and > readable in expressions.
	enc.SetIndent("", "  ")
	if err := enc.Encode(d); err != nil {
		return nil, fmt.Errorf("encode dashboard %s: %w", d.UID, err)
	}
	return b.Bytes(), nil
}

// dashboard builds a dashboard that shows the cluster's health, followed by the given panels.
func dashboard(name, title, help string, vars []Variable, panels ...Panel) Dashboard {
	panels = append(healthPanels(), panels...)
	layOut(panels, 0)
	numberPanels(panels, releasedPanels[name], len(releasedPanels[name])+1)
	return Dashboard{
		UID: tag + "-" + name, Title: "StreamHouse / " + title, Description: help, Tags: []string{tag},
		Editable: true, GraphTooltip: 1, SchemaVersion: 41, Refresh: "10s", Timezone: "browser",
		Time: TimeRange{From: "now-1h", To: "now"},
		Links: []Link{{
			Title: "StreamHouse", Type: "dashboards", Icon: "external link", Tooltip: "Other StreamHouse dashboards",
			Tags: []string{tag}, AsDropdown: true, IncludeVars: true, KeepTime: true,
		}},
		Annotations: AnnotationList{List: []struct{}{}},
		Templating:  Templating{List: append([]Variable{datasourceVariable()}, vars...)},
		Panels:      panels,
	}
}

func datasourceVariable() Variable {
	return Variable{
		Name: "datasource", Label: "Data source", Description: "The Prometheus that scrapes the nodes.",
		Type: "datasource", Query: "prometheus", Refresh: 1,
	}
}

// variable returns a drop-down list of label values, from which the user can select one, several or all.
func variable(name, help, query string) Variable {
	return Variable{
		Name: name, Label: strings.ToUpper(name[:1]) + name[1:], Description: help, Type: "query", Datasource: &source, Query: query,
		Multi: true, IncludeAll: true, AllValue: ".*", Current: &Choice{Text: []string{"All"}, Value: []string{"$__all"}},
		Refresh: 2, Sort: 7, // Reload when the time range changes; sort in natural order.
	}
}

// query is an expression and the legend of its series.
type query struct{ expr, legend string }

// style holds the unit and the colors of a panel.
type style struct {
	unit    string
	steps   []Step
	noValue string // Shown when the query returns no series. Graphs ignore it.
	max     *float64
}

// threshold returns a threshold that applies color to values at or above value.
func threshold(value float64, color string) Step { return Step{Value: &value, Color: color} }

// greenThen returns thresholds that start with green and continue with steps.
func greenThen(steps ...Step) []Step { return append([]Step{{Color: "green"}}, steps...) }

// activitySteps returns thresholds that distinguish idle from active, for panels where neither is a problem.
func activitySteps() []Step { return []Step{{Color: "text"}, threshold(1e-6, "green")} }

func (s style) defaults() FieldDefaults {
	d := FieldDefaults{
		Unit: s.unit, NoValue: s.noValue, Min: new(0.0), Max: s.max,
		Color: Color{Mode: "thresholds"}, Thresholds: Thresholds{Mode: "absolute", Steps: s.steps},
	}
	if d.NoValue == "" {
		d.NoValue = notScraped
	} else {
		d.NoValue += ", or no node is being scraped"
	}
	if s.unit == ratio {
		d.Max = new(1.0)
	}
	return d
}

func panel(kind, title, help string, width int, s style, queries []query) Panel {
	p := Panel{
		Title: title, Description: help, Type: kind, GridPos: GridPos{W: width, H: panelHeight}, Datasource: source,
		FieldConfig: FieldConfig{Defaults: s.defaults(), Overrides: []struct{}{}},
	}
	for i, q := range queries {
		p.Targets = append(p.Targets, Target{
			RefID: string(rune('A' + i)), Datasource: source, Expr: q.expr, LegendFormat: q.legend, EditorMode: "code", Range: true,
		})
	}
	return p
}

// graph returns a time series panel. If the lowest threshold is green, the others mark upper limits and are drawn as
// lines.
func graph(title, help string, s style, queries ...query) Panel {
	p := panel("timeseries", title, help, 12, s, queries)
	lines := "off"
	if s.steps[0].Color == "green" {
		lines = "dashed"
	}
	// Grafana also shows this text for a gap in one series, which says nothing about the others.
	p.FieldConfig.Defaults.NoValue = "No data"
	p.FieldConfig.Defaults.Color.Mode = "palette-classic"
	p.FieldConfig.Defaults.Custom = map[string]any{
		"drawStyle": "line", "lineWidth": 1, "fillOpacity": 10, "showPoints": "never", "spanNulls": false,
		"thresholdsStyle": map[string]any{"mode": lines},
	}
	p.Options = map[string]any{
		"legend":  map[string]any{"displayMode": "table", "placement": "bottom", "showLegend": true, "calcs": []string{"lastNotNull", "max"}},
		"tooltip": map[string]any{"mode": "multi", "sort": "desc"},
	}
	return p
}

// reduceToLatest returns the options that reduce a series to its latest value.
func reduceToLatest() map[string]any {
	return map[string]any{"calcs": []string{"lastNotNull"}, "fields": "", "values": false}
}

// instant makes a panel show the value at the end of the time range, because a range query would keep showing the last
// value of a cluster that has since gone down. It also gives a missing value its own color, because Grafana would
// otherwise use the color of the lowest threshold, which is often green.
func instant(p Panel) Panel {
	for i := range p.Targets {
		p.Targets[i].Instant, p.Targets[i].Range = true, false
	}
	d := &p.FieldConfig.Defaults
	missing := MappingResult{Text: d.NoValue, Color: "text"}
	if d.NoValue == notScraped {
		missing.Color = "red"
	}
	d.Mappings = []Mapping{{Type: "special", Options: MappingOptions{Match: "null+nan", Result: missing}}}
	return p
}

// gauge returns a panel that shows the latest value on a dial.
func gauge(title, help string, s style, queries ...query) Panel {
	p := instant(panel("gauge", title, help, 6, s, queries))
	p.Options = map[string]any{
		"reduceOptions": reduceToLatest(), "showThresholdLabels": false, "showThresholdMarkers": true, "orientation": "auto",
	}
	return p
}

// stat returns a stat panel that shows the latest value.
func stat(title, help string, s style, queries ...query) Panel {
	p := instant(panel("stat", title, help, 6, s, queries))
	p.Options = map[string]any{
		"reduceOptions": reduceToLatest(), "colorMode": "value", "graphMode": "none", "justifyMode": "auto", "orientation": "auto", "textMode": "auto",
	}
	return p
}
