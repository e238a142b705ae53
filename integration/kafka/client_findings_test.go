//go:build nightly

package kafka_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	healthyClients = 50
	// churner is the folded form of the ids that Java generates for its producers.
	churner = "producer-*"
)

// With default settings, each mistake of a real client gets its finding, its event and its gauge within four minutes,
// and no healthy client gets one. The nodes' rules determine these times, and not the speed of the machine.
func TestFindingsNameTheMistakes(t *testing.T) {
	t.Parallel()
	churn := javaProgram(t, "clients/Churn.java")
	c := startSecuredCluster(t)
	c.CreateTopic("clicks", 3, nil)
	c.startHealthyClients(t)
	want := c.startMisbehavingClients(t)

	want[churner] = "producer_churn"
	program := startWithSettings(t, "churn", churn, c.javaSettings("api", c.createUser(t, "api", "write topic clicks")), "clicks")
	waitOutput(t, program, "acked")
	started := time.Now()
	harness.Eventually(t, 30*time.Second, "the churning program is the first line", func(context.Context) error {
		out := cliAt(t, c.Nodes[0], "client", "list", "--sort", "producers") //nolint:contextcheck // It has its own timeout.
		if !regexp.MustCompile(`(?m)^CLIENT .*\n` + regexp.QuoteMeta(churner) + " ").MatchString(out) {
			return errors.New(out)
		}
		return nil
	})
	t.Logf("%s is first after %v", churner, time.Since(started).Round(time.Second))

	found := make(map[string]bool)
	harness.Eventually(t, 4*time.Minute-time.Since(started), "each mistake has its finding", func(ctx context.Context) (missing error) {
		for _, cl := range c.listClients(t, &streamhousev1.ListClientsRequest{}) { //nolint:contextcheck // It has its own timeout.
			for _, f := range cl.GetFindings() {
				// Each new producer also opens new connections.
				if cl.GetName() == churner && f.GetKind() == "connection_churn" {
					continue
				}
				require.Equal(t, want[cl.GetName()], f.GetKind(), "%v", cl)
				if !found[cl.GetName()] {
					t.Logf("after %v: %s is %s: %s", time.Since(started).Round(time.Second), cl.GetName(), f.GetKind(), f.GetDetail())
				}
				found[cl.GetName()] = true
			}
		}
		if len(found) < len(want) {
			_ = pause.For(ctx, time.Second) // Leave the CPU to the nodes. Eventually checks ctx.
			return fmt.Errorf("only %v of %v have one", slices.Sorted(maps.Keys(found)), want)
		}
		return nil
	})
	t.Logf("%d producers in %v:\n%s", strings.Count(program.Log(), "acked"), time.Since(started).Round(time.Second),
		cliAt(t, c.Nodes[0], "client", "list"))
	require.Len(t, c.listClients(t, &streamhousev1.ListClientsRequest{User: "api"}), 1)
	c.checkReportsOfFindings(t, want)

	active := slices.DeleteFunc(c.listClients(t, &streamhousev1.ListClientsRequest{}), func(cl *streamhousev1.Client) bool {
		return want[cl.GetName()] != "" || cl.GetUser() == "test" || cl.GetRates().GetWrittenBytes() == 0
	})
	require.Len(t, active, healthyClients)
}

// checkReportsOfFindings checks the events and the gauges. want holds the finding of each client.
func (c *securedCluster) checkReportsOfFindings(t *testing.T, want map[string]string) {
	t.Helper()
	res, err := c.Nodes[1].ListClusterEvents(t.Context(), &streamhousev1.ListClusterEventsRequest{Limit: 1000})
	require.NoError(t, err)
	events := slices.DeleteFunc(res.GetEvents(), func(e *streamhousev1.ClusterEvent) bool { return e.GetKind() != "client" })
	for _, e := range events {
		t.Logf("event of %s: %s", e.GetNodeId(), e.GetMessage())
		assert.Regexp(t, strings.Join(slices.Collect(maps.Keys(want)), "|"), e.GetMessage())
		assert.NotContains(t, e.GetMessage(), sourceTopic, "a caller may see this event without a permission on the topic")
	}
	for name, kind := range want {
		assert.Positive(t, c.MustSum("streamhouse_client_findings", harness.Labels{"finding": kind}), kind)
		findings := c.listClients(t, &streamhousev1.ListClientsRequest{Name: name})[0].GetFindings()
		remedy := findings[slices.IndexFunc(findings, func(f *streamhousev1.ClientFinding) bool { return f.GetKind() == kind })].GetRemedy()
		require.NotEmpty(t, remedy)
		assert.True(t, slices.ContainsFunc(events, func(e *streamhousev1.ClusterEvent) bool {
			return strings.Contains(e.GetMessage(), name) && strings.Contains(e.GetMessage(), remedy)
		}), "no event names %s and the remedy %q", name, remedy)
	}
}

