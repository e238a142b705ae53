package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

const (
	// maxClients is the highest limit that a node accepts.
	maxClients = 10_000
	// clientRetention is how long a node remembers an idle client.
	clientRetention = 7 * 24 * time.Hour
	// topicClientsPeriod is how far back the writers and readers of a topic reach. It includes a nightly job.
	topicClientsPeriod = 24 * time.Hour
)

// clientOrders lists the values of --sort.
var clientOrders = []string{"name", "write", "read", "requests", "errors", "producers", "connections", "new_connections"}

func (a *app) clientCommand() *cobra.Command {
	return withAlias("clients", parentCommand("client", "Show who uses the cluster, and who misbehaves",
		`Show the Kafka, gRPC and HTTP clients of the cluster. A client is the sum of all connections
with one user and one name. The name is the client id, in which numbers and UUIDs are replaced
by *, or else the client's software.

The commands need the describe permission on the cluster, but no quorum. Nodes keep their
clients in memory, so notes on stderr name the nodes that did not respond or have restarted.`,
		`  streamhouse client list --topic orders    # who writes to this topic, and who reads it?
  streamhouse client list --sort errors     # which client causes these errors?
  streamhouse client describe checkout`,
		a.clientList(), a.clientDescribe()))
}

// clientFilterFlags registers the flags that select clients.
func clientFilterFlags(cmd *cobra.Command, filter *client.ClientFilter, sinceDefault string) {
	f := cmd.Flags()
	f.StringVar(&filter.User, "user", "", "show only the clients of this `user`")
	f.StringVar(&filter.Host, "host", "", "show only the clients at this IP `address`")
	f.StringVar(&filter.Group, "group", "", "show only the clients that have used this consumer `group` or queue")
	f.StringVar(&filter.Topic, "topic", "", "show only the clients that have named this `topic` in a request")
	f.Var(value[time.Duration]{&filter.Since, "duration", units.ParseDuration}, "since",
		"add the clients that have gone, if they were active within this time (default "+sinceDefault+")")
	f.Lookup("since").DefValue = "0"
	numberFlag(f, &filter.Limit, "limit", "", 100, "show at most this `number` of clients")
}

func checkClientFilter(filter client.ClientFilter) error {
	switch {
	case filter.Since < 0:
		return usagef("--since %s: must not be negative", filter.Since)
	case filter.Limit < 1 || filter.Limit > maxClients:
		return usagef("--limit %d: must be between 1 and %d", filter.Limit, maxClients)
	case filter.Order != "" && !slices.Contains(clientOrders, string(filter.Order)):
		return usagef("--sort %q: must be one of %s", filter.Order, strings.Join(clientOrders, ", "))
	}
	return nil
}

func (a *app) clientList() *cobra.Command {
	var (
		c      connection
		filter client.ClientFilter
	)
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List clients with their rates and findings",
		Long: `List the clients that are connected, or were active in the last minute. Rates are averages of
that minute. A finding names a mistake that the client keeps making, and "client describe" has
its remedy. "rejected" marks a client that has not succeeded since its last error. Clients with
findings come first, then the rejected ones, and then those with the most bytes per second.

With --topic, the table shows how much each client has written to that topic and read from it,
and when. OTHER USE is the last request that only named the topic, or the last use of an earlier
topic with its name. The list then includes the clients of the last 24 hours.

--sort producers adds the rate of new producers. --sort connections ranks the open connections.
All orders use the client's figures for all topics.`,
		Example: `  streamhouse client list
  streamhouse client list --topic orders
  streamhouse client list --sort errors --limit 10
  streamhouse client list --user batch --since 7d
  streamhouse client list -o json | jq -r '.clients[] | select(.findings != []) | .name'`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if err := checkClientFilter(filter); err != nil {
				return err
			}
			if filter.Topic != "" && !cmd.Flags().Changed("since") {
				filter.Since = topicClientsPeriod
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				list, err := admin.ListClients(ctx, filter)
				if err != nil {
					return err
				}
				rows := a.clientsTable(list.Clients, filter, time.Now())
				if err := output.Write(a.stdout, c.format, newClientListJSON(list), rows, mapStrings(list.Clients, clientName)); err != nil {
					return err
				}
				a.noteClientGaps(list, filter.Since)
				if len(list.Clients) == 0 {
					a.logf("%s", noClientsText(list, "matching client", filter.Since))
				}
				return nil
			})
		}),
	}
	clientFilterFlags(cmd, &filter, "1m, or 24h with --topic")
	wordFlag(cmd.Flags(), (*string)(&filter.Order), "sort", "", "`order` of the clients: "+strings.Join(clientOrders, ", "))
	return c.withFlags(cmd)
}

