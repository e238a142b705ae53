package clients

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// maxListedHosts limits the addresses of one client in a list.
const maxListedHosts = 100

// Scope reports which topics and groups the caller of a list may describe.
type Scope struct{ Topic, Group func(name string) bool }

// nodeRow is a row and the node that has it.
type nodeRow struct {
	*nodev1.ClientRow
	node string
}

// instance is what the rows of one process have in common on all nodes.
type instance struct {
	identity
	host string
}

func instanceOf(r *nodev1.ClientRow) instance {
	return instance{identity{r.GetUser(), r.GetName()}, r.GetHost()}
}

// Sum combines the results of Table.List, by node id, into the response to req, whose limit must be positive. A nil
// result stands for a missing node. The response shares memory with the results.
func Sum(nodes map[string]*nodev1.ListClientRowsResponse, req *streamhousev1.ListClientsRequest, scope Scope,
) *streamhousev1.ListClientsResponse {
	res := new(streamhousev1.ListClientsResponse)
	var rows []nodeRow
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if nodes[id] == nil {
			res.MissingNodes = append(res.MissingNodes, id)
		}
		if nodes[id].GetRestarted() {
			res.RestartedNodes = append(res.RestartedNodes, id)
		}
		if nodes[id].GetOverflowed() {
			res.OverflowedNodes = append(res.OverflowedNodes, id)
		}
		for _, r := range nodes[id].GetRows() {
			rows = append(rows, nodeRow{r, id})
		}
	}
	if topic := req.GetTopic(); topic != "" {
		rows = keepUsers(rows, scope.Topic(topic), func(r nodeRow) bool { return len(r.GetTopics()) > 0 || r.GetLastError().GetTopic() == topic })
	}
	if group := req.GetGroup(); group != "" {
		rows = keepUsers(rows, scope.Group(group), func(r nodeRow) bool { return slices.Contains(r.GetGroups(), group) })
	}
	byClient := make(map[identity][]nodeRow)
	for _, r := range rows {
		who := identity{r.GetUser(), r.GetName()}
		byClient[who] = append(byClient[who], r)
	}
	for who, rows := range byClient {
		if slices.ContainsFunc(rows, func(r nodeRow) bool { return r.GetCurrent() }) {
			c := sumCounts(who, rows)
			c.Rejected = isRejected(rows, req.GetTopic())
			res.Clients = append(res.Clients, c)
		}
	}
	slices.SortFunc(res.Clients, func(a, b *streamhousev1.Client) int {
		if c := compareBy(req.GetOrder(), b, a); c != 0 {
			return c
		}
		return identity{a.GetUser(), a.GetName()}.compare(identity{b.GetUser(), b.GetName()})
	})
	res.Total = int32(len(res.GetClients())) //nolint:gosec // each node has a few thousand rows
	res.Clients = res.GetClients()[:min(res.GetTotal(), req.GetLimit())]
	for _, c := range res.GetClients() {
		addDetails(c, byClient[identity{c.GetUser(), c.GetName()}], scope)
	}
	return res
}

// keepUsers keeps all rows of the instances that use a topic or a group in any row. A consumer names its group only to
// the coordinator, but fetches from other nodes too. Nobody uses a resource that is hidden from the caller.
func keepUsers(rows []nodeRow, visible bool, uses func(nodeRow) bool) []nodeRow {
	users := make(map[instance]bool)
	for _, r := range rows {
		if visible && uses(r) {
			users[instanceOf(r.ClientRow)] = true
		}
	}
	return slices.DeleteFunc(rows, func(r nodeRow) bool { return !users[instanceOf(r.ClientRow)] })
}

