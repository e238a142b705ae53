package kafka_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// securedCluster is a cluster that requires TLS and enforces ACLs.
type securedCluster struct {
	*cluster
	admin *client.Admin
	// java and librdkafka are the commands that run a halver.
	java, librdkafka []string
}

func startSecuredCluster(t *testing.T, extraFlags ...map[string]string) *securedCluster {
	t.Helper()
	flags := map[string]string{"http-api": "true"}
	for _, extra := range extraFlags {
		maps.Copy(flags, extra)
	}
	c := &securedCluster{java: javaProgram(t, "clients/Halver.java"), librdkafka: librdkafkaProgram(t, "clients/halver.py")}
	c.cluster = &cluster{Cluster: harness.NewCluster(t, harness.Options{Enforce: true, Flags: flags})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.admin = client.NewAdmin(c.Client(client.Config{}))
	c.CreateTopic(sourceTopic, 1, nil)
	return c
}

// allowACLs turns permissions such as "read topic payments" into ACLs.
func allowACLs(user string, permissions ...string) (acls []client.ACL) {
	for _, p := range permissions {
		words := append(strings.Fields(p), "") // The cluster has no name.
		acls = append(acls, client.ACL{User: user, Operation: words[0], ResourceType: words[1], Name: words[2]})
	}
	return acls
}

// createUser creates a user with the given permissions, and returns a token of that user.
func (c *securedCluster) createUser(t *testing.T, user string, permissions ...string) string {
	t.Helper()
	require.NoError(t, c.admin.CreateUser(t.Context(), user, false))
	require.NoError(t, c.admin.AddACLs(t.Context(), allowACLs(user, permissions...)...))
	token, _, err := c.admin.CreateToken(t.Context(), user, "", 0)
	require.NoError(t, err)
	return token
}

// cliAt runs a command of StreamHouse as an administrator.
func cliAt(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	return run(t, "", n.CommandEnv(), harness.Binary(t), append(args, "--addr", n.GRPCAddr)...)
}

// listClients returns a list to which all nodes have contributed.
func (c *securedCluster) listClients(t *testing.T, req *streamhousev1.ListClientsRequest) (clients []*streamhousev1.Client) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "all nodes list their clients", func(ctx context.Context) error {
		res, err := c.Nodes[0].ListClients(ctx, req)
		if clients = res.GetClients(); len(res.GetMissingNodes()) > 0 {
			return fmt.Errorf("%v are missing", res.GetMissingNodes())
		}
		return err
	})
	return clients
}

// Each client is one line, with its own user, software, topics and amounts. The subtests build on each other.
func TestViewOfClients(t *testing.T) {
	t.Parallel()
	c := startSecuredCluster(t, oneStableShard, map[string]string{"log-level": "debug", "metrics-clients": "(?s).*"})
	libraries := []struct {
		name, protocol, software string
		start                    func(*testing.T, halver)
	}{
		{"checkout", "kafka", "^apache-kafka-java." + kafka.Version() + "$", c.startJavaHalver},
		{"billing", "kafka", `^confluent-kafka-python.2\.16\.2`, c.startLibrdkafkaHalver},
		{"search", "kafka", `^kgo.`, c.startFranzHalver},
		{"shipping", "kafka", `^sarama.`, c.startSaramaHalver},
		{"legacy", "kafka", `^$`, c.startOldHalver},
		{"fraud", "grpc", `^streamhouse`, c.startNativeHalver},
		{"curl", "http", `^curl.\d+\.`, c.startCurlHalver}, // It has no id, and is named after its software.
	}
	var halvers []halver
	for i, l := range libraries {
		halvers = append(halvers, c.newHalver(t, l.name, i))
		l.start(t, halvers[i])
	}
	records, bytes := c.feedThroughEachLeader(t, halvers)

	for i, l := range libraries {
		t.Run("amounts of "+l.name, func(t *testing.T) {
			h := &halvers[i]
			got := slices.DeleteFunc(c.listClients(t, &streamhousev1.ListClientsRequest{}), func(cl *streamhousev1.Client) bool {
				return cl.GetUser() != h.user && !strings.HasPrefix(cl.GetName(), h.name)
			})
			require.Len(t, got, 1)
			if l.protocol == "http" {
				h.name, h.group = got[0].GetSoftware()[0], ""
			}
			assert.Equal(t, []string{l.protocol}, got[0].GetProtocols())
			if l.protocol != "grpc" { // The Go client may stay with a node that forwards its requests.
				assert.ElementsMatch(t, []string{"n1", "n2", "n3"}, got[0].GetNodes())
			}
			assert.LessOrEqual(t, len(got[0].GetSoftware()), 1)
			assert.Regexp(t, l.software, strings.Join(got[0].GetSoftware(), ""))
			checkAmounts(t, got[0], *h, records, bytes)
		})
	}
	t.Run("a lost ACL", func(t *testing.T) { testLostACL(t, c, halvers) })
	t.Run("hidden topics and groups", func(t *testing.T) { testHiddenNames(t, c, halvers[0], halvers[1]) })
	t.Run("hostile names", func(t *testing.T) { testHostileNames(t, c) })
}

