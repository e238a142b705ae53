//go:build nightly

package synthetic

import (
	"context"
	"flag"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// lastReleaseWithoutPages keeps every segment in memory.
const lastReleaseWithoutPages = "61982bbe"

var upgradeAge = flag.Duration("upgrade-age", 24*time.Hour, "age of the history that is upgraded; a day has a million segments")

// A cluster with a million segments is upgraded node by node under load. It then seals them without an operator, and
// loses neither an entry nor an acknowledged record, even if it is recovered from its bucket.
func TestUpgradeSealsAMillionSegments(t *testing.T) {
	c := NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{
		"upload-interval": "1s", "cache-bytes": "32MiB", "tail-bytes": "32MiB",
	}})
	for _, n := range c.Nodes {
		n.Binary = harness.ToolPath(t, filepath.Join("released", lastReleaseWithoutPages, "streamhouse"))
	}
	shape := Busy(48, *upgradeAge)
	shape.PageEntries = 0
	c.AddHistory(shape)
	h := c.History
	c.Start()
	c.WaitInSync(Timeout)
	require.Less(t, c.Status().GetFeatureLevel(), uint32(fsm.FeatureLevelHistory))

	c.CreateTopic("orders", 6, map[string]string{"retention.ms": "-1"})
	ledger := harness.NewLedger("orders")
	producer := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 6, BatchRecords: 40, Interval: 160 * time.Millisecond})
	check := func() {
		t.Helper()
		for i, n := range c.Nodes {
			for _, slot := range []int64{0, h.Slots() / 2, h.Slots()} {
				require.NoError(t, c.CheckRecords(t.Context(), n, int32(i), slot))
			}
		}
	}
	for _, n := range c.Nodes {
		ledger.WaitAcked(t, 1000, Timeout)
		check()
		n.Stop()
		n.Binary = ""
		n.SetFlag("object-grace", "30s")
		n.SetFlag("generation-interval", "30s")
		n.Start()
		c.WaitInSync(Timeout)
	}

	awaitSealed := func() (view *fsm.View) {
		t.Helper()
		var examined string
		harness.Eventually(t, 6*Timeout, "a backup has the sealed history", func(context.Context) error {
			if backups := c.backups(); backups[len(backups)-1].name != examined { // A backup takes seconds to decode.
				latest, err := c.BackedUp()
				if err != nil {
					return err
				}
				view, examined = latest, backups[len(backups)-1].name
			}
			// The last segment of a partition stays in memory, and so may a few that are not worth another page.
			if sealed := view.Sealed().Segments; sealed < h.Segments()-64*int64(h.Partitions) {
				return fmt.Errorf("%d of %d segments are sealed", sealed, h.Segments())
			}
			return nil
		})
		return view
	}
	upgraded := time.Now()
	awaitSealed()
	took := time.Since(upgraded).Round(time.Second)
	t.Logf("sealed %d segments %v after the upgrade; the longest pause of the writes was %v", h.Segments(), took, ledger.LongestGap())
	ledger.WaitAcked(t, 1000, Timeout)
	producer.Stop(t)
	verify := func() {
		t.Helper()
		check()
		ledger.Verify(t, c.Nodes...)
		require.NoError(t, c.CheckManifest(awaitSealed()))
	}
	verify()

	c.WaitUploaded("orders", Timeout)
	c.KillAll()
	c.Recover()
	c.Start()
	c.WaitInSync(Timeout)
	verify()
}
