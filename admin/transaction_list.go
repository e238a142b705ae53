package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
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
	// maxListedBytes limits the names in one page, because a transaction can have thousands of partitions.
	// Every participant counts as listedParticipantBytes in addition to its name.
	maxListedBytes, listedParticipantBytes = 1 << 20, 32
	// surveyBytes limits the pages of all shards that one request holds in memory at a time.
	surveyBytes = 8 << 20
	// surveyTimeout is how long a request waits for a shard's leader before it reports the shard as unavailable.
	surveyTimeout = 3 * routing.QueryTimeout
)

func checkTransactionFilter(r *streamhousev1.ListTransactionsRequest) error {
	switch {
	case r.GetLimit() < 0 || r.GetLimit() > maxTransactionLimit:
		return reason.Invalid("limit", "got %d; must be between 1 and %d", r.GetLimit(), maxTransactionLimit)
	case r.GetOlderThanMs() < 0:
		return reason.Invalid("older_than_ms", "got %d; must not be negative", r.GetOlderThanMs())
	case r.GetAfter() != "":
		if err := txn.ValidateID(r.GetAfter()); err != nil {
			return reason.Invalid("after", "%s", err)
		}
	}
	return nil
}

func matchesFilter(r *streamhousev1.ListTransactionsRequest, t *streamhousev1.TransactionDescription, nowMs int64) bool {
	if r.GetOlderThanMs() > 0 && (t.StartTimeMs == 0 || nowMs-t.StartTimeMs < r.GetOlderThanMs()) {
		return false
	}
	if r.GetTopic() == "" && (!r.GetBlocking() || slices.ContainsFunc(t.Groups, func(g *streamhousev1.TransactionGroupDescription) bool { return g.Blocking })) {
		return true
	}
	return slices.ContainsFunc(t.Partitions, func(p *streamhousev1.TransactionPartitionDescription) bool {
		return (r.GetTopic() == "" || p.Topic == r.GetTopic()) && (!r.GetBlocking() || p.Blocking)
	})
}

// transactionPage builds one page of transactional ids.
type transactionPage struct {
	streamhousev1.ListTransactionsResponse
	bytes int
}

// add appends a transaction. If the page is full, it sets NextAfter instead.
func (l *transactionPage) add(t *streamhousev1.TransactionDescription, limit int) {
	if n := len(l.Transactions); n == limit || l.bytes >= maxListedBytes {
		l.NextAfter = l.Transactions[n-1].TransactionalId
		return
	}
	l.Transactions, l.bytes = append(l.Transactions, t), l.bytes+len(t.TransactionalId)
	for _, p := range t.Partitions {
		l.bytes += listedParticipantBytes + len(p.GetTopic())
	}
	for _, g := range t.Groups {
		l.bytes += listedParticipantBytes + len(g.GetGroup())
	}
}

// ListTransactions returns the transactional ids that match a filter and that the caller may describe.
func (a *Transactions) ListTransactions(ctx context.Context, r *streamhousev1.ListTransactionsRequest) (*streamhousev1.ListTransactionsResponse, error) {
	if err := checkTransactionFilter(r); err != nil {
		return nil, err
	}
	if r.GetTopic() != "" {
		if _, err := a.locator.FindTopic(ctx, access.Describe, r.GetTopic()); err != nil {
			return nil, err
		}
	}
	view, err := a.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	if view.FeatureLevel() < fsm.FeatureLevelTransactions { // no transaction can exist, and older nodes lack the RPC
		return &streamhousev1.ListTransactionsResponse{TimeMs: time.Now().UnixMilli()}, nil
	}
	s := &transactionSurvey{view: view, scope: a.auth.Scope(ctx), query: a.shardTransactions}
	return s.list(ctx, r)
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

func (s *transactionSurvey) list(ctx context.Context, r *streamhousev1.ListTransactionsRequest) (*streamhousev1.ListTransactionsResponse, error) {
	list := new(transactionPage)
	q := shard.TransactionQuery{After: r.GetAfter(), Idle: r.GetAll() && r.GetTopic() == "" && r.GetOlderThanMs() == 0 && !r.GetBlocking()}
	for more := true; more && list.NextAfter == ""; more = q.After != "" {
		var found []transactionInfo
		if found, q.After = s.collect(ctx, q); ctx.Err() != nil {
			return nil, ctx.Err()
		}
		list.TimeMs = time.Now().UnixMilli()
		for i := 0; i < len(found) && list.NextAfter == ""; i++ {
			if t := found[i].TransactionDescription; mayDescribeTransaction(s.scope, t.TransactionalId) && matchesFilter(r, t, list.TimeMs) {
				list.add(t, cmp.Or(int(r.GetLimit()), defaultTransactionLimit))
			}
		}
	}
	list.UnavailableShards = s.unavailableShards()
	return &list.ListTransactionsResponse, nil
}

func (s *transactionSurvey) unavailableShards() []uint32 { return slices.Sorted(maps.Keys(s.failed)) }

// collect gets one page from each shard, and returns the ids that all of these pages cover, in order. through is the
// end of that range, or empty if no ids follow.
func (s *transactionSurvey) collect(ctx context.Context, q shard.TransactionQuery) (found []transactionInfo, through string) {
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