func clientName(c client.ClientInfo) string { return groupNameText(c.Name) }

// clientsTable has a row for each client. Its columns depend on the question that the filter implies. Scripts select
// the columns up to FINDING by their position.
func (a *app) clientsTable(clients []client.ClientInfo, filter client.ClientFilter, now time.Time) *output.Rows {
	rows := a.newTable("CLIENT", "USER", "HOSTS", "CONNS", "WRITE", "READ", "REQ/S", "ERRORS/S", "FINDING")
	if filter.Topic != "" {
		rows = a.newTable("CLIENT", "USER", "HOSTS", "CONNS", "BYTES WRITTEN", "LAST WRITE", "BYTES READ", "LAST READ", "FINDING", "OTHER USE")
	}
	failsOnTopic := false
	for _, c := range clients {
		marks := mapStrings(c.Findings, func(f client.ClientFinding) string { return f.Kind })
		if c.Rejected && !slices.Contains(marks, "failing") {
			marks = append(marks, "rejected")
		}
		findings := a.style.Warn(strings.Join(marks, ","))
		if r := c.Rates; filter.Topic == "" {
			rows.Add(c.Name, c.User, c.HostCount, c.Connections, optionalRate(r.WrittenBytes), optionalRate(r.ReadBytes),
				perSecondText(r.Requests), perSecondText(r.Errors), findings)
			continue
		}
		t := topicUse(c, filter.Topic)
		rows.Add(c.Name, c.User, c.HostCount, c.Connections, usedBytes(t.WrittenBytes, t.LastWrite), agoText(t.LastWrite, now),
			usedBytes(t.ReadBytes, t.LastRead), agoText(t.LastRead, now), findings, agoText(lastOtherUse(t), now))
		failsOnTopic = failsOnTopic || c.LastError != nil && c.LastError.Topic == filter.Topic
	}
	addRate := func(title string, rate func(client.ClientRates) float64) {
		if !slices.Contains(rows.Titles, title) {
			rows.AddColumn(title, func(row int) string { return perSecondText(rate(clients[row].Rates)) })
		}
	}
	if filter.Order == client.ClientsByProducers {
		addRate("NEW PRODUCERS/S", func(r client.ClientRates) float64 { return r.NewProducers })
	}
	if filter.Topic == "" || filter.Order == client.ClientsByNewConnections {
		addRate("NEW CONNS/S", func(r client.ClientRates) float64 { return r.NewConnections })
	}
	if filter.Topic == "" || filter.Order == client.ClientsByErrors || failsOnTopic {
		addRate("ERRORS/S", func(r client.ClientRates) float64 { return r.Errors })
		rows.AddColumn("LAST ERROR", func(row int) string { return lastErrorText(clients[row].LastError, now) })
	}
	return rows
}

// lastOtherUse returns when a client last named a topic or used its predecessor, or the zero time.
func lastOtherUse(t client.ClientTopic) time.Time {
	if t.LastRequest.After(t.LastPredecessorUse) {
		return t.LastRequest
	}
	return t.LastPredecessorUse
}

// topicUse returns the zero value if the client has not used the topic.
func topicUse(c client.ClientInfo, topic string) client.ClientTopic {
	if i := slices.IndexFunc(c.Topics, func(t client.ClientTopic) bool { return t.Name == topic }); i >= 0 {
		return c.Topics[i]
	}
	return client.ClientTopic{}
}

// lastErrorText returns a phrase such as "PERMISSION_DENIED on topic payments, 3s ago".
func lastErrorText(e *client.ClientError, now time.Time) string {
	if e == nil {
		return "-"
	}
	text := e.Reason
	if e.Topic != "" {
		text += " on topic " + e.Topic
	}
	if e.Group != "" {
		text += " in group " + e.Group
	}
	return text + ", " + agoText(e.Time, now)
}

// perSecondText formats a rate, and never rounds one to 0.
func perSecondText(rate float64) string {
	switch {
	case rate == 0 || rate >= 10:
		return fmt.Sprintf("%.0f", rate)
	case rate >= 0.1:
		return fmt.Sprintf("%.1f", rate)
	default:
		return fmt.Sprintf("%.2f", max(rate, 0.01))
	}
}

func optionalRate(bytesPerSecond float64) string {
	if bytesPerSecond == 0 {
		return ""
	}
	return rateText(max(bytesPerSecond, 1))
}

func usedBytes(n int64, last time.Time) string {
	if last.IsZero() {
		return ""
	}
	return output.Bytes(n)
}

func agoText(t, now time.Time) string {
	if t.IsZero() {
		return ""
	}
	return units.FormatAge(now.Sub(t)) + " ago"
}
