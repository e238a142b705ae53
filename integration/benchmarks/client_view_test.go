package benchmarks

import (
	"context"
	"fmt"
	"net"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/google/pprof/profile"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// countingHooks lists the functions outside of the table of clients that only find a client's row or count in it.
var countingHooks = symbols{
	"auth":            {"ClientFromHeaders", "SetClient", "SetClientHeaders", "ClientRow", "(*Authorizer).CountRequest"},
	"broker":          {"(*partitionBatch).count"},
	"broker/inflight": {"Cache"},
	"broker/routing":  {"PayloadBytes"},
	"listener/grpc":   {"firstHeader", "(*admission).count"},
	"listener/kafka":  {"(*requestContext).count", "(*requestContext).report"},
}

var countingFunc = regexp.MustCompile(`^github\.com/streamhouse/streamhouse/internal/clients\.|` + countingHooks.pattern())

// outermostCounting returns the outermost function in a sample's stack that counts clients, or "" if there is none.
func outermostCounting(sample *profile.Sample) string {
	name := ""
	for _, loc := range sample.Location {
		for _, line := range loc.Line {
			if countingFunc.MatchString(line.Function.Name) {
				name = line.Function.Name
			}
		}
	}
	return name
}

// BenchmarkClientView measures what the view of clients costs each request, and how long a list takes.
func BenchmarkClientView(b *testing.B) {
	b.Run("counting", measureCounting)
	b.Run("list", measureClientList)
}

func measureCounting(b *testing.B) {
	c, addrs := newPathCluster(b, fullOrShort(3, 1), "", nil)
	for _, p := range singleRecordPaths(b, addrs) {
		b.Run(p.name, func(b *testing.B) {
			for b.Loop() {
				s, records := profilePath(b, c, p, 3*time.Minute, outermostCounting) // The target is then 54 samples.
				b.Logf("%d records, %.1f s of CPU, counting %s%s", records, float64(s.total)/1e9, s.withMargin(s.instrumentation), s.functions())
				checkResult(b, p.name+": counting of clients", s.percent(s.instrumentation), "% of CPU", atMost(0.3))
			}
		})
	}
}

// rowsPerHost is the number of rows that a node keeps for one user and host.
const rowsPerHost = 100

func measureClientList(b *testing.B) {
	c, _ := newPathCluster(b, 3, "", nil)
	hosts := fullOrShort(50, 2)
	for _, n := range c.Nodes {
		for host := range hosts {
			addClients(b, c, n, net.IPv4(127, 0, 1, byte(1+host)))
		}
	}
	list := func(limit int32, nodes int) func() error {
		return func() error {
			res, err := c.Nodes[0].ListClients(b.Context(), &streamhousev1.ListClientsRequest{SinceMs: time.Hour.Milliseconds(), Limit: limit})
			// The harness has a row of its own on each node.
			if err == nil && (len(res.GetMissingNodes()) != len(c.Nodes)-nodes || int(res.GetTotal()) < nodes*(hosts*rowsPerHost-1)) {
				err = fmt.Errorf("got %d clients without the nodes %v", res.GetTotal(), res.GetMissingNodes())
			}
			return err
		}
	}
	for b.Loop() {
		for _, limit := range []int32{100, 10_000} {
			label := fmt.Sprintf("list %d clients with 5,000 rows on each node", limit)
			took := latencies(b, fullOrShort(21, 1), list(limit, 3))
			b.Logf("%s: %.0f ms", label, took)
			checkResult(b, label, median(took), "ms", atMost(500))
		}
	}
	c.Nodes[1].Kill()
	require.NoError(b, c.Nodes[2].Process().Pause())
	took := latencies(b, fullOrShort(5, 1), list(100, 1))
	checkResult(b, "list clients with one node killed and one frozen, the slowest of 5", slices.Max(took), "ms", atMost(3000))
}

// addClients fills the rows of one host on a node. Each client has a name of its own, and reads a topic in a group.
func addClients(b *testing.B, c *harness.Cluster, n *harness.Node, host net.IP) {
	b.Helper()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: host}}
	conn, err := grpc.NewClient(n.GRPCAddr, grpc.WithTransportCredentials(c.Credentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }))
	require.NoError(b, err)
	defer func() { _ = conn.Close() }()
	for i := range rowsPerHost {
		ctx := metadata.AppendToOutgoingContext(b.Context(), streamhousev1.ClientIDHeader, fmt.Sprintf("app%d@%s@%s", i, host, n.ID))
		_, err := streamhousev1.NewStreamHouseServiceClient(conn).Consume(ctx, &streamhousev1.ConsumeRequest{
			Topic: topicName, Group: groupName, MaxRecords: 1,
		})
		require.NoError(b, err)
	}
}
