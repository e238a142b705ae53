package kafka_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// transcript runs a scenario of a transactional producer, and collects the results to compare.
type transcript struct {
	*session
	lines []string
}

func (tr *transcript) note(step string, results ...any) {
	tr.lines = append(tr.lines, fmt.Sprint(step, ": ", results))
}

func transactionExchanges() (list []exchange) {
	type protocol struct {
		name     string
		versions requestVersions
	}
	oldest, v1, v2 := protocol{"oldest", oldestVersions}, protocol{"v1", v1Versions}, protocol{"v2", v2Versions}
	for _, scenario := range []struct {
		name      string
		run       func(*transcript)
		protocols []protocol
	}{
		{"init", initRequests, []protocol{v1}},
		{"outcomes", repeatedOutcomes, []protocol{oldest, v1, v2}},
		{"fenced", fencedProducer, []protocol{oldest, v1, v2}},
		{"unenlisted", unenlistedWrites, []protocol{oldest, v1}},
		{"offsets", transactionalOffsets, []protocol{oldest, v1, v2}},
		{"listing", transactionListings, []protocol{v1}},
	} {
		for _, pr := range scenario.protocols {
			name := scenario.name + "-" + pr.name
			list = append(list, exchange{name: name, run: func(t *testing.T, p peer) any {
				t.Helper()
				tr := &transcript{session: newSession(t, p.addr, p.name+"-"+name, pr.versions)}
				scenario.run(tr)
				return tr.lines
			}})
		}
	}
	return list
}

func initRequests(tr *transcript) {
	tr.note("describe an unknown id", codeName(tr.describe().ErrorCode))
	tr.note("end with an unknown id", tr.end(true))
	for _, timeoutMs := range []int32{0, -1, 2 * 3600 * 1000} {
		invalid := *tr.session
		invalid.timeoutMs = timeoutMs
		tr.note("an invalid timeout", invalid.init())
	}
	tr.note("an id without an epoch", tr.initAs(7, -1))
	tr.note("an epoch without an id", tr.initAs(-1, 0))
	tr.note("a new id, for which Flink probes", tr.init(), tr.epoch)
	tr.note("a new instance", tr.init(), tr.epoch)
	before := *tr.session
	tr.note("a recovery", tr.initAs(tr.producerID, tr.epoch), tr.epoch)
	tr.note("a repeated recovery", tr.initAs(before.producerID, before.epoch), tr.epoch)
	tr.note("a recovery from an old epoch", tr.initAs(tr.producerID, 0))
	tr.note("a recovery with another producer id", tr.initAs(tr.producerID+1, tr.epoch))
	tr.note("the producer id is kept", tr.producerID == before.producerID)
}

func repeatedOutcomes(tr *transcript) {
	tr.must(tr.init())
	tr.note("commit nothing", tr.end(true))
	tr.note("abort nothing", tr.end(false), tr.epoch)
	for _, commit := range []bool{true, false} {
		tr.begin()
		tr.note("open", tr.describe().State, tr.transactionStart())
		before := *tr.session
		tr.note("end", commit, tr.end(commit), tr.epoch)
		tr.note("ended", tr.describe().State, tr.transactionStart())
		repeat, opposite := before, before
		tr.note("repeat", repeat.end(commit), repeat.epoch)
		tr.note("the opposite outcome", opposite.end(!commit))
		tr.note("a late write", before.write())
	}
	tr.note("a new instance", tr.init(), tr.epoch, tr.describe().State)
}

func fencedProducer(tr *transcript) {
	tr.must(tr.init())
	tr.begin()
	old := *tr.session
	tr.must(tr.init())
	tr.note("after the takeover", tr.describe().State, tr.transactionStart())
	stranger := *tr.session
	stranger.producerID += 1_000_000
	for _, s := range []*session{&old, &stranger} {
		tr.note("add a partition", s.addPartition())
		tr.note("add a group", s.addGroup())
		tr.note("commit an offset", s.commitOffset(1))
		tr.note("commit", s.end(true))
		tr.note("abort", s.end(false))
		if s == &stranger {
			s.sequence = 0
		}
		tr.note("write", s.write())
	}
}

func unenlistedWrites(tr *transcript) {
	tr.must(tr.init())
	tr.note("write", tr.write())
	tr.note("commit an offset", tr.commitOffset(1))
	tr.must(tr.addGroup())
	res, _ := tr.send(tr.coordinator, tr.addPartitionsRequest(0, 9))
	var codes []string
	for _, p := range res.(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions {
		codes = append(codes, fmt.Sprint(p.Partition, codeName(p.ErrorCode)))
	}
	tr.note("add an unknown partition", slices.Sorted(slices.Values(codes)))
	tr.note("write after adding only a group", tr.write())
	tr.begin()
	tr.note("a plain write within the transaction", tr.write(batchAttributes(0)))
	tr.note("a control batch", tr.write(batchAttributes(0x30)))
	tr.note("abort", tr.end(false))
}

func transactionalOffsets(tr *transcript) {
	noteOffset := func(step string, requireStable bool) {
		offset, code := tr.fetchOffset(requireStable)
		tr.note(step, offset, code)
	}
	tr.must(tr.init())
	for i, commit := range []bool{true, false} {
		if tr.versions != v2Versions {
			tr.must(tr.addGroup())
		}
		tr.note("commit an offset", tr.commitOffset(int64(10+i)))
		noteOffset("pending", false)
		noteOffset("pending, with RequireStable", true)
		if tr.versions != oldestVersions {
			r := tr.commitOffsetRequest(99)
			r.MemberID, r.Generation = "unknown", 5
			_, code := tr.send(tr.groupCoordinator, r)
			tr.note("an unknown member", code)
		}
		tr.note("end", commit, tr.end(commit), tr.stableOffset())
	}
}

func transactionListings(tr *transcript) {
	tr.must(tr.init())
	tr.begin()
	d := tr.describe()
	tr.note("describe", d.State, d.TimeoutMillis, d.StartTimestamp > 0, d.ProducerID == tr.producerID, d.ProducerEpoch, d.Topics[0].Topic, d.Topics[0].Partitions)
	list := func(step string, r kmsg.ListTransactionsRequest) {
		r.Version = 2
		res, code := tr.send(tr.coordinator, &r)
		var states []string
		for _, s := range res.(*kmsg.ListTransactionsResponse).TransactionStates {
			if s.TransactionalID == tr.name {
				states = append(states, fmt.Sprint(s.TransactionState, s.ProducerID == tr.producerID))
			}
		}
		tr.note(step, code, states)
	}
	list("all", kmsg.ListTransactionsRequest{DurationFilterMillis: -1})
	for _, state := range []string{"Ongoing", "Empty", "Asleep"} {
		list("state "+state, kmsg.ListTransactionsRequest{DurationFilterMillis: -1, StateFilters: []string{state}})
	}
	list("its producer", kmsg.ListTransactionsRequest{DurationFilterMillis: -1, ProducerIDFilters: []int64{tr.producerID + 1, tr.producerID}})
	list("another producer", kmsg.ListTransactionsRequest{DurationFilterMillis: -1, ProducerIDFilters: []int64{tr.producerID + 1}})
	list("older than an hour", kmsg.ListTransactionsRequest{DurationFilterMillis: 3_600_000})
	for _, pattern := range []string{"", regexp.QuoteMeta(tr.name), "listing", ".*listing.*", "x|.*-v1", "("} {
		list("pattern "+pattern, kmsg.ListTransactionsRequest{DurationFilterMillis: -1, TransactionalIDPattern: &pattern})
	}
	tr.must(tr.end(true))
}
