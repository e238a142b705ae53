//go:build nightly

package mirror_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/doctest"
)

const recoverySection = "After a recovery from the bucket"

// standbyFixture holds two clusters that are set up as the page on disaster recovery describes, but have no mirror yet.
type standbyFixture struct {
	*shop

	page             *manualPage
	primary, standby *target
}

func newStandbyFixture(t *testing.T, standbyNodes int) *standbyFixture {
	t.Helper()
	f := &standbyFixture{
		primary: startTarget(t, harness.Options{Nodes: 1, Enforce: true, Flags: registryFlags}),
		standby: startTarget(t, harness.Options{Nodes: standbyNodes, Enforce: true, Flags: registryFlags}),
	}
	f.shop = newShop(t, registerAvro(t, f.primary.Cluster, "orders-value", orderSchemaV2))
	var addrs []string
	for host, c := range map[string]*target{"primary.example.com": f.primary, "standby.example.com": f.standby} {
		addrs = append(addrs, host+":50051", c.Nodes[0].GRPCAddr, host+":9092", c.addrs[0], host+":8080", c.Nodes[0].HTTPAddr)
	}
	f.page = openManual(t, "operating/disaster-recovery.md", f.standby, addrs...)
	f.page.writeFile("mirror.password", passwordOf("mirror"))
	f.page.installSecret(f.primary, "peer", "peer-ca.crt")
	f.page.installSecret(f.standby, "peer", "peer-ca.crt")
	f.page.follow("Disaster recovery", "Set up the standby")
	f.primary.createTopic("orders", shopPartitions)
	f.primary.createTopic("invoices", shopPartitions)
	return f
}

// startApplications starts the producer, and the group that writes an invoice for each order.
func (f *standbyFixture) startApplications(c *target) (producer, billing shopProcess) {
	f.t.Helper()
	producer = f.startProducer(c.side)
	billing = f.startConsumer(c.side, "billing", "invoices", kgo.SessionTimeout(15*time.Second), kgo.RetryTimeout(5*time.Second))
	f.awaitProgress("billing")
	return producer, billing
}

// The primary is killed under load while the standby lags. The test then follows the page through the failover, the
// failback and the rebuilding of the standby, and checks these invariants:
//
//  1. Below the copied ends, the standby has the primary's committed records, and no aborted ones.
//  2. No offset of the standby gets two records, and no write that it has acknowledged is lost.
//  3. A reader of the standby never gets OFFSET_OUT_OF_RANGE.
//  4. Copied offsets skip no input, and overwrite no commit.
func TestFailoverAndFailback(t *testing.T) {
	f := newStandbyFixture(t, 3)
	producer, billing := f.startApplications(f.primary)
	f.abortOrders()
	f.page.follow("Start the mirror", "Monitor the standby")
	stopReader := f.readStandby()
	f.awaitCopiedOffsets()

	restoreBucket := f.standby.Proxy.Down()
	for started := time.Now(); time.Since(started) < 6*time.Second; { // A round of offsets must see records that are lost.
		f.awaitProgress("billing")
	}
	f.primary.KillAll()
	producer.kill()
	billing.kill()
	ackedByPrimary := f.orders()
	f.page.follow("Fail over")
	restoreBucket() // The uploads that were in flight must not reach the promoted topics.
	ends := map[string][]int64{"orders": f.standby.copiedEnds("primary", "orders"), "invoices": f.standby.copiedEnds("primary", "invoices")}
	require.Positive(t, slices.Min(f.standby.committed("billing", "orders")), "the group would start from the beginning")
	producer, billing = f.startApplications(f.standby)
	newSchema := registerAvro(t, f.standby.Cluster, "invoices-value", `"null"`)
	require.Greater(t, newSchema, f.schemaID+10_000)

	f.primary.start()
	f.awaitProgress("billing")
	awaitGroupSize(f.primary.side, "billing", 0)
	f.page.follow("Save the records that were not copied")
	survivors := f.requireCopiedOrSaved(ends, ackedByPrimary)
	f.page.follow("Clear the primary", "Copy back")
	billing.stop()
	f.awaitProgress() // The group leaves orders behind, which it must process on the primary.
	producer.stop()
	f.page.follow("Switch back")
	requireEqualRecords(t, f.standby.side, f.primary.side, "orders", "invoices")
	stored := slices.Concat(f.standby.read("orders")...)
	requireSameOrders(t, stored, stopReader(stored), "a reader of the standby has seen its final log, without an error")

	producer, billing = f.startApplications(f.primary)
	f.page.follow("Rebuild the standby", "Start the mirror")
	producer.stop()
	later := f.orders()[len(ackedByPrimary):]
	f.requireProcessedOnce(later, "billing")
	billing.stop()
	requireSameOrders(t, slices.Concat(survivors, later), slices.Concat(f.primary.read("orders")...),
		"the primary has the copied orders, and all that were acknowledged since the failover")
	f.requireInvoices(slices.Concat(survivors, later))
	_, err := f.primary.Nodes[0].SchemaByID(t.Context(), newSchema)
	require.NoError(t, err)
	f.standby.awaitCopied("primary", f.primary.side, "orders", "invoices")
	t.Logf("the rebuilt standby equals the primary (%d records)", requireEqualRecords(t, f.primary.side, f.standby.side, "orders", "invoices"))
	f.awaitCopiedOffsets()
	f.page.requireFollowed(recoverySection)
}

