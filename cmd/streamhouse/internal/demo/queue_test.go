package demo

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

func TestMailerShowsEveryState(t *testing.T) {
	ctx := t.Context()
	w, err := New(ctx, client.Config{Addrs: []string{clienttest.New().Start(t).Addr()}}, t.Logf)
	require.NoError(t, err)
	for range 60 {
		r := w.records.email(time.Now())
		r.Topic = emailsTopic
		require.NoError(t, w.producer.Produce(ctx, r, nil))
	}
	require.NoError(t, w.producer.Close(ctx))
	done := make(chan error)
	go func() { done <- w.runMailer(ctx) }()
	t.Cleanup(func() {
		require.NoError(t, <-done)
		require.NoError(t, w.client.Close())
	})
	require.Eventually(t, func() bool {
		q, err := client.NewAdmin(w.client).DescribeQueue(ctx, Queue)
		return err == nil && min(q.Counts.Ready, q.Counts.Locked, q.Counts.Delayed, q.Counts.Blocked, *q.DeadLetters) > 0
	}, time.Minute, 10*time.Millisecond)
}
