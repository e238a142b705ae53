package streamhousetest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/streamhouse/streamhouse/client"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestParallelNodesAreSeparateClusters(t *testing.T) {
	t.Setenv("STREAMHOUSE_GRPC_ADDR", "not an address")
	for i := range 3 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			// The subtests cannot call t.Parallel after t.Setenv, so each starts a second node itself.
			other := make(chan *Node)
			go func() {
				n, err := Launch(t.Context(), Topic("other", 1))
				if err != nil {
					t.Error(err)
				}
				other <- n
			}()
			n := Start(t, Topic("prices", 2+i, "cleanup.policy=compact,delete", "retention.ms=60000"))
			if o := <-other; o != nil {
				defer func() { require.NoError(t, o.Close()) }()
			}
			c, err := client.New(client.Config{Addrs: []string{n.GRPCAddr}})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			topics, err := client.NewAdmin(c).ListTopics(t.Context())
			require.NoError(t, err)
			require.Len(t, topics, 1)
			require.EqualValues(t, 2+i, topics[0].Partitions)
			require.Equal(t, map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "60000"}, topics[0].Config)
		})
	}
}

func TestTrashLastsAnHour(t *testing.T) {
	cfg, err := loadConfig(t.TempDir(), nil)
	require.NoError(t, err)
	require.Equal(t, time.Hour, cfg.UndeleteWindow)
}

func TestManualShowsTheTestedExample(t *testing.T) {
	page, err := os.ReadFile("../docs/clients/testing.md")
	require.NoError(t, err)
	source, err := os.ReadFile("manual_test.go")
	require.NoError(t, err)
	_, example, _ := strings.Cut(string(source), "\n\n")
	require.Contains(t, string(page), "```go\n"+example+"```")
}

func TestURLServesTheRegistry(t *testing.T) {
	n := Start(t)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.URL+"/subjects/orders-value/versions", strings.NewReader(`{"schema":"\"string\""}`))
	require.NoError(t, err)
	req.Header.Set("Content-Type", "application/vnd.schemaregistry.v1+json")
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(t, err)
	defer func() { require.NoError(t, resp.Body.Close()) }()
	body, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Contains(t, string(body), `"id":1`)
}

func TestCloseLeavesNothingBehind(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	ctx, cancel := context.WithCancel(t.Context())
	n, err := Launch(ctx)
	cancel()
	require.NoError(t, err)
	conn, err := net.DialTimeout("tcp", n.KafkaAddr, time.Minute)
	require.NoError(t, err, "the node outlives the context of its start")
	require.NoError(t, conn.Close())

	require.NoError(t, n.Close())
	require.Contains(t, n.logTail, "node is up")
	require.NoError(t, n.Close())
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}

func TestLaunchNamesTheCause(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, taken.Close()) }()
	for want, opt := range map[string]Option{
		`"--shards" is not a known setting`: Setting("--shards", "2"),
		"the number of partitions must be":  Topic("orders", 0),
		`"a,b"`:                             Topic("a,b", 1),
		"cleanup.polcy":                     Topic("orders", 1, "cleanup.polcy=compact"),
		"address already in use":            Setting("kafka-addr", taken.Addr().String()),
	} {
		_, err := Launch(t.Context(), opt)
		require.ErrorContains(t, err, want)
	}
	left, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, left)
}
