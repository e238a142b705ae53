package main

import (
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// These types are the output of -o json. Their field names are stable.
type (
	clientListJSON struct {
		Clients         []clientJSON `json:"clients"`
		Total           int          `json:"total"`
		MissingNodes    []string     `json:"missing_nodes"`
		RestartedNodes  []string     `json:"restarted_nodes"`
		OverflowedNodes []string     `json:"overflowed_nodes"`
	}
	clientJSON struct {
		Name        string              `json:"name"`
		User        string              `json:"user"`
		Protocols   []string            `json:"protocols"`
		Software    []string            `json:"software"`
		Hosts       []string            `json:"hosts"`
		HostCount   int                 `json:"host_count"`
		Nodes       []string            `json:"nodes"`
		Connections int                 `json:"connections"`
		FirstSeen   string              `json:"first_seen"`
		LastSeen    string              `json:"last_seen"`
		Totals      clientTotalsJSON    `json:"totals"`
		Rates       clientRatesJSON     `json:"rates"`
		Topics      []clientTopicJSON   `json:"topics"`
		Groups      []string            `json:"groups"`
		LastError   *clientErrorJSON    `json:"last_error,omitempty"`
		Findings    []clientFindingJSON `json:"findings"`
		Rejected    bool                `json:"rejected"`
	}
	clientTotalsJSON struct {
		Requests         int64   `json:"requests"`
		Errors           int64   `json:"errors"`
		WrittenBytes     int64   `json:"written_bytes"`
		WrittenRecords   int64   `json:"written_records"`
		WrittenBatches   int64   `json:"written_batches"`
		ReadBytes        int64   `json:"read_bytes"`
		ReadRecords      int64   `json:"read_records"`
		NewConnections   int64   `json:"new_connections"`
		NewProducers     int64   `json:"new_producers"`
		ThrottledSeconds float64 `json:"throttled_seconds"`
	}
	clientRatesJSON struct {
		Requests       float64 `json:"requests"`
		Errors         float64 `json:"errors"`
		WrittenBytes   float64 `json:"written_bytes"`
		WrittenRecords float64 `json:"written_records"`
		WrittenBatches float64 `json:"written_batches"`
		ReadBytes      float64 `json:"read_bytes"`
		ReadRecords    float64 `json:"read_records"`
		NewConnections float64 `json:"new_connections"`
		NewProducers   float64 `json:"new_producers"`
		Throttled      float64 `json:"throttled"`
	}
	clientTopicJSON struct {
		Name               string `json:"name"`
		WrittenBytes       int64  `json:"written_bytes"`
		LastWrite          string `json:"last_write,omitempty"`
		ReadBytes          int64  `json:"read_bytes"`
		LastRead           string `json:"last_read,omitempty"`
		LastRequest        string `json:"last_request,omitempty"`
		LastPredecessorUse string `json:"last_predecessor_use,omitempty"`
	}
	clientErrorJSON struct {
		Time   string `json:"time"`
		Reason string `json:"reason"`
		Topic  string `json:"topic,omitempty"`
		Group  string `json:"group,omitempty"`
		Remedy string `json:"remedy"`
	}
	clientFindingJSON struct {
		Kind   string `json:"kind"`
		Since  string `json:"since"`
		Detail string `json:"detail"`
		Remedy string `json:"remedy"`
	}
)

func newClientListJSON(list client.ClientList) clientListJSON {
	j := clientListJSON{
		Clients: []clientJSON{}, Total: list.Total, MissingNodes: append([]string{}, list.MissingNodes...),
		RestartedNodes: append([]string{}, list.RestartedNodes...), OverflowedNodes: append([]string{}, list.OverflowedNodes...),
	}
	for _, c := range list.Clients {
		j.Clients = append(j.Clients, newClientJSON(c))
	}
	return j
}

func newClientJSON(c client.ClientInfo) clientJSON {
	t := c.Totals
	j := clientJSON{
		Name: c.Name, User: c.User, Protocols: append([]string{}, c.Protocols...), Software: append([]string{}, c.Software...),
		Hosts: append([]string{}, c.Hosts...), HostCount: c.HostCount, Nodes: append([]string{}, c.Nodes...), Connections: c.Connections,
		FirstSeen: optionalTime(c.FirstSeen), LastSeen: optionalTime(c.LastSeen), Rates: clientRatesJSON(c.Rates),
		Topics: []clientTopicJSON{}, Groups: append([]string{}, c.Groups...), Findings: []clientFindingJSON{}, Rejected: c.Rejected,
		Totals: clientTotalsJSON{
			Requests: t.Requests, Errors: t.Errors, WrittenBytes: t.WrittenBytes, WrittenRecords: t.WrittenRecords,
			WrittenBatches: t.WrittenBatches, ReadBytes: t.ReadBytes, ReadRecords: t.ReadRecords,
			NewConnections: t.NewConnections, NewProducers: t.NewProducers, ThrottledSeconds: t.Throttled.Seconds(),
		},
	}
	for _, u := range c.Topics {
		j.Topics = append(j.Topics, clientTopicJSON{
			u.Name, u.WrittenBytes, optionalTime(u.LastWrite), u.ReadBytes, optionalTime(u.LastRead),
			optionalTime(u.LastRequest), optionalTime(u.LastPredecessorUse),
		})
	}
	if e := c.LastError; e != nil {
		j.LastError = &clientErrorJSON{output.Time(e.Time), e.Reason, e.Topic, e.Group, e.Remedy}
	}
	for _, f := range c.Findings {
		j.Findings = append(j.Findings, clientFindingJSON{f.Kind, output.Time(f.Since), f.Detail, f.Remedy})
	}
	return j
}
