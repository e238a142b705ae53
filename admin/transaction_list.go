package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

const (
	defaultTransactionLimit = 100
	maxTransactionLimit     = 1000
	// maxListedBytes limits the names in one TransactionList, because a transaction can have thousands of partitions.
	// Every participant counts as listedParticipantBytes in addition to its name.
	maxListedBytes, listedParticipantBytes = 1 << 20, 32
	// surveyBytes limits the pages of all shards that one request holds in memory at a time.
	surveyBytes = 8 << 20
	// surveyTimeout is how long a request waits for a shard's leader before it reports the shard as unavailable.
	surveyTimeout = 3 * routing.QueryTimeout
)

// TransactionFilter selects transactional ids. The zero value selects the ids with an unfinished transaction.
type TransactionFilter struct {
	// Topic selects the transactions that include one of its partitions.
	Topic string
	// OlderThanMs selects the transactions that started at least this long ago.
	OlderThanMs int64
	// Blocking selects the transactions that block a partition or a group. With Topic, it must be one of its partitions.
	Blocking bool
	// All includes idle ids. They match none of the filters above.
	All bool
	// After and Limit select a page. A Limit of 0 means 100.
	After string
	Limit int
}

func (f *TransactionFilter) check() error {
	switch {
	case f.Limit < 0 || f.Limit > maxTransactionLimit:
		return reason.Invalid("limit", "got %d; must be between 1 and %d", f.Limit, maxTransactionLimit)
	case f.OlderThanMs < 0:
		return reason.Invalid("older_than_ms", "got %d; must not be negative", f.OlderThanMs)
	case f.After != "":
		if err := txn.ValidateID(f.After); err != nil {
			return reason.Invalid("after", "%s", err)
		}
	}
	return nil
}

func (f *TransactionFilter) matches(t *TransactionInfo, nowMs int64) bool {
	if f.OlderThanMs > 0 && (t.StartedMs == 0 || nowMs-t.StartedMs < f.OlderThanMs) {
		return false
	}
	if f.Topic == "" && (!f.Blocking || slices.ContainsFunc(t.Groups, func(g TransactionGroupInfo) bool { return g.Blocking })) {
		return true
	}
	return slices.ContainsFunc(t.Partitions, func(p TransactionPartitionInfo) bool {
		return (f.Topic == "" || p.Topic == f.Topic) && (!f.Blocking || p.Blocking)
	})
}

// TransactionList is one page of transactional ids.
type TransactionList struct {
	// Transactions is sorted by id.
	Transactions []TransactionInfo
	// NextAfter is the TransactionFilter.After of the next page. It is empty on the last page.
	NextAfter string
	// UnavailableShards lists the shards whose leaders did not respond, in order.
	UnavailableShards []uint32
	// TimeMs is this node's clock.
	TimeMs int64

	bytes int
}

// add appends a transaction. If the page is full, it sets NextAfter instead.
func (l *TransactionList) add(t *TransactionInfo, limit int) {
	if n := len(l.Transactions); n == limit || l.bytes >= maxListedBytes {
		l.NextAfter = l.Transactions[n-1].ID
		return
	}
	l.Transactions, l.bytes = append(l.Transactions, *t), l.bytes+len(t.ID)
	for _, p := range t.Partitions {
		l.bytes += listedParticipantBytes + len(p.Topic)
	}
	for _, g := range t.Groups {
		l.bytes += listedParticipantBytes + len(g.Group)
	}
}

// FindTransactions returns the transactional ids that match a filter and that the caller may describe.
func (a *Transactions) FindTransactions(ctx context.Context, f TransactionFilter) (*TransactionList, error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	if f.Topic != "" {
		if err := a.auth.Authorize(ctx, access.Describe, access.Topic(f.Topic)); err != nil {
			return nil, err
		}
		if _, err := a.locator.Topic(ctx, f.Topic); err != nil {
			return nil, err
		}
	}
	view, err := a.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	if view.FeatureLevel() < fsm.FeatureLevelTransactions { // no transaction can exist, and older nodes lack the RPC
		return &TransactionList{TimeMs: time.Now().UnixMilli()}, nil
	}
	s := &transactionSurvey{view: view, scope: a.auth.Scope(ctx), query: a.shardTransactions}
	return s.list(ctx, f)
}

