package clients

import (
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// List returns the rows that match the name, the user and the host of the filter, for Sum. It includes the rows that
// are not current, because they belong to the totals of a client that now uses another node.
func (t *Table) List(filter *streamhousev1.ListClientsRequest) *nodev1.ListClientRowsResponse {
	t.sampleMu.Lock()
	defer t.sampleMu.Unlock()
	rows, now := t.allRows(), time.Now()
	period := periodOf(filter)
	overflowMs := t.overflowMs.Load()
	res := &nodev1.ListClientRowsResponse{
		Restarted:  now.Sub(t.started) < period,
		Overflowed: overflowMs > 0 && now.UnixMilli()-overflowMs <= period.Milliseconds(),
	}
	name := Fold(filter.GetName())
	for _, r := range rows {
		r.mu.Lock()
		current := r.connections > 0 || r.seenWithinLocked(now, period)
		if r.key.Name == Other && current {
			res.Overflowed = true // A connection keeps its row, so it overflows for longer than Resolve notices.
		}
		if !r.evicted && r.lastSeenMs > 0 &&
			matches(name, r.key.Name) && matches(filter.GetUser(), r.key.User) && matches(filter.GetHost(), r.key.Host) {
			row := r.protoLocked(filter, now)
			row.Current = current || len(row.GetFindings()) > 0
			res.Rows = append(res.Rows, row)
		}
		r.mu.Unlock()
	}
	return res
}

func periodOf(filter *streamhousev1.ListClientsRequest) time.Duration {
	return max(time.Duration(min(filter.GetSinceMs(), maxIdle.Milliseconds()))*time.Millisecond, rateWindow)
}

// RecentNodes returns the nodes that were in the cluster within the period of the filter. One that has been removed
// since has taken its rows with it.
func (t *Table) RecentNodes(filter *streamhousev1.ListClientsRequest) (ids []string) {
	if t == nil {
		return nil
	}
	t.sampleMu.Lock()
	defer t.sampleMu.Unlock()
	for id, ms := range t.nodesSeenMs {
		if nowMs()-ms <= (periodOf(filter) + sampleInterval).Milliseconds() {
			ids = append(ids, id)
		}
	}
	return ids
}

func matches(filter, value string) bool { return filter == "" || filter == value }

// protoLocked describes the row. The caller holds sampleMu too.
func (r *Row) protoLocked(filter *streamhousev1.ListClientsRequest, now time.Time) *nodev1.ClientRow {
	totals, a := r.totals, r.activityLocked(now)
	row := &nodev1.ClientRow{
		User: r.key.User, Name: r.key.Name, Host: r.key.Host, Protocol: string(r.key.Protocol), Software: r.key.Software,
		Connections: r.connections, FirstSeenMs: r.firstSeenMs, LastSeenMs: r.lastSeenMs, Totals: totals[:],
	}
	if a.counts != [numCounters]float64{} {
		row.Recent, row.WindowMs = a.counts[:], a.window.Milliseconds()
	}
	for i := range r.topics {
		row.Topics = r.table.appendUses(row.Topics, &r.topics[i], filter.GetTopic())
	}
	for _, e := range r.groups {
		row.Groups = append(row.Groups, e.name)
	}
	if f := r.lastFailure; f != nil {
		row.LastError = &streamhousev1.ClientError{TimeMs: f.timeMs, Reason: f.reason, Topic: f.topic, Group: f.group, Remedy: f.remedy}
		row.LastErrorIsFault, row.LastErrorBlocks, row.LastErrorIsWrite = f.fault, f.blocks, f.write
	}
	if all := r.table.conditions[r.identity()]; all != nil {
		for i := range all {
			// A row that was gone before the last evidence has no part in the finding.
			if c, m := &all[i], &mistakes[i]; c.found && r.seenWithinLocked(time.UnixMilli(c.lastHeldMs), rateWindow) {
				row.Findings = append(row.Findings, &streamhousev1.ClientFinding{
					Kind: m.kind, SinceMs: c.sinceMs, Detail: m.describe(c.evidence), Remedy: m.remedy,
				})
			}
		}
	}
	return row
}

// appendUses appends an entry under the current name of its topic. If another topic has taken the name that the client
// used, it also appends the use of a predecessor, because the client's next request goes to that topic.
func (t *Table) appendUses(uses []*streamhousev1.ClientTopic, e *topicEntry, filter string) []*streamhousev1.ClientTopic {
	name, stored := t.currentName(e)
	if name != e.Name && matches(filter, e.Name) {
		switch _, taken := t.cfg.Topic(e.Name); {
		case taken && e.lastTransferMs() > 0:
			uses = append(uses, &streamhousev1.ClientTopic{Name: e.Name, LastPredecessorUseMs: e.lastTransferMs()})
		case !taken && stored && name == "" && filter != "": // This node may have yet to learn of a restore.
			name = e.Name
		}
	}
	if name == "" || !matches(filter, name) {
		return uses
	}
	return append(uses, &streamhousev1.ClientTopic{
		Name: name, WrittenBytes: e.bytes[wrote], LastWriteMs: e.lastMs[wrote], ReadBytes: e.bytes[read], LastReadMs: e.lastMs[read],
		LastRequestMs: e.lastMs[named],
	})
}

// Heaviest returns the client with the most traffic on this node in the last minute. Both small requests and large ones
// can saturate a node, so a client's shares of the requests and of the bytes count alike. The name is empty if there
// was no traffic.
func (t *Table) Heaviest() (name, user string) {
	t.sampleMu.Lock()
	active := activitiesLocked(t.allRows(), time.Now())
	t.sampleMu.Unlock()
	var (
		all      activity
		heaviest identity
		most     float64
	)
	for _, a := range active {
		all.add(a)
	}
	for who, a := range active {
		share := a.counts[requests]/max(all.counts[requests], 1) +
			(a.counts[writtenBytes]+a.counts[readBytes])/max(all.counts[writtenBytes]+all.counts[readBytes], 1)
		if share > most || share == most && who.compare(heaviest) < 0 {
			heaviest, most = who, share
		}
	}
	return heaviest.name, heaviest.user
}
