package integration_test

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// A member starts and keeps its records while a gateway responds in place of the object store, and the status names the
// response.
func TestGatewayPagesAreOutages(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(nil)})
	n, ledger := c.Nodes[0], harness.NewLedger("orders")
	c.CreateTopic("orders", 1, nil)
	for i, f := range []harness.ProxyFault{
		{Page: http.StatusOK, Methods: []string{http.MethodPut}},
		{Page: http.StatusFound},
		{Page: http.StatusForbidden},
		{Page: http.StatusBadGateway},
		{Page: http.StatusNotFound},
	} {
		c.Proxy.Heal()
		c.Proxy.Inject(f)
		c.ProduceN(ledger, harness.ProducerConfig{Name: fmt.Sprint("p", i), Partitions: 1}, 3)
		waitState(t, n, "degraded", fmt.Sprintf(`status %d and content type "text/html"`, f.Page))
	}
	c.KillAll()
	c.Start()
	c.Proxy.Heal()
	waitUploaded(t, c, "orders")
	waitState(t, n, "ok", "")
	ledger.Verify(t, n)
}
