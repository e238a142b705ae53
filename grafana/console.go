package grafana

import (
	"cmp"
	"fmt"

	"github.com/streamhouse/streamhouse/broker/charts"
)

// units maps the console's units to Grafana's.
var units = map[charts.Unit]string{
	charts.RecordsPerSecond: recordsPerSecond, charts.BytesPerSecond: bytesPerSecond, charts.PerSecond: opsPerSecond,
	charts.PerMinute: eventsPerMinute, charts.Seconds: seconds, charts.Bytes: bytesUnit, charts.Count: count, charts.Ratio: ratio,
}

// console is the name of a dashboard that the console shows too.
type console string

// panel returns a graph, gauge or stat with the title, description and unit of the console's panel with that id.
func (c console) panel(kind func(title, help string, s style, queries ...query) Panel, id string, s style, queries ...query) Panel {
	p, ok := charts.Definition(string(c), id)
	if !ok {
		panic(fmt.Sprintf("dashboard %s has no panel %s; add it to broker/charts/dashboards.go", c, id))
	}
	s.unit = cmp.Or(s.unit, units[p.Unit])
	return kind(p.Title, p.Description, s, queries...)
}

// withHelp replaces the console's description where it does not fit Grafana, which can select nodes and has no series
// named (other).
func withHelp(help string, p Panel) Panel {
	p.Description = help
	return p
}
