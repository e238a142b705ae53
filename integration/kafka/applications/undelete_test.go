//go:build nightly && linux

package applications_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Kafka Streams with exactly_once_v2 loses its changelog and its local state in the middle of a transaction, which then
// times out while the changelog is in the trash. After the restore, the application continues with exact counts.
func TestStreamsContinuesFromUndeletedChangelog(t *testing.T) {
	const changelog, step, maxRecords = "relay-counts-changelog", 3 * inputKeys, 1_000_000
	classPath, c := compileRelay(t, "streams"), startRelayCluster(t)
	start := func(name string) *harness.Process {
		return startJava(t, name, classPath, "Relay", c.bootstrapServers(), t.TempDir(), "only")
	}
	produce, written := produceInput(t, c), 0
	write := func(ctx context.Context) {
		require.NoError(t, produce(ctx, written, written+step))
		written += step
	}
	counted := exactlyOnceApp{parseNumber: parseCounted}
	live := newTally(t, c, counted, maxRecords)
	waitOutput := func() {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		for int(live.distinct.Load()) < written && !t.Failed() {
			require.NoError(t, ctx.Err(), "%d of %d numbers have arrived", live.distinct.Load(), written)
			live.poll(ctx)
		}
	}
	app, admin := start("before"), client.NewAdmin(c.Client(client.Config{}))
	write(t.Context())
	waitOutput()
	c.WaitUploaded(changelog, timeout) // The state is then partly in the bucket, and partly in the nodes' logs.

	kafkaAdmin := kadm.NewClient(newClient(t, c.addrs))
	harness.Eventually(t, timeout, "the application is paused with uncommitted counts", func(ctx context.Context) error {
		require.NoError(t, app.Resume())
		write(ctx)
		require.NoError(t, app.Pause())
		return checkUncommitted(ctx, kafkaAdmin, changelog)
	})
	app.Kill()
	_, err := kafkaAdmin.DeleteTopic(t.Context(), changelog)
	require.NoError(t, err)
	harness.Eventually(t, timeout, "the transaction times out", func(ctx context.Context) error {
		open, err := admin.ListTransactions(ctx, client.TransactionFilter{})
		if err == nil && len(open.Transactions)+len(open.UnavailableShards) > 0 {
			err = fmt.Errorf("the transactions are %+v", open)
		}
		return err
	})

	_, err = c.Nodes[0].UndeleteTopic(t.Context(), &streamhousev1.UndeleteTopicRequest{Name: changelog})
	require.NoError(t, err)
	start("after")
	write(t.Context())
	waitOutput()
	c.waitCommitted(t, "relay", "input", written)
	t.Logf("%d records have exact counts", written)
}

// checkUncommitted returns an error unless a topic has records of an open transaction.
func checkUncommitted(ctx context.Context, admin *kadm.Client, topic string) error {
	ends, endErr := admin.ListEndOffsets(ctx, topic)
	stable, stableErr := admin.ListCommittedOffsets(ctx, topic)
	if err := errors.Join(endErr, stableErr, ends.Error(), stable.Error()); err != nil {
		return err
	}
	for partition, end := range ends[topic] {
		if stable[topic][partition].Offset < end.Offset {
			return nil
		}
	}
	return errors.New("all records are committed or aborted")
}
