package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// transactionPollInterval is how often an export checks whether the transactions that it waits for have ended.
const transactionPollInterval = 250 * time.Millisecond

// awaitTransactions waits for the transactions that were open when an export started. A partition ends before its
// oldest open transaction, so the export would lack the later records of all producers. It is incomplete if one stays
// open.
func (r *session) awaitTransactions(ctx context.Context, parts []int32) {
	j := r.job
	if !j.Export || j.Follow || j.Isolation == client.ReadUncommitted || j.lastPosition() != client.LogEnd.With(j.Isolation) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, j.Timeout/4)
	defer cancel()
	probeCtx, cancelProbe := context.WithTimeout(ctx, probeTimeout)
	defer cancelProbe()
	ends, err := listOffsets(probeCtx, r.admin, j.Topic, client.LogEnd.With(client.ReadUncommitted), parts...)
	if err != nil {
		return // findEnds reports a missing leader.
	}
	if visible, err := listOffsets(probeCtx, r.admin, j.Topic, client.LogEnd, parts...); err == nil && maps.Equal(visible, ends) {
		return
	}
	for {
		list, err := r.admin.ListTransactions(ctx, client.TransactionFilter{Topic: j.Topic, Blocking: true})
		i := slices.IndexFunc(list.Transactions, func(t client.Transaction) bool { return blocksBelow(t, j.Topic, ends) })
		switch {
		case i >= 0:
			r.short.blocked = fmt.Sprintf("the records after the open transaction of %q cannot be read yet", list.Transactions[i].ID)
		case err == nil:
			r.short.blocked = ""
			return
		case r.short.blocked == "":
			r.short.blocked = "an open transaction may hide later records: " + clienterr.StripAddress(err).Error()
		}
		if err != nil || pause.For(ctx, transactionPollInterval) != nil {
			return
		}
	}
}

// blocksBelow reports whether a transaction blocks one of a topic's partitions below the given end.
func blocksBelow(t client.Transaction, topic string, ends map[int32]int64) bool {
	for _, p := range t.Partitions {
		if p.Topic == topic && p.Blocking && p.FirstOffset != nil && *p.FirstOffset < ends[p.Partition] {
			return true
		}
	}
	return false
}