// sumCounts returns a client with the fields that determine its order.
func sumCounts(who identity, rows []nodeRow) *streamhousev1.Client {
	c := &streamhousev1.Client{Name: who.name, User: who.user, FirstSeenMs: rows[0].GetFirstSeenMs()}
	var (
		totals counts
		a      activity
	)
	for _, r := range rows {
		var rowTotals counts
		copy(rowTotals[:], r.GetTotals()) // Another release may have more or fewer counters.
		for i, n := range rowTotals {
			totals[i] += n
		}
		recent := activity{window: time.Duration(r.GetWindowMs()) * time.Millisecond}
		copy(recent.counts[:], r.GetRecent())
		a.add(&recent)
		c.Connections += r.GetConnections()
		c.FirstSeenMs, c.LastSeenMs = min(c.GetFirstSeenMs(), r.GetFirstSeenMs()), max(c.GetLastSeenMs(), r.GetLastSeenMs())
	}
	for _, r := range rows {
		for _, f := range r.GetFindings() {
			c.Findings = append(c.Findings, restate(f, r.node, &a))
		}
	}
	slices.SortStableFunc(c.Findings, func(a, b *streamhousev1.ClientFinding) int {
		return cmp.Or(strings.Compare(a.GetKind(), b.GetKind()), cmp.Compare(a.GetSinceMs(), b.GetSinceMs()))
	})
	c.Findings = slices.CompactFunc(c.Findings, func(a, b *streamhousev1.ClientFinding) bool { return a.GetKind() == b.GetKind() })
	c.Totals = &streamhousev1.ClientTotals{
		Requests: totals[requests], Errors: totals[failures], ReadBytes: totals[readBytes], ReadRecords: totals[readRecords],
		WrittenBytes: totals[writtenBytes], WrittenRecords: totals[writtenRecords], WrittenBatches: totals[writtenBatches],
		NewConnections: totals[newConnections], NewProducers: totals[newProducers], ThrottledMs: totals[throttledMs],
	}
	c.Rates = &streamhousev1.ClientRates{
		Requests: a.perSecond(requests), Errors: a.perSecond(failures), ReadBytes: a.perSecond(readBytes), ReadRecords: a.perSecond(readRecords),
		WrittenBytes: a.perSecond(writtenBytes), WrittenRecords: a.perSecond(writtenRecords), WrittenBatches: a.perSecond(writtenBatches),
		NewConnections: a.perSecond(newConnections), NewProducers: a.perSecond(newProducers), Throttled: a.throttledShare(),
	}
	return c
}

// compareBy compares two clients by the value that an order ranks.
func compareBy(order streamhousev1.ClientOrder, a, b *streamhousev1.Client) int {
	x, y := a.GetRates(), b.GetRates()
	switch order {
	case streamhousev1.ClientOrder_CLIENT_ORDER_UNSPECIFIED:
		return cmp.Or(
			cmp.Compare(urgency(a), urgency(b)),
			cmp.Compare(x.GetWrittenBytes()+x.GetReadBytes(), y.GetWrittenBytes()+y.GetReadBytes()),
		)
	case streamhousev1.ClientOrder_CLIENT_ORDER_WRITE:
		return cmp.Compare(x.GetWrittenBytes(), y.GetWrittenBytes())
	case streamhousev1.ClientOrder_CLIENT_ORDER_READ:
		return cmp.Compare(x.GetReadBytes(), y.GetReadBytes())
	case streamhousev1.ClientOrder_CLIENT_ORDER_REQUESTS:
		return cmp.Compare(x.GetRequests(), y.GetRequests())
	case streamhousev1.ClientOrder_CLIENT_ORDER_ERRORS:
		return cmp.Compare(x.GetErrors(), y.GetErrors())
	case streamhousev1.ClientOrder_CLIENT_ORDER_PRODUCERS:
		return cmp.Compare(x.GetNewProducers(), y.GetNewProducers())
	case streamhousev1.ClientOrder_CLIENT_ORDER_CONNECTIONS:
		return cmp.Compare(a.GetConnections(), b.GetConnections())
	case streamhousev1.ClientOrder_CLIENT_ORDER_NEW_CONNECTIONS:
		return cmp.Compare(x.GetNewConnections(), y.GetNewConnections())
	case streamhousev1.ClientOrder_CLIENT_ORDER_NAME:
	}
	return 0
}

// urgency ranks a client with findings above a rejected one, and that above the others.
func urgency(c *streamhousev1.Client) int {
	switch {
	case len(c.GetFindings()) > 0:
		return 2
	case c.GetRejected():
		return 1
	default:
		return 0
	}
}

// isRejected reports whether a client's last error has blocked it, and no success has followed. With a filter, the rows
// lack the other topics, so it judges only an error on that topic.
func isRejected(rows []nodeRow, filter string) bool {
	failed := lastFailed(rows)
	e := failed.GetLastError()
	if !failed.GetLastErrorBlocks() || !matches(filter, e.GetTopic()) {
		return false
	}
	succeeded := func(t *streamhousev1.ClientTopic) bool {
		return matches(e.GetTopic(), t.GetName()) &&
			(t.GetLastWriteMs() >= e.GetTimeMs() || !failed.GetLastErrorIsWrite() && t.GetLastReadMs() >= e.GetTimeMs())
	}
	return !slices.ContainsFunc(rows, func(r nodeRow) bool { return slices.ContainsFunc(r.GetTopics(), succeeded) })
}