// feedThroughEachLeader writes to sourceTopic while each node in turn leads the only shard, and waits for the halvers.
// It returns the number of records and the size of their values.
func (c *securedCluster) feedThroughEachLeader(t *testing.T, halvers []halver) (records, bytes int64) {
	t.Helper()
	producer, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{})
	require.NoError(t, err)
	feed := func(sizes ...int) {
		for _, size := range sizes {
			value := make([]byte, size)
			_, _ = rand.Read(value) // It never fails, and no client can compress the result.
			value[0] = 0xff         // The HTTP API encodes a value as base64 only if it is not text.
			require.NoError(t, producer.ProduceSync(t.Context(), &client.Record{Topic: sourceTopic, Value: value}))
			records, bytes = records+1, bytes+int64(size)
		}
		for _, h := range halvers {
			harness.Eventually(t, 2*syncTimeout, h.name+" copies all records", func(ctx context.Context) error {
				ends, err := c.Nodes[0].HighWatermarks(ctx, h.topic)
				if err == nil && ends[0] != records {
					err = fmt.Errorf("it has copied %d of %d", ends[0], records)
				}
				return err
			})
		}
	}
	for round := range c.Nodes {
		if round > 0 {
			c.transferShard(t)
		}
		feed(60_000, 70_000, 80_000, 90_000)
	}
	require.NoError(t, producer.Close(t.Context()))
	return records, bytes
}

func checkAmounts(t *testing.T, got *streamhousev1.Client, h halver, records, bytes int64) {
	t.Helper()
	totals := got.GetTotals()
	t.Logf("%s, %q: wrote %d bytes for values of %d, and read %d for %d",
		got.GetName(), got.GetSoftware(), totals.GetWrittenBytes(), bytes/2, totals.GetReadBytes(), bytes)
	assert.Equal(t, h.name, got.GetName())
	assert.Equal(t, h.user, got.GetUser())
	assert.Equal(t, []string{"127.0.0.1"}, got.GetHosts())
	assert.Equal(t, h.group, strings.Join(got.GetGroups(), ","))
	assert.InEpsilon(t, bytes/2, totals.GetWrittenBytes(), 0.01, "written bytes")
	assert.InEpsilon(t, bytes, totals.GetReadBytes(), 0.01, "read bytes")
	assert.Equal(t, records, totals.GetWrittenRecords())
	assert.Equal(t, records, totals.GetReadRecords())
	writtenAndRead := make(map[string][2]int64)
	for _, topic := range got.GetTopics() {
		writtenAndRead[topic.GetName()] = [2]int64{topic.GetWrittenBytes(), topic.GetReadBytes()}
	}
	assert.Equal(t, map[string][2]int64{h.topic: {totals.GetWrittenBytes(), 0}, sourceTopic: {0, totals.GetReadBytes()}}, writtenAndRead)
}

