package main

// Nodes keep their clients in memory, so a list can lack some. Unknown must never look like none.

import (
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/units"
)

// periodText returns the period that a list covers, such as "the last 24h".
func periodText(since time.Duration) string {
	if since <= time.Minute {
		return "the last minute"
	}
	return "the last " + units.FormatDuration(min(since, clientRetention))
}

// clientGaps returns a clause for each reason why the nodes may not know a client.
func clientGaps(list client.ClientList, since time.Duration) (gaps []string) {
	if nodes := list.MissingNodes; len(nodes) > 0 {
		gaps = append(gaps, "the clients of "+describeNames("node", nodes)+" are missing (no response, removed, or an older release)")
	}
	if nodes := list.RestartedNodes; len(nodes) > 0 {
		gaps = append(gaps, describeNames("node", nodes)+" started within "+periodText(since)+", so earlier activity there is unknown")
	}
	if nodes := list.OverflowedNodes; len(nodes) > 0 {
		gaps = append(gaps, describeNames("node", nodes)+" had too many clients, so some are missing or count as (other)")
	}
	return gaps
}

// noteClientGaps marks a list as incomplete if it lacks clients. A restart only gets a note, because every node has
// started at some time, and so does a --limit that the user has chosen.
func (a *app) noteClientGaps(list client.ClientList, since time.Duration) {
	for _, gap := range clientGaps(client.ClientList{RestartedNodes: list.RestartedNodes}, since) {
		a.logf("note: %s", gap)
	}
	for _, gap := range clientGaps(client.ClientList{MissingNodes: list.MissingNodes, OverflowedNodes: list.OverflowedNodes}, since) {
		a.incomplete("%s", gap)
	}
	const truncated = "the list has %d of %d clients; raise --limit or add a filter"
	switch {
	case list.Total <= len(list.Clients):
	case a.command.Flags().Changed("limit"):
		a.logf("note: "+truncated, len(list.Clients), list.Total)
	default:
		a.incomplete(truncated, len(list.Clients), list.Total)
	}
}

// noClientsText says what an empty list means. what is a noun phrase such as "matching client".
func noClientsText(list client.ClientList, what string, since time.Duration) string {
	text := fmt.Sprintf("no %s was active in %s", what, periodText(since))
	if len(clientGaps(list, since)) > 0 {
		text = fmt.Sprintf("no %s is known from %s, but the list is incomplete", what, periodText(since))
	}
	if since < clientRetention {
		text += "; --since " + units.FormatDuration(clientRetention) + " looks further back"
	}
	return text
}
