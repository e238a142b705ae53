package linkcheck

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

var faultDesc = prometheus.NewDesc("streamhouse_link_fault",
	"Whether one kind of traffic with another node fails (1 if it does, otherwise 0).", []string{"peer", "kind"}, nil)

type collector struct{ checker *Checker }

// Describe implements prometheus.Collector.
func (collector) Describe(ch chan<- *prometheus.Desc) { ch <- faultDesc }

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	faults := c.checker.Faults()
	for _, n := range c.checker.peers() {
		for _, kind := range []client.LinkFaultKind{client.LinkTLS, client.LinkConnect, client.LinkGossipKey, client.LinkGossip} {
			value := 0.0
			if slices.ContainsFunc(faults, func(f *streamhousev1.LinkFault) bool { return f.GetNodeId() == n.ID && f.GetKind() == string(kind) }) {
				value = 1
			}
			ch <- prometheus.MustNewConstMetric(faultDesc, prometheus.GaugeValue, value, n.ID, string(kind))
		}
	}
}