// shardTransactions queries the leader of a shard, and returns its node id with the page.
func (a *Transactions) shardTransactions(ctx context.Context, number uint32, q shard.TransactionQuery) (page shard.TransactionPage, leader string, err error) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	err = a.router.OnLeader(ctx, routing.Call{Shard: number, Idempotent: true, Read: true}, func(ctx context.Context, t routing.Target) (err error) {
		page, err = t.Transactions(ctx, q)
		leader = t.NodeID
		return err
	})
	if err != nil && a.meta.View().ShardState(number) == fsm.ShardRetired { // it was empty, and is not unavailable
		return shard.TransactionPage{}, "", nil
	}
	if locate.IsMoved(err) { // the handover of the selected id is stuck
		err = routing.NoLeader(number, err)
	}
	return page, leader, err
}

// transactionSurvey collects transactional ids for one request. It queries every shard, because the coordinator knows
// neither the offsets of a transaction nor the parts of a native transaction before its commit.
type transactionSurvey struct {
	view  *fsm.View
	scope auth.Scope
	query func(ctx context.Context, number uint32, q shard.TransactionQuery) (page shard.TransactionPage, leader string, err error)
	// failed holds the errors of the shards that did not respond. They are not queried again.
	failed map[uint32]error
}

func (s *transactionSurvey) list(ctx context.Context, f TransactionFilter) (*TransactionList, error) {
	list := new(TransactionList)
	q := shard.TransactionQuery{After: f.After, Idle: f.All && f.Topic == "" && f.OlderThanMs == 0 && !f.Blocking}
	for more := true; more && list.NextAfter == ""; more = q.After != "" {
		var found []TransactionInfo
		if found, q.After = s.collect(ctx, q); ctx.Err() != nil {
			return nil, ctx.Err()
		}
		list.TimeMs = time.Now().UnixMilli()
		for i := 0; i < len(found) && list.NextAfter == ""; i++ {
			if t := &found[i]; mayDescribeTransaction(s.scope, t.ID) && f.matches(t, list.TimeMs) {
				list.add(t, cmp.Or(f.Limit, defaultTransactionLimit))
			}
		}
	}
	list.UnavailableShards = s.unavailableShards()
	return list, nil
}

func (s *transactionSurvey) unavailableShards() []uint32 { return slices.Sorted(maps.Keys(s.failed)) }

// collect gets one page from each shard, and returns the ids that all of these pages cover, in order. through is the
// end of that range, or empty if no ids follow.
func (s *transactionSurvey) collect(ctx context.Context, q shard.TransactionQuery) (found []TransactionInfo, through string) {
	pages, coordinators := s.queryShards(ctx, q)
	for _, page := range pages {
		if page.Through != "" && (through == "" || page.Through < through) {
			through = page.Through
		}
	}
	facts := make(map[string]*transactionFacts)
	factsOf := func(id string) *transactionFacts {
		if facts[id] == nil {
			facts[id] = new(transactionFacts)
		}
		return facts[id]
	}
	seen := make(map[shard.Part]bool) // both shards of a move may list a part
	for _, page := range pages {
		for i := range page.States {
			factsOf(page.States[i].ID).state = &page.States[i]
		}
		for _, p := range page.Parts {
			if f := factsOf(p.ID); !seen[p.Part] {
				f.parts, seen[p.Part] = append(f.parts, p), true
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(facts)) {
		if through == "" || id <= through {
			found = append(found, facts[id].describe(id, s.view, s.scope, coordinators))
		}
	}
	return found, through
}

// queryShards returns the pages of the shards that respond, and the leaders of those shards.
func (s *transactionSurvey) queryShards(ctx context.Context, q shard.TransactionQuery) (pages []shard.TransactionPage, leaders map[uint32]string) {
	type response struct {
		shard  uint32
		page   shard.TransactionPage
		leader string
		err    error
	}
	var responses []response
	for _, number := range s.view.ShardsIn(fsm.ShardActive, fsm.ShardDraining) {
		if s.failed[number] == nil {
			responses = append(responses, response{shard: number})
		}
	}
	q.MaxBytes = surveyBytes / max(len(responses), 1)
	forEachConcurrently(len(responses), func(i int) {
		r := &responses[i]
		r.page, r.leader, r.err = s.query(ctx, r.shard, q)
	})
	if s.failed == nil {
		s.failed = make(map[uint32]error)
	}
	leaders = make(map[uint32]string)
	for _, r := range responses {
		if r.err != nil {
			s.failed[r.shard] = r.err
		} else {
			pages, leaders[r.shard] = append(pages, r.page), r.leader
		}
	}
	return pages, leaders
}