// startHealthyClients starts a halver of each library, and producers that write a record every second.
func (c *securedCluster) startHealthyClients(t *testing.T) {
	t.Helper()
	starts := []func(*testing.T, halver){
		c.startJavaHalver, c.startLibrdkafkaHalver, c.startFranzHalver, c.startSaramaHalver, c.startOldHalver, c.startNativeHalver,
		c.startCurlHalver,
	}
	for i, start := range starts {
		start(t, c.newHalver(t, fmt.Sprint("halver", i), i))
	}
	c.createUser(t, "shop", "write topic clicks", "write topic "+sourceTopic)
	for i := range healthyClients - len(starts) {
		cl, topic := c.kgoAs(t, "shop", fmt.Sprint("service", i)), "clicks"
		if i == 0 {
			topic = sourceTopic
		}
		keepCalling(t, "service", func(ctx context.Context) error {
			return errors.Join(cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("\xff\xffclick")}).FirstErr(), pause.For(ctx, time.Second))
		})
	}
}

// startMisbehavingClients returns the finding that each of the clients must get.
func (c *securedCluster) startMisbehavingClients(t *testing.T) map[string]string {
	t.Helper()
	// A health check connects for each request.
	c.createUser(t, "monitor", "describe cluster")
	login := harness.TLSOfUser("monitor")
	keepCalling(t, "probe", func(ctx context.Context) error {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.addrs[0]), kgo.ClientID("probe"), kgo.DialTLSConfig(login))
		if err != nil {
			return err
		}
		defer cl.Close()
		return cl.Ping(ctx)
	})

	// Consumers may describe their topic, but not read it.
	for i, start := range []func(*testing.T, halver){c.startJavaHalver, c.startLibrdkafkaHalver} {
		h := c.newHalver(t, fmt.Sprint("export", i), 100+i)
		_, err := c.admin.RemoveACLs(t.Context(), allowACLs(h.user, "read topic "+sourceTopic)...)
		require.NoError(t, errors.Join(err, c.admin.AddACLs(t.Context(), allowACLs(h.user, "describe topic "+sourceTopic)...)))
		start(t, h)
	}

	// A Kafka producer and a Go producer each write as fast as a small quota lets them.
	c.CreateTopic("archive", 1, nil)
	for _, user := range []string{"backfill", "importer"} {
		c.createUser(t, user, "write topic archive")
		require.NoError(t, c.admin.SetQuotas(t.Context(), client.Quota{User: user, Kind: "produce-bytes", PerSecond: 10_000}))
	}
	value := make([]byte, 10_000)
	_, _ = rand.Read(value) // It never fails.
	franz := c.kgoAs(t, "backfill", "backfill")
	keepCalling(t, "backfill", func(ctx context.Context) error {
		return franz.ProduceSync(ctx, &kgo.Record{Topic: "archive", Value: value}).FirstErr()
	})
	native, err := client.NewProducer(c.Client(client.Config{ClientID: "importer", TLS: harness.TLSOfUser("importer")}), client.ProducerConfig{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = native.Close(t.Context()) }) // The context has ended.
	keepCalling(t, "importer", func(ctx context.Context) error {
		return native.ProduceSync(ctx, &client.Record{Topic: "archive", Value: value})
	})
	return map[string]string{
		"probe": "connection_churn", "export0": "failing", "export1": "failing", "backfill": "throttled", "importer": "throttled",
	}
}