// The failback saves a partition whose log start offset has passed the end of its copy, and deletes a group whose name has a space.
func TestFailbackAfterATrim(t *testing.T) {
	f := newStandbyFixture(t, 1)
	f.primary.write("orders", 0, 100)
	f.primary.write("orders", 1, 100)
	f.primary.commit("nightly report", "orders", 50)
	f.page.follow("Start the mirror")
	f.standby.awaitCopied("primary", f.primary.side, "orders")
	f.standby.run("mirror", "promote", "primary", "--force", "--yes")
	ends := map[string][]int64{"orders": f.standby.copiedEnds("primary", "orders"), "invoices": f.standby.copiedEnds("primary", "invoices")}
	f.primary.write("orders", 0, 100)
	f.primary.trim("orders", 0, 150)
	f.standby.trim("orders", 0, ends["orders"][0]) // Both sides then have the same records below the end of the copy.

	f.page.follow("Save the records that were not copied")
	f.requireCopiedOrSaved(ends, nil)
	f.page.follow("Clear the primary")
	require.Empty(t, f.primary.run("group", "list", "-o", "value"))
}

func (f *standbyFixture) abortOrders() {
	f.t.Helper()
	client := f.primary.newClient(kgo.TransactionalID("canceled"))
	require.NoError(f.t, client.BeginTransaction())
	require.NoError(f.t, f.primary.produceWith(client, numberedRecords("orders", 0, 50)...))
	require.NoError(f.t, client.EndTransaction(f.t.Context(), kgo.TryAbort))
}

// awaitCopiedOffsets waits until the standby has an offset of the group for each partition.
func (f *standbyFixture) awaitCopiedOffsets() {
	f.t.Helper()
	type partition struct {
		Committed int64 `json:"committed_offset"`
	}
	harness.Eventually(f.t, waitTimeout, "the standby has the group's offsets", func(context.Context) error {
		out, err := f.standby.tryRun("group", "describe", "billing", "-o", "json") //nolint:contextcheck // the command has its own timeout
		var group struct{ Partitions []partition }
		if err != nil || json.Unmarshal([]byte(out), &group) != nil || len(group.Partitions) != shopPartitions ||
			slices.ContainsFunc(group.Partitions, func(p partition) bool { return p.Committed == 0 }) {
			return fmt.Errorf("group describe printed %s", out)
		}
		return nil
	})
}

// readStandby follows the orders with an uncommitted reader that never resets its position. stop waits until it has read
// the given orders, and returns all that it has read.
func (f *standbyFixture) readStandby() (stop func(want []*kgo.Record) []*kgo.Record) {
	client := f.standby.newClient(kgo.ConsumeTopics("orders"), kgo.ConsumeResetOffset(kgo.NoResetOffset().AtStart()))
	var seen []*kgo.Record
	reader := f.start(client, func(idle, _ context.Context) error {
		fetches := client.PollFetches(idle)
		seen = append(seen, fetches.Records()...)
		f.noteProcessed("reader", fetches.Records())
		if idle.Err() == nil {
			return fetches.Err()
		}
		return nil
	})
	return func(want []*kgo.Record) []*kgo.Record {
		f.awaitProcessed(want, "reader")
		reader.stop()
		return seen
	}
}