func testLostACL(t *testing.T, c *securedCluster, halvers []halver) {
	t.Helper()
	for _, h := range halvers {
		require.NotContains(t, cliAt(t, c.Nodes[1], "client", "describe", h.name), "PERMISSION_DENIED")
		_, err := c.admin.RemoveACLs(t.Context(), allowACLs(h.user, "read topic "+sourceTopic)...)
		require.NoError(t, err)
	}
	for _, h := range halvers {
		took := harness.Eventually(t, syncTimeout, "the denial of "+h.name+" is described", func(context.Context) error {
			out := cliAt(t, c.Nodes[1], "client", "describe", h.name) //nolint:contextcheck // It has its own timeout.
			if !strings.Contains(out, "PERMISSION_DENIED on topic "+sourceTopic) {
				return errors.New(out)
			}
			return nil
		})
		t.Logf("%s: described after another %v", h.name, took.Round(time.Millisecond))
	}
}

// testHiddenNames lists clients as a user who may describe the topic and the group of only one halver. The last errors
// of both halvers are about sourceTopic.
func testHiddenNames(t *testing.T, c *securedCluster, visible, hidden halver) {
	t.Helper()
	token := c.createUser(t, "auditor", "describe cluster", "describe topic "+visible.topic, "describe group "+visible.group)
	n := c.Nodes[2]
	auditor := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(harness.TLSOfUser("auditor")))
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		res, err := auditor.ListClients(context.Background(), &streamhousev1.ListClientsRequest{Topic: visible.topic, Group: visible.group})
		require.NoError(t, err)
		require.Len(t, res.GetClients(), 1)
		require.Equal(t, []string{visible.group}, res.GetClients()[0].GetGroups())
		require.Len(t, res.GetClients()[0].GetTopics(), 1)
	}, syncTimeout, 50*time.Millisecond)

	secrets := strings.Join([]string{sourceTopic, hidden.topic, hidden.group}, "|")
	filters := [][2]string{{"since_ms", "3600000"}, {"sort", "errors"}, {"host", "127.0.0.1"}, {"name", hidden.name}, {"user", hidden.user}}
	for _, f := range filters {
		body, err := c.curl(t.Context(), n, token, "/clients?"+f[0]+"="+url.QueryEscape(f[1]), nil)
		require.NoError(t, err)
		require.Contains(t, string(body), hidden.name)
		require.NotRegexp(t, secrets, string(body))
	}
	env := []string{"STREAMHOUSE_TLS_CA=" + c.UserFiles().CA, "STREAMHOUSE_TOKEN=" + token}
	described := run(t, "", env, harness.Binary(t), "client", "describe", hidden.name, "--addr", n.GRPCAddr)
	require.Contains(t, described, "PERMISSION_DENIED")
	require.NotRegexp(t, secrets, described)

	// A filter must not reveal that a hidden resource is in use either.
	for _, req := range []*streamhousev1.ListClientsRequest{{Topic: sourceTopic}, {Topic: hidden.topic}, {Group: hidden.group}} {
		require.NotEmpty(t, c.listClients(t, req), "an administrator finds clients with %v", req)
		res, err := auditor.ListClients(t.Context(), req)
		if err != nil {
			require.Equal(t, "PERMISSION_DENIED", harness.Reason(err))
		}
		require.Empty(t, res.GetClients(), "%v", req)
		require.Zero(t, res.GetTotal(), "%v", req)
	}
	outsider := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(harness.TLSOfUser(hidden.user)))
	_, err := outsider.ListClients(t.Context(), &streamhousev1.ListClientsRequest{})
	require.Equal(t, "PERMISSION_DENIED", harness.Reason(err))
}

