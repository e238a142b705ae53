package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// topicClientsTimeout limits the query for a topic's clients. An attempt gets half of it, which lets the node wait for
// others that do not respond.
const topicClientsTimeout = 7 * time.Second

// listTopicClients queries the clients of a topic, and leaves most of the remaining time to the command.
func listTopicClients(ctx context.Context, admin *client.Admin, topic string, since time.Duration) (client.ClientList, error) {
	ctx, cancel := withPartOfTimeout(ctx, topicClientsTimeout)
	defer cancel()
	list, err := admin.ListClients(ctx, client.ClientFilter{Topic: topic, Since: since})
	return list, clienterr.StripAddress(err)
}

// findTopicClients returns the clients for topic describe, or nil if they are unknown. The command needs no permission
// on the cluster, so it avoids a denial, which would appear in the audit log and in alerts.
func (a *app) findTopicClients(ctx context.Context, admin *client.Admin, topic string) *client.ClientList {
	allowed := true
	a.lookUpNames(ctx, admin, func(ctx context.Context, _ *nameLookup) {
		s, err := admin.Security(ctx)
		allowed = err != nil || s.MayDescribeCluster // Without a quorum, only the query itself can tell.
	})
	if !allowed {
		return nil
	}
	list, err := listTopicClients(ctx, admin, topic, topicClientsPeriod)
	if err == nil {
		return &list
	}
	if !errors.Is(err, client.ErrFeatureLevelTooLow) && !errors.Is(err, client.ErrPermissionDenied) {
		a.logf("failed to get the writers and readers: %v", err)
	}
	return nil
}

// topicUser is a client in its role as a writer or a reader of a topic.
type topicUser struct {
	client.ClientInfo

	bytes int64
	last  time.Time
}

// topicUsers returns the writers and the readers of a topic, each with the most recent first.
func topicUsers(clients []client.ClientInfo, topic string) (writers, readers []topicUser) {
	for _, c := range clients {
		t := topicUse(c, topic)
		if !t.LastWrite.IsZero() {
			writers = append(writers, topicUser{c, t.WrittenBytes, t.LastWrite})
		}
		if !t.LastRead.IsZero() {
			readers = append(readers, topicUser{c, t.ReadBytes, t.LastRead})
		}
	}
	for _, users := range [][]topicUser{writers, readers} {
		slices.SortStableFunc(users, func(a, b topicUser) int { return b.last.Compare(a.last) })
	}
	return writers, readers
}

// indirectUsers returns the clients that have neither written nor read a topic: the users of an earlier topic with
// its name, and those that have only named it. The latter omit this command, which has just looked the topic up.
func indirectUsers(clients []client.ClientInfo, topic string) (earlier, naming []topicUser) {
	for _, c := range clients {
		switch t := topicUse(c, topic); {
		case !t.LastWrite.IsZero() || !t.LastRead.IsZero():
		case !t.LastPredecessorUse.IsZero():
			earlier = append(earlier, topicUser{ClientInfo: c, last: t.LastPredecessorUse})
		case !t.LastRequest.IsZero() && c.Name != clientID:
			naming = append(naming, topicUser{ClientInfo: c, last: t.LastRequest})
		}
	}
	return earlier, naming
}

// writeTopicClients prints the writers and readers of a topic. Each row starts with a word, so that a script does not
// mistake it for a partition. Without such clients, it prints no table, and so makes no claim.
func (a *app) writeTopicClients(list client.ClientList, topic string, now time.Time) error {
	rows := a.newTable("ROLE", "CLIENT", "USER", "HOSTS", "BYTES", "LAST USE")
	add := func(role string, users []topicUser) {
		for _, u := range users {
			rows.Add(role, u.Name, u.User, u.HostCount, output.Bytes(u.bytes), agoText(u.last, now))
		}
	}
	writers, readers := topicUsers(list.Clients, topic)
	add("writer", writers)
	add("reader", readers)
	if err := a.appendTables(rows); err != nil {
		return err
	}
	if len(rows.Cells) == 0 {
		list.RestartedNodes = nil // Otherwise every new topic of a new cluster would get a note.
	}
	for _, gap := range clientGaps(list, topicClientsPeriod) {
		a.logf("note: %s", gap)
	}
	if list.Total > len(list.Clients) {
		a.logf("note: only %d of the topic's %d clients are shown; see streamhouse client list --topic %s", len(list.Clients), list.Total, topic)
	}
	return nil
}

// describeRecentUsers returns the lines that precede the prompt for a topic's deletion.
func describeRecentUsers(ctx context.Context, admin *client.Admin, topic string, now time.Time) []string {
	list, err := listTopicClients(ctx, admin, topic, clientRetention)
	if err != nil {
		return []string{fmt.Sprintf("It is unknown who uses topic %s: %v", topic, err)}
	}
	var lines []string
	add := func(subject, verb string, users []topicUser) {
		if len(users) > 0 {
			names := mapStrings(users, func(u topicUser) string { return fmt.Sprintf("%s (user %s, %s)", u.Name, u.User, agoText(u.last, now)) })
			lines = append(lines, fmt.Sprintf("%s %s was %s by %s.", subject, topic, verb, joinNames(names, len(names))))
		}
	}
	writers, readers := topicUsers(list.Clients, topic)
	earlier, naming := indirectUsers(list.Clients, topic)
	add("Topic", "written", writers)
	add("Topic", "read", readers)
	add("An earlier topic named", "used", earlier)
	add("Topic", "named in requests", naming)
	gaps := clientGaps(list, clientRetention)
	if list.Total > len(list.Clients) {
		gaps = append(gaps, fmt.Sprintf("only %d of its %d clients were checked", len(list.Clients), list.Total))
	}
	switch why := strings.Join(gaps, "; "); {
	case why != "" && len(lines) > 0:
		return append(lines, "Other clients may use it too: "+why+".")
	case why != "":
		return []string{fmt.Sprintf("It is unknown who uses topic %s: %s.", topic, why)}
	case len(lines) == 0:
		return []string{fmt.Sprintf("No writer or reader of topic %s is known from %s.", topic, periodText(clientRetention))}
	default:
		return lines
	}
}
