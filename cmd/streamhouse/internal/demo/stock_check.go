package demo

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// MisbehavingClient opens a new connection for each request, which causes the finding connection_churn. Unlike the
// other mistakes, this one raises no error and leaves no state behind, so the cluster stays healthy for days.
const MisbehavingClient = "stock-check"

// stockCheckInterval results in 480 connections a minute. The finding needs over 300 on one node, and a new client
// always starts with the first address.
const stockCheckInterval = 125 * time.Millisecond

// runStockCheck polls the inventory until ctx is done.
func (w *Workload) runStockCheck(ctx context.Context) error {
	cfg := w.cfg
	cfg.ClientID = MisbehavingClient
	for next := time.Now(); pause.For(ctx, time.Until(next)) == nil; {
		next = time.Now().Add(stockCheckInterval)
		cl, err := client.New(cfg)
		if err != nil {
			return err
		}
		_, _ = client.NewAdmin(cl).DescribeTopic(ctx, inventoryTopic) // the producer reports a deleted topic
		_ = cl.Close()                                                // the request has completed
	}
	return nil
}
