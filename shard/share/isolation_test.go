package share

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestSkippingFetchIsNotWokenForIsolatedRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, groupconfig.DeliveryLimit, "3", groupconfig.DelayEnable, "true")
		f.produce(record.Record{}, delayed(300*time.Millisecond))
		f.settle(f.receive("0"), Release)
		f.settle(f.receive("0x2"), Release)
		skipping, other := make(chan struct{}, 1), make(chan struct{}, 1)
		defer f.leader.WatchSkippingIsolated([]Key{f.key}, skipping)()
		f.pass(0)
		stop := f.leader.Watch([]Key{f.key}, other)
		f.pass(0)
		require.Len(t, other, 1, "the first watcher must not delay the second")
		stop()
		f.pass(299 * time.Millisecond)
		require.Empty(t, skipping)
		f.pass(time.Millisecond)
		require.Len(t, skipping, 1)

		req := f.request("", 10)
		req.SkipIsolated = true
		f.expect(req, "1")
		f.expect(req, "")
		f.receive("0x3")
	})
}
