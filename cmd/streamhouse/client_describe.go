package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

func (a *app) clientDescribe() *cobra.Command {
	var (
		c      connection
		filter client.ClientFilter
	)
	cmd := &cobra.Command{
		Use:   "describe NAME",
		Short: "Show a client's findings, last error, topics and groups",
		Long: `Show a client: its software and hosts, its findings and its last error with their remedies, its
rates and totals, and the groups and topics that it has used. Totals count from the time when
the nodes first saw the client.

NAME is a client id or a name from "client list", so producer-7 and 'producer-*' select the same
client. If several users have a client of that name, the command shows each, unless you add
--user. If none is active, it looks for one that has gone.`,
		Example: `  streamhouse client describe export
  streamhouse client describe 'producer-*' --user api
  streamhouse client describe export -o json | jq '.clients[].last_error'`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if filter.Name = args[0]; filter.Name == "" {
				return usagef("NAME must not be empty")
			}
			if err := checkClientFilter(filter); err != nil {
				return err
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				list, err := admin.ListClients(ctx, filter)
				if err == nil && len(list.Clients) == 0 && !cmd.Flags().Changed("since") {
					filter.Since = clientRetention
					list, err = admin.ListClients(ctx, filter)
				}
				if err != nil {
					return err
				}
				defer a.noteClientGaps(list, filter.Since)
				if len(list.Clients) == 0 {
					return a.clientNotFound(ctx, admin, list, filter)
				}
				if c.format != output.Table {
					return output.Write(a.stdout, c.format, newClientListJSON(list), nil, mapStrings(list.Clients, clientName))
				}
				return a.writeClients(list.Clients, time.Now())
			})
		}),
	}
	clientFilterFlags(cmd, &filter, "1m, or 7d if no client is active")
	return c.withFlags(cmd)
}

// clientNotFound returns the error for a name that selects no client, with a hint if it resembles another.
func (a *app) clientNotFound(ctx context.Context, admin *client.Admin, list client.ClientList, filter client.ClientFilter) error {
	what := fmt.Sprintf("client named %q", filter.Name)
	if filter.User+filter.Host+filter.Group+filter.Topic != "" {
		what = "matching " + what
	}
	text := noClientsText(list, what, filter.Since)
	a.lookUpNames(ctx, admin, func(ctx context.Context, _ *nameLookup) {
		names, _ := findClients(ctx, admin, nil) // The error is true without a hint.
		if closest := suggest(filter.Name, names); closest != "" {
			text += "\ndid you mean " + closest + "?"
		}
	})
	return errors.New(text)
}

func (a *app) writeClients(clients []client.ClientInfo, now time.Time) error {
	for i, c := range clients {
		text := strings.Join(mapStrings(a.describeClient(c, now), output.EscapeLine), "\n") + "\n"
		if i > 0 {
			text = "\n" + text
		}
		if _, err := io.WriteString(a.stdout, text); err != nil {
			return err
		}
	}
	return nil
}

// describeClient returns the lines about a client, with its problems first. They are not escaped.
func (a *app) describeClient(c client.ClientInfo, now time.Time) []string {
	title := []string{a.style.Bold(c.Name)}
	if c.User != "" {
		title = append(title, "user "+c.User)
	}
	if len(c.Protocols) > 0 {
		title = append(title, protocolNames.Replace(joinNames(c.Protocols, len(c.Protocols)))+" "+output.Plural(len(c.Protocols), "protocol"))
	}
	if len(c.Software) > 0 {
		title = append(title, joinNames(c.Software, len(c.Software)))
	}
	if len(c.Hosts) > 0 {
		title = append(title, "from "+joinNames(c.Hosts, c.HostCount))
	}
	lines := []string{strings.Join(title, ", ")}
	for _, f := range c.Findings {
		lines = append(lines, fmt.Sprintf("%s since %s: %s", a.style.Warn(f.Kind), shortTime(f.Since), f.Detail), "  "+f.Remedy)
	}
	if e := c.LastError; e != nil {
		text := "last error " + lastErrorText(e, now)
		if c.Rejected {
			text = a.style.Warn("rejected") + ": " + text + ", and no success since"
		}
		lines = append(lines, text)
		if e.Remedy != "" {
			lines = append(lines, "  "+e.Remedy)
		}
	}
	activity := fmt.Sprintf("%s, last active %s", output.Count(c.Connections, "open connection"), agoText(c.LastSeen, now))
	if len(c.Nodes) > 0 {
		activity += ", seen by " + describeNames("node", c.Nodes)
	}
	lines = append(lines, activity, "per second: "+clientRatesText(c.Rates), "since "+shortTime(c.FirstSeen)+": "+clientTotalsText(c.Totals))
	for _, group := range c.Groups {
		lines = append(lines, "group "+group)
	}
	for _, t := range c.Topics {
		var uses []string
		if !t.LastWrite.IsZero() {
			uses = append(uses, fmt.Sprintf("wrote %s, last %s", output.Bytes(t.WrittenBytes), agoText(t.LastWrite, now)))
		}
		if !t.LastRead.IsZero() {
			uses = append(uses, fmt.Sprintf("read %s, last %s", output.Bytes(t.ReadBytes), agoText(t.LastRead, now)))
		}
		if len(uses) == 0 {
			uses = []string{"nothing written or read"}
			if !t.LastRequest.IsZero() {
				uses = append(uses, "last request "+agoText(t.LastRequest, now))
			}
		}
		if !t.LastPredecessorUse.IsZero() {
			uses = append(uses, "used an earlier topic with this name "+agoText(t.LastPredecessorUse, now))
		}
		lines = append(lines, "topic "+t.Name+": "+strings.Join(uses, "; "))
	}
	return lines
}

var protocolNames = strings.NewReplacer("kafka", "Kafka", "grpc", "gRPC", "http", "HTTP")

func clientRatesText(r client.ClientRates) string {
	text := perSecondText(r.Requests) + " requests, " + perSecondText(r.Errors) + " errors"
	add := func(rate float64, format string, args ...any) {
		if rate > 0 {
			text += ", " + fmt.Sprintf(format, args...)
		}
	}
	add(r.WrittenBytes, "%s written in %s records", output.Bytes(int64(r.WrittenBytes)), perSecondText(r.WrittenRecords))
	add(r.ReadBytes, "%s read in %s records", output.Bytes(int64(r.ReadBytes)), perSecondText(r.ReadRecords))
	add(r.NewConnections, "%s new connections", perSecondText(r.NewConnections))
	add(r.NewProducers, "%s new producers", perSecondText(r.NewProducers))
	add(r.Throttled, "throttled for %ss", perSecondText(r.Throttled))
	return text
}

func clientTotalsText(t client.ClientTotals) string {
	text := output.Count(t.Requests, "request") + ", " + output.Count(t.Errors, "error")
	add := func(total int64, part string) {
		if total > 0 {
			text += ", " + part
		}
	}
	add(t.WrittenBytes, output.Bytes(t.WrittenBytes)+" written in "+output.Count(t.WrittenRecords, "record"))
	add(t.ReadBytes, output.Bytes(t.ReadBytes)+" read in "+output.Count(t.ReadRecords, "record"))
	add(t.NewConnections, output.Count(t.NewConnections, "connection"))
	add(t.NewProducers, output.Count(t.NewProducers, "producer"))
	add(int64(t.Throttled/time.Second), "throttled for "+units.FormatAge(t.Throttled))
	return text
}
