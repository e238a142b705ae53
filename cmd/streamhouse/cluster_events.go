package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/events"
)

// eventsJSON is the output of -o json. Its field names, and those of eventJSON, are stable.
type eventsJSON struct {
	Events       []eventJSON `json:"events"`
	MissingNodes []string    `json:"missing_nodes"`
}

type eventJSON struct {
	Time     string   `json:"time"`
	Kind     string   `json:"kind"`
	Severity string   `json:"severity"`
	Message  string   `json:"message"`
	Node     string   `json:"node"`
	Shards   []uint32 `json:"shards"`
	Group    string   `json:"group"`
}

func (a *app) clusterEvents() *cobra.Command {
	var (
		c     connection
		limit int
	)
	cmd := c.withFlags(&cobra.Command{
		Use:   "events",
		Short: "Show recent elections, node failures, repairs and deletions",
		Long: `Show what happened in the cluster recently, oldest first: elections, nodes that stopped or
returned, rebalances of consumer groups, repairs, problems with disks or the object store,
transactions that timed out or that an operator aborted, and records that queues dropped.
Deletions, resets and trims name their caller and the previous value.

Each node keeps the events that it has seen in memory, and the command combines them. A node
that restarts forgets its events, but the other nodes still know what they have seen.`,
		Example: `  streamhouse cluster events
  streamhouse cluster events --limit 1000 -o json | jq '.events[] | select(.severity != "info")'
  streamhouse cluster events --limit 1000 -o json | jq -r '.events[] | select(.kind == "change") | .message'`,
		Args: exactArgs(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 || limit > 1000 {
				return usagef("--limit %d: must be between 1 and 1000", limit)
			}
			return c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
				history, err := admin.ClusterEvents(ctx, int32(limit))
				if err != nil {
					return err
				}
				return a.showEvents(c.format, history)
			})(cmd, args)
		},
	})
	numberFlag(cmd.Flags(), &limit, "limit", "", 50, "show at most this `number` of the newest events")
	return cmd
}

func (a *app) showEvents(format output.Format, history client.Events) error {
	if len(history.MissingNodes) > 0 {
		a.incomplete("no events from %s, so the list shows only what the other nodes have seen", strings.Join(history.MissingNodes, ", "))
	}
	j := eventsJSON{Events: []eventJSON{}, MissingNodes: append([]string{}, history.MissingNodes...)}
	rows := a.newTable("TIME", "SEVERITY", "KIND", "MESSAGE")
	var messages []string
	for _, e := range slices.Backward(history.Events) {
		j.Events = append(j.Events, eventJSON{
			Time: output.Time(e.Time), Kind: e.Kind, Severity: e.Severity, Message: e.Message,
			Node: e.Node, Shards: append([]uint32{}, e.Shards...), Group: e.Group,
		})
		rows.Add(output.Time(e.Time), a.severityText(e.Severity), e.Kind, e.Message)
		messages = append(messages, e.Message)
	}
	return output.Write(a.stdout, format, j, rows, messages)
}

func (a *app) severityText(severity string) string {
	switch events.Severity(severity) {
	case events.Error:
		return a.style.Bad(severity)
	case events.Warning:
		return a.style.Warn(severity)
	default:
		return severity
	}
}
