package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// Producers write with acks=durable while nodes are killed and S3 fails. In each round, all nodes are killed at once
// and lose their disks, and their in-flight uploads reach S3 only after the cluster has been recovered. At the end,
// every acknowledged record must exist exactly once, in order, and at the offset in its acknowledgement.
func TestDurableRecordsSurviveLossOfAllDisks(t *testing.T) {
	t.Parallel()
	d := startDurableLoad(t)
	for round := range 2 * harness.Repeat(3) {
		for i := range harness.Repeat(3) {
			d.killDuringFaults(d.c.Nodes[(round+i)%len(d.c.Nodes)], putFaults[(2*round+i)%len(putFaults)], putFaults[(2*round+i+1)%len(putFaults)])
		}
		d.loseAllDisks(round)
	}
	d.finish()
}

// putFaults are the S3 faults that the surviving nodes experience while one node is down.
var putFaults = []harness.ProxyFault{
	{Methods: []string{http.MethodPut}, Status: http.StatusServiceUnavailable, Times: 6},
	{Methods: []string{http.MethodPut}, DropResponse: true, Times: 4},
	{Methods: []string{http.MethodPut}, Delay: 300 * time.Millisecond, Times: 6},
	{Methods: []string{http.MethodPut}, Status: http.StatusInternalServerError, Times: 3},
}

// durableLoad is a load that produces with acks=durable.
type durableLoad struct {
	*load

	lateObjects []string // objects that reached the bucket after a recovery
}

// durableStepRecords is the number of acknowledgements that each step waits for.
const durableStepRecords = 60

func startDurableLoad(t *testing.T) *durableLoad {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Flags: earlyTruncationFlags()})
	d := &durableLoad{load: newLoad(t, c, loadConfig{partitions: 3, interval: 25 * time.Millisecond})}
	var stops []func()
	for _, name := range []string{"one", "two"} {
		// The producers may report errors, because a record has an unknown outcome if it was in flight when all disks
		// were lost.
		stops = append(stops, d.produce(name, client.ProducerConfig{Acks: client.AcksDurable, DeliveryTimeout: clientTimeout}))
	}
	d.stopProducers = func() {
		for _, stop := range stops {
			stop()
		}
	}
	d.waitMore(durableStepRecords)
	return d
}

// killDuringFaults injects the given S3 faults, kills a node, and restarts it. It first waits for the cluster to be in
// sync, because shortly after startup the other two nodes may not yet have a quorum in every shard.
func (d *durableLoad) killDuringFaults(n *harness.Node, faults ...harness.ProxyFault) {
	d.t.Helper()
	d.c.WaitInSync(syncTimeout)
	for _, f := range faults {
		defer d.c.Proxy.Inject(f)()
	}
	n.Kill()
	d.waitMore(durableStepRecords)
	n.Start()
	d.waitMore(durableStepRecords)
}

// lateUploads is the number of uploads that are in flight when all disks are lost.
const lateUploads = 2

// loseAllDisks kills all nodes at once, wipes their disks, and recovers the cluster from its bucket. The in-flight
// uploads arrive after the recovered cluster has skipped their offsets.
func (d *durableLoad) loseAllDisks(round int) {
	d.t.Helper()
	before := len(d.c.Proxy.Held())
	forwardHeld := d.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Hold: true, Times: lateUploads})
	harness.Eventually(d.t, syncTimeout, "uploads are in flight", func(context.Context) error {
		if n := len(d.c.Proxy.Held()) - before; n < lateUploads {
			return fmt.Errorf("only %d are in flight", n)
		}
		return nil
	})
	wipeAll(d.c)
	endOutage := d.c.Proxy.Inject(harness.ProxyFault{Status: http.StatusServiceUnavailable, Times: 3})
	r, _, err := runRecover(d.t, d.c, "--execute")
	require.NoError(d.t, err)
	require.True(d.t, r.Executed)
	require.Zero(d.t, r.LostRecords)
	require.GreaterOrEqual(d.t, r.Records, d.acked.Load())
	for _, name := range d.lateObjects {
		require.Contains(d.t, r.skipped(), name, "an object that arrived after an earlier recovery must be skipped")
	}
	for _, topic := range r.Topics {
		for _, p := range topic.Partitions {
			d.h.AddOffsetGap(history.Partition{Topic: topic.Topic, Number: p.Partition}, p.End, p.NextOffset)
		}
	}
	endOutage()
	late := d.missingObjects(d.t.Context(), d.c.Proxy.Held()[before:])

	d.c.Start()
	d.waitMore(durableStepRecords)
	forwardHeld()
	harness.Eventually(d.t, syncTimeout, "the late uploads are in the bucket", func(ctx context.Context) error {
		if missing := d.missingObjects(ctx, late); len(missing) > 0 {
			return fmt.Errorf("still missing: %v", missing)
		}
		return nil
	})
	d.lateObjects = append(d.lateObjects, late...)
	d.t.Logf("recovery %d: %d records recovered; %d late uploads so far", round, r.Records, len(d.lateObjects))
}

// missingObjects returns the names of the given objects that are not in the bucket. Each element of paths is either an
// object name or the path of an S3 request.
func (d *durableLoad) missingObjects(ctx context.Context, paths []string) (names []string) {
	d.t.Helper()
	const prefix = "test/"
	objects, err := d.c.Gateway.Objects(ctx, harness.Bucket, prefix)
	require.NoError(d.t, err)
	for _, p := range paths {
		name := strings.TrimPrefix(p, "/"+harness.Bucket+"/"+prefix)
		if _, exists := objects[prefix+name]; !exists {
			names = append(names, name)
		}
	}
	return names
}

// skipped returns the names of the objects that the recovery ignored.
func (r *recoverOutput) skipped() (names []string) {
	for _, s := range r.Skipped {
		names = append(names, s.Object)
	}
	return names
}

// finish stops the load, reads everything back, and compares it with the acknowledged records.
func (d *durableLoad) finish() {
	d.t.Helper()
	d.c.WaitInSync(syncTimeout)
	d.waitMore(durableStepRecords)
	d.stopProducers()
	violations := d.check()
	require.NotEmpty(d.t, d.lateObjects, "no upload arrived late")
	d.mu.Lock()
	defer d.mu.Unlock()
	d.t.Logf("%d records acknowledged in the object store: %d lost, duplicated, reordered or otherwise wrong; outcomes %v, slowest record %v, %d late uploads",
		d.acked.Load(), violations, d.outcomes, d.slowest.Round(time.Millisecond), len(d.lateObjects))
}