// lastFailed returns the row with a client's last error, or nil.
func lastFailed(rows []nodeRow) (failed *nodev1.ClientRow) {
	for _, r := range rows {
		if r.GetLastError() != nil && (failed == nil || errorRank(r.ClientRow) > errorRank(failed)) {
			failed = r.ClientRow
		}
	}
	return failed
}

// addDetails adds the lists and the last error. Only the current rows say where and what the client is, so that the
// addresses and versions of earlier deployments do not pile up.
func addDetails(c *streamhousev1.Client, rows []nodeRow, scope Scope) {
	var topics []*streamhousev1.ClientTopic
	for _, r := range rows {
		if r.GetCurrent() {
			c.Nodes, c.Hosts = append(c.Nodes, r.node), append(c.Hosts, r.GetHost())
			c.Protocols, c.Software = append(c.Protocols, r.GetProtocol()), append(c.Software, r.GetSoftware())
		}
		topics, c.Groups = append(topics, r.GetTopics()...), append(c.Groups, r.GetGroups()...)
	}
	c.Nodes, c.Hosts, c.Protocols, c.Software = sortedSet(c.Nodes), sortedSet(c.Hosts), sortedSet(c.Protocols), sortedSet(c.Software)
	c.HostCount = int32(len(c.GetHosts())) //nolint:gosec // each node has a few thousand rows
	c.Hosts = c.GetHosts()[:min(c.GetHostCount(), maxListedHosts)]
	c.Groups = slices.DeleteFunc(sortedSet(c.Groups), func(name string) bool { return !scope.Group(name) })
	c.Topics = slices.DeleteFunc(sumTopics(topics), func(t *streamhousev1.ClientTopic) bool { return !scope.Topic(t.GetName()) })
	if e := lastFailed(rows).GetLastError(); e != nil {
		c.LastError = &streamhousev1.ClientError{TimeMs: e.GetTimeMs(), Reason: e.GetReason(), Remedy: e.GetRemedy()}
		if scope.Topic(e.GetTopic()) {
			c.LastError.Topic = e.GetTopic()
		}
		if scope.Group(e.GetGroup()) {
			c.LastError.Group = e.GetGroup()
		}
	}
}

// errorRank orders the last errors of rows. As within a row, a fault outranks the other failures of the next minute.
func errorRank(r *nodev1.ClientRow) int64 {
	if r.GetLastErrorIsFault() {
		return r.GetLastError().GetTimeMs() + rateWindow.Milliseconds()
	}
	return r.GetLastError().GetTimeMs()
}

// sumTopics returns one entry for each topic, sorted by name.
func sumTopics(entries []*streamhousev1.ClientTopic) (sums []*streamhousev1.ClientTopic) {
	slices.SortFunc(entries, func(a, b *streamhousev1.ClientTopic) int { return strings.Compare(a.GetName(), b.GetName()) })
	var sum *streamhousev1.ClientTopic
	for _, e := range entries {
		if sum == nil || sum.GetName() != e.GetName() {
			sum = &streamhousev1.ClientTopic{Name: e.GetName()}
			sums = append(sums, sum)
		}
		sum.WrittenBytes, sum.LastWriteMs = sum.GetWrittenBytes()+e.GetWrittenBytes(), max(sum.GetLastWriteMs(), e.GetLastWriteMs())
		sum.ReadBytes, sum.LastReadMs = sum.GetReadBytes()+e.GetReadBytes(), max(sum.GetLastReadMs(), e.GetLastReadMs())
		sum.LastRequestMs = max(sum.GetLastRequestMs(), e.GetLastRequestMs())
		sum.LastPredecessorUseMs = max(sum.GetLastPredecessorUseMs(), e.GetLastPredecessorUseMs())
	}
	return sums
}

// sortedSet sorts values, and removes duplicates and the empty string.
func sortedSet(values []string) []string {
	slices.Sort(values)
	return slices.DeleteFunc(slices.Compact(values), func(s string) bool { return s == "" })
}