// requireCopiedOrSaved checks that each record of the old primary is either on the standby or in the page's file, and
// returns the orders that are on the standby.
func (f *standbyFixture) requireCopiedOrSaved(ends map[string][]int64, acked []*kgo.Record) (copiedOrders []*kgo.Record) {
	t := f.t
	t.Helper()
	split := func(c *target) (below, above []*kgo.Record) {
		for _, r := range slices.Concat(slices.Concat(c.read("orders"), c.read("invoices"))...) {
			if r.Offset < ends[r.Topic][r.Partition] {
				below = append(below, r)
			} else {
				above = append(above, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Key: r.Key})
			}
		}
		return below, above
	}
	want, uncopied := split(f.primary)
	copied, _ := split(f.standby)
	requireSameOrders(t, want, copied, "below the copied ends, the standby has the primary's committed records")
	data, err := os.ReadFile(filepath.Join(f.page.dir, "uncopied.jsonl"))
	require.NoError(t, err)
	var saved []*kgo.Record
	for line := range bytes.Lines(data) {
		var r struct {
			Topic, Key string
			Partition  int32
			Offset     int64
		}
		require.NoError(t, json.Unmarshal(line, &r))
		saved = append(saved, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset, Key: []byte(r.Key)})
	}
	requireSameOrders(t, uncopied, saved, "uncopied.jsonl has all other records of the primary")
	return slices.DeleteFunc(slices.Clone(acked), func(r *kgo.Record) bool { return r.Offset >= ends[r.Topic][r.Partition] })
}

func (f *standbyFixture) requireInvoices(orders []*kgo.Record) {
	f.t.Helper()
	invoices, repeated := make(map[string]int), 0
	for _, r := range slices.Concat(f.primary.read("invoices")...) {
		invoices[string(r.Key)]++
	}
	for _, r := range orders {
		require.Positive(f.t, invoices[string(r.Key)], "offset %d of partition %d has no invoice", r.Offset, r.Partition)
		repeated += invoices[string(r.Key)] - 1
	}
	f.t.Logf("each of %d orders has an invoice; the failover repeated %d", len(orders), repeated)
}

// A standby that has lost all its disks returns with a paused mirror, keeps a promoted topic writable, and continues
// copying the other one when it is resumed.
func TestRecoveredStandbyResumes(t *testing.T) {
	f := newStandbyFixture(t, 1)
	require.NoError(t, f.order(t.Context(), f.primary.client, 3000))
	f.primary.write("invoices", 0, 100)
	f.page.follow("Start the mirror")
	f.standby.promote("primary", "--topics", "invoices")
	f.page.followStep(doctest.ConsoleStep{Command: "seq 10 | streamhouse produce invoices --partition 0 --acks durable", Shown: "..."})
	require.NoError(t, f.order(t.Context(), f.primary.client, 3000))
	f.standby.awaitCopied("primary", f.primary.side, "orders")
	orders, invoices := f.orders(), slices.Concat(f.standby.read("invoices")...)

	f.standby.KillAll()
	require.NoError(t, f.order(t.Context(), f.primary.client, 3000))
	f.primary.commit("billing", "orders", 2500, 2600, 2700)
	require.Contains(t, f.standby.loseAndRecover(), "the recovery pauses mirror primary")

	f.standby.awaitState("primary", "orders", "paused")
	f.standby.awaitState("primary", "invoices", "promoted")
	requireSameOrders(t, orders, slices.Concat(f.standby.read("orders")...), "the recovery has restored the copied orders")
	f.page.follow(recoverySection)
	requireSameOrders(t, f.orders(), slices.Concat(f.standby.read("orders")...), "the resumed mirror has copied the remaining orders")
	f.awaitCopiedOffsets()
	require.Equal(t, []int64{2500, 2600, 2700}, f.standby.committed("billing", "orders"))
	more := numberedRecords("invoices", 0, 5)
	f.standby.produce(more...)
	requireSameOrders(t, slices.Concat(invoices, more), slices.Concat(f.standby.read("invoices")...), "the promoted topic has its copied and its own records")
	f.standby.run("mirror", "verify", "primary")
}