// testHostileNames writes with each name over all protocols. Over Kafka, it also sends a write that is rejected.
func testHostileNames(t *testing.T, c *securedCluster) {
	t.Helper()
	const user, topic = "mallory", "graffiti"
	names := map[string]string{
		"lengthy": "lengthy" + strings.Repeat("é", (32<<10-8)/2),
		"garbled": "garbled\xff\xc0\x9b\"",
		"escapes": "escapes\x1b[2J\x1b]0;title\a\u009b31m\r\nforged",
	}
	c.CreateTopic(topic, 1, nil)
	token, leader := c.createUser(t, user, "write topic "+topic), c.ShardLeader(0)
	conn, err := (&tls.Dialer{Config: harness.TLSOfUser(user)}).DialContext(t.Context(), "tcp", c.addrs[slices.Index(c.Nodes, leader)])
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	native := harness.Dial(t, leader.GRPCAddr, credentials.NewTLS(harness.TLSOfUser(user)))
	for _, name := range names {
		id := url.PathEscape(name[:min(len(name), 1000)]) // The size of headers is limited.
		header := streamhousev1.ClientIDHeader + ": " + id
		_, err := c.curl(t.Context(), leader, token, "/topics/"+topic+"/records", []byte(`{"records":[{"value":"v"}]}`), "-H", header)
		require.NoError(t, err)
		_, err = native.ProduceBatch(metadata.AppendToOutgoingContext(t.Context(), streamhousev1.ClientIDHeader, id),
			&streamhousev1.ProduceBatchRequest{Topic: topic, Records: []*streamhousev1.Record{{}}})
		require.NoError(t, err)
		for target, want := range map[string]error{topic: nil, sourceTopic: kerr.TopicAuthorizationFailed} {
			req := produce(0, batch(nil))(target)
			req.SetVersion(7)
			res, err := roundTripAs(conn, name, req)
			require.NoError(t, err)
			require.Equal(t, want, kerr.ErrorForCode(res.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode))
		}
	}

	listed := c.listClients(t, &streamhousev1.ListClientsRequest{User: user, Topic: topic})
	outputs := map[string]string{
		"the log": leader.Logs(), "client list": cliAt(t, leader, "client", "list"), "topic describe": cliAt(t, leader, "topic", "describe", topic),
	}
	namesByProtocol := make(map[string]int)
	for _, cl := range listed {
		require.LessOrEqual(t, len(cl.GetName()), 128)
		for _, protocol := range cl.GetProtocols() {
			namesByProtocol[protocol]++
		}
		outputs["client describe"] += cliAt(t, leader, "client", "describe", cl.GetName())
	}
	require.Equal(t, map[string]int{"kafka": len(names), "grpc": len(names), "http": len(names)}, namesByProtocol)
	for what, text := range outputs {
		for prefix := range names {
			assert.Contains(t, text, prefix, "%s lacks the name %q", what, prefix)
		}
		for line := range strings.Lines(text) {
			line = strings.TrimSuffix(line, "\n")
			isText := utf8.ValidString(line) && !strings.ContainsFunc(line, unicode.IsControl) && !strings.HasPrefix(line, "forged")
			assert.True(t, isText && !strings.Contains(line, strings.Repeat("é", 128)), "%s has the line %.300q", what, line)
		}
	}
	require.Len(t, leader.MustScrape(t).Select("streamhouse_client_written_bytes_total", harness.Labels{"user": user}), len(listed))
}

// The list needs no quorum, and names the nodes whose clients it lacks.
func TestClientsAreListedWithoutAQuorum(t *testing.T) {
	t.Parallel()
	c := startSecuredCluster(t, oneShard)
	survivor, killed, frozen := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, n := range c.Nodes {
		token := c.createUser(t, "user-of-"+n.ID, "describe topic "+sourceTopic)
		harness.Eventually(t, syncTimeout, "a client uses "+n.ID, func(ctx context.Context) error {
			_, err := c.curl(ctx, n, token, "/topics/"+sourceTopic, nil)
			return err
		})
		require.Len(t, c.listClients(t, &streamhousev1.ListClientsRequest{User: "user-of-" + n.ID}), 1)
	}
	killed.Kill()
	require.NoError(t, frozen.Process().Pause())

	checkList := func() {
		ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
		defer cancel()
		res, err := survivor.ListClients(ctx, &streamhousev1.ListClientsRequest{})
		require.NoError(t, err)
		require.ElementsMatch(t, []string{killed.ID, frozen.ID}, res.GetMissingNodes())
		require.Contains(t, res.String(), "user-of-"+survivor.ID)
		require.NotContains(t, res.String(), "user-of-"+killed.ID)
	}
	checkList() // The survivor has not noticed the outage yet.
	harness.Eventually(t, syncTimeout, "the survivor notices the outage", survivor.CheckNotReady)
	checkList()
	out := cliAt(t, survivor, "client", "list", "--partial")
	require.Contains(t, out, "user-of-"+survivor.ID)
	require.Regexp(t, killed.ID+".*"+frozen.ID, out)
}
