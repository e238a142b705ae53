package sicknode

import (
	"context"
	"errors"
	"net/http"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// In these faults, the uploads of n1 keep succeeding.
var (
	unreadableStoreRow = row{
		name: "unreadable-store", situation: "The object store rejects the GET requests of n1, and accepts its uploads.",
		inject: rejectDownloads(""), durable: true, tolerated: storeAlerts,
		flags: map[string]string{"upload-interval": "1s", "log-retain-age": "4s"},
	}.makesUnfit(fitness.StoreUnavailable, "n1")
	unreadableRecordsRow = row{
		name: "unreadable-records", situation: "The object store rejects only those GET requests of n1 that read records.",
		inject: rejectDownloads(".seg"), durable: true, tolerated: storeAlerts, flags: unreadableStoreRow.flags,
	}.makesUnfit(fitness.StoreUnavailable, "n1")
	slowStoreRow = row{
		name: "slow-store", situation: "The object store takes 3 s for each request of n1.", durable: true, tolerated: storeAlerts,
		inject: func(c *cluster) { c.onHeal(c.Proxy.Inject(harness.ProxyFault{From: c.n1, Delay: 3 * time.Second})) },
	}.makesUnfit(fitness.StoreUnavailable, "n1")
)

// rejectDownloads rejects the GETs of the objects whose names contain key. It also reads history through n1, until n1
// needs the store for that.
func rejectDownloads(key string) func(*cluster) {
	return func(c *cluster) {
		c.onHeal(c.Proxy.Inject(harness.ProxyFault{From: c.n1, Methods: []string{http.MethodGet}, Key: key, Status: http.StatusForbidden}))
		harness.Eventually(c.tb, timeout, "n1 fails to read history", func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			if _, err := c.n1.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "go"}); err == nil {
				return errors.New("the first records are still in the local log")
			}
			return nil
		})
	}
}
