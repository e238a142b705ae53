package integration_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

// startCheckedLoad starts a Go client producer and a group member that consumes its records. The returned function
// stops them, and checks that no request failed and that each record was processed exactly once.
func startCheckedLoad(t *testing.T, c *harness.Cluster, topic string) (stopLoad func()) {
	t.Helper()
	c.CreateTopic(topic, 12, nil)
	admin, f, member := client.NewAdmin(c.Client(client.Config{})), startFeed(t, c, topic, 200), consumerSpec(c)
	member.Topic, member.Session = topic, time.Minute
	consumer := c.StartConsumer("reader-of-"+topic, member)
	waitForStableGroup(t, admin, 1)
	return func() {
		f.stop()
		waitNoLag(t, admin)
		require.NoError(t, consumer.Terminate(syncTimeout))
		records, repeated := requireAllProcessed(t, []*harness.Consumer{consumer}, f)
		require.Zero(t, repeated)
		t.Logf("%s: %d records, each processed once", topic, records)
	}
}

// shortValidity is the lifetime of a certificate that expires during a test. It is long enough for a cluster to start
// on a busy machine.
const shortValidity = 45 * time.Second

func isZero(sum float64) bool { return sum == 0 }

// A cluster that runs the oldest release is migrated under load until it uses TLS on all ports and enforces ACLs. If
// the nodes run on separate hosts, they keep --insecure until the last restart.
func TestMigrationToTLSAndACLs(t *testing.T) {
	t.Parallel()
	c := releases[0].start(t, harness.Options{Plaintext: true, Hosts: canMakeHosts, Flags: fastUploadFlags(nil)})
	rollingRestart := func(change func(*harness.Node)) {
		for _, n := range c.Nodes {
			n.Stop()
			change(n)
			n.Start()
			c.WaitInSync(syncTimeout)
			waitSum(t, c, "streamhouse_agents_active", nil, func(sum float64) bool { return sum == 9 })
			waitSum(t, c, "streamhouse_tls_refused_total", harness.Labels{"reason": "plaintext"}, isZero)
		}
	}
	stopLoad := startCheckedLoad(t, c, "plain")
	rollingRestart(func(n *harness.Node) {
		n.Binary = ""
		n.Mount(n.NewTLSFiles(harness.CA, issue.Year))
		n.SetFlag("tls-mode", "allow")
		n.SetFlag("client-plaintext", "true")
	})
	plainRaft := harness.Labels{"port": "raft", "tls": "false"}
	waitSum(t, c, "streamhouse_connections_open", plainRaft, func(sum float64) bool { return sum > 0 })
	rollingRestart(func(n *harness.Node) { n.SetFlag("tls-mode", "prefer") })
	waitSum(t, c, "streamhouse_connections_open", plainRaft, isZero)
	rollingRestart(func(n *harness.Node) { n.SetFlag("tls-mode", "require") })
	stopLoad()

	plaintextOnly := c.Client(client.Config{})
	c.MoveClientsToTLS()
	stopLoad = startCheckedLoad(t, c, "encrypted")
	rollingRestart(func(n *harness.Node) {
		n.SetFlag("client-plaintext", "")
		n.SetFlag("insecure", "")
		n.SetFlag("initial-security", "observe")
	})
	enforceUnderLoad(t, c, "encrypted")
	stopLoad()
	waitSum(t, c, "streamhouse_connections_open", harness.Labels{"tls": "false"}, isZero)
	require.ErrorContains(t, plaintextOnly.Ping(callContext(t)), "check whether it requires TLS")
}

// enforceUnderLoad grants the harness's user only the permissions that the load needs, and enables ACL enforcement.
func enforceUnderLoad(t *testing.T, c *harness.Cluster, topic string) {
	t.Helper()
	runOnAdminSocket(t, c.Nodes[0], "user", "create", "root", "--admin")
	root := client.NewAdmin(c.Client(client.Config{TLS: harness.TLSOfUser("root")}))
	require.NoError(t, root.SetSecurityMode(callContext(t), "observe"))
	waitSum(t, c, "streamhouse_denied_total", harness.Labels{"mode": "observe"}, func(sum float64) bool { return sum > 100 })
	waitLogged(t, c.Nodes[0], `decision="would deny" user=test`)
	require.NoError(t, root.AddACLs(callContext(t), allowACL("test", "write", "topic", topic), allowACL("test", "read", "topic", topic),
		allowACL("test", "read", "group", "*"), allowACL("test", "describe", "cluster", "")))
	require.NoError(t, root.SetSecurityMode(callContext(t), "enforce"))
	waitSum(t, c, "streamhouse_acls_enforced", nil, func(sum float64) bool { return sum == 3 })
	waitIncrease(t, "records", 500, func() int64 { return int64(c.MustSum("streamhouse_producer_records_total", nil)) })
	require.Zero(t, c.MustSum("streamhouse_denied_total", harness.Labels{"mode": "enforce"}))
	require.ErrorIs(t, client.NewAdmin(c.Client(client.Config{})).DeleteTopic(callContext(t), topic), client.ErrPermissionDenied)
}

// servedCertificate returns the certificate that a node presents.
func servedCertificate(ctx context.Context, n *harness.Node) (*x509.Certificate, error) {
	conn, err := (&tls.Dialer{Config: harness.ClientTLS()}).DialContext(ctx, "tcp", n.HTTPAddr)
	if err != nil {
		return nil, err
	}
	return conn.(*tls.Conn).ConnectionState().PeerCertificates[0], conn.Close()
}

func waitCertificateServed(t *testing.T, n *harness.Node, f harness.TLSFiles) {
	t.Helper()
	harness.Eventually(t, syncTimeout, n.ID+" presents the certificate", func(ctx context.Context) error {
		got, err := servedCertificate(ctx, n)
		if err == nil && !got.Equal(f.Pair.Cert) {
			err = fmt.Errorf("the node presents serial number %X", got.SerialNumber)
		}
		return err
	})
}

// withWrongKey returns TLS files whose key does not match the certificate.
func withWrongKey(f harness.TLSFiles) harness.TLSFiles {
	f.Pair = &issue.Pair{Cert: f.Pair.Cert, Key: harness.CA.Key}
	return f
}

// The certificate, the CA and the gossip key are rotated on all nodes under load, without a restart.
func TestCertificateRotationUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	for _, n := range c.Nodes {
		n.SetFlag("client-ca-file", c.UserFiles().CA)
	}
	c.Start()
	c.WaitInSync(syncTimeout)
	stopLoad, first := startCheckedLoad(t, c, "logs"), c.Nodes[0]
	files := first.NewTLSFiles(harness.CA, issue.Year)
	oldKey, newKey, bothCAs := files.GossipKeys, issue.GossipKey(), []*x509.Certificate{harness.NextCA.Cert, harness.CA.Cert}
	for _, step := range []struct {
		signer *issue.Pair
		cas    []*x509.Certificate
		keys   string
	}{{harness.CA, bothCAs, oldKey + newKey}, {harness.NextCA, bothCAs, newKey + oldKey}, {harness.NextCA, bothCAs[:1], newKey}} {
		files = first.NewTLSFiles(step.signer, issue.Year)
		files.CAs, files.GossipKeys = step.cas, step.keys
		start := time.Now()
		for _, n := range c.Nodes {
			n.Mount(files)
		}
		for _, n := range c.Nodes {
			waitCertificateServed(t, n, files)
		}
		waitSum(t, c, "streamhouse_gossip_key_info", nil, func(sum float64) bool { return int(sum) == 3*strings.Count(step.keys, "\n") })
		primary, err := base64.StdEncoding.DecodeString(strings.Fields(step.keys)[0])
		require.NoError(t, err)
		labels := harness.Labels{"primary": "true", "fingerprint": fmt.Sprintf("%.8x", sha256.Sum256(primary))}
		waitSum(t, c, "streamhouse_gossip_key_info", labels, func(sum float64) bool { return sum == 3 })
		t.Logf("all nodes loaded the files after %.1f s", time.Since(start).Seconds())
	}
	mismatchedFiles := withWrongKey(first.NewTLSFiles(harness.NextCA, issue.Year))
	mismatchedFiles.GossipKeys = newKey
	first.Mount(mismatchedFiles)
	waitLogged(t, first, "node.key is not the private key for")
	waitCertificateServed(t, first, files)
	c.WaitInSync(syncTimeout)
	stopLoad()
	waitSum(t, c, "streamhouse_tls_refused_total", harness.Labels{"reason": "untrusted"}, isZero)
	metrics, err := first.MetricsText(callContext(t))
	require.NoError(t, err)
	for _, secret := range []string{strings.TrimSpace(oldKey), strings.TrimSpace(newKey), "PRIVATE KEY"} {
		require.NotContains(t, first.Logs()+string(metrics), secret)
	}
}

func TestPortsRejectUnauthorizedClients(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	n, public := c.Nodes[0], c.Nodes[1]
	public.SetFlag("metrics-public", "true")
	anonymous := &http.Client{Transport: &http.Transport{TLSClientConfig: harness.TLSOf(nil), DisableKeepAlives: true}}
	get := func(url string) string {
		resp, err := anonymous.Get(url)
		require.NoError(t, err)
		defer func() { _ = resp.Body.Close() }()
		body, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		return fmt.Sprintf("%d %.50s", resp.StatusCode, strings.TrimSpace(string(body)))
	}
	n.Start()
	harness.Eventually(t, syncTimeout, "the node waits for the others", n.CheckNotReady)
	require.Equal(t, `503 {"status":"not_ready"}`, get(n.URL("/ready")))
	c.Start()
	c.WaitInSync(syncTimeout)

	for _, path := range []string{"/", "/metrics", "/debug/pprof/cmdline", "/live/../metrics"} {
		require.Regexp(t, "^401 the request has no credentials", get(n.URL(path)), path)
	}
	require.Equal(t, `200 {"status":"ok"}`, get(n.URL("/live")))
	require.Regexp(t, "^200 # HELP", get(public.URL("/metrics")))
	require.Regexp(t, "^401", get(public.URL("/debug/pprof/")))
	require.Equal(t, "400 This port requires TLS: use https://", get("http://"+n.HTTPAddr+"/live"))
	require.Equal(t, "ready\n", string(run(t, nil, harness.Binary(t), "health", "--http-addr", n.HTTPAddr, "--tls-ca", c.UserFiles().CA)))

	for port, addr := range map[string]string{"raft": n.RaftAddr, "gossip": n.GossipAddr} {
		const burst = 20
		start := time.Now()
		for range burst {
			conn, err := tls.Dial("tcp", addr, harness.ClientTLS())
			require.NoError(t, err)
			_, err = conn.Read(make([]byte, 1))
			require.ErrorContains(t, err, "bad certificate", "the %s port must reject a user certificate", port)
			_ = conn.Close()
		}
		waitSum(t, c, "streamhouse_tls_refused_total", harness.Labels{"port": port, "reason": "not_a_node"}, func(sum float64) bool { return sum == burst })
		lines := strings.Count(n.Logs(), "port="+port+" reason=not_a_node")
		require.Positive(t, lines)
		require.Contains(t, n.Logs(), "method=tls/"+port)
		require.LessOrEqual(t, lines, 1+int(time.Since(start)/(10*time.Second)))
	}
}

// A stream is closed when its client's certificate expires. A client whose certificate files were renewed keeps
// working.
func TestCertificateExpiryClosesStream(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(nil)})
	base := filepath.Join(t.TempDir(), "user")
	renew := func(validity time.Duration) *issue.Pair {
		pair, err := harness.CA.User("billing", validity)
		require.NoError(t, err)
		require.NoError(t, pair.Write(base))
		return pair
	}
	expiringPair := renew(shortValidity / 2)
	renewingClient, err := client.New(client.Config{Addrs: c.Addrs(), TLSFiles: client.TLSFiles{CA: c.UserFiles().CA, Cert: base + ".crt", Key: base + ".key"}})
	require.NoError(t, err)
	defer func() { _ = renewingClient.Close() }()
	require.NoError(t, renewingClient.Ping(callContext(t)))
	renew(issue.Year)

	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	health := healthpb.NewHealthClient(harness.Dial(t, c.Addrs()[0], credentials.NewTLS(harness.TLSOf(expiringPair))).Conn)
	stream, err := health.Watch(ctx, &healthpb.HealthCheckRequest{})
	for err == nil {
		_, err = stream.Recv()
	}
	require.NoError(t, ctx.Err())
	require.Positive(t, time.Since(expiringPair.Cert.NotAfter))
	t.Logf("the stream ended %.2f s after the certificate expired", time.Since(expiringPair.Cert.NotAfter).Seconds())
	harness.Eventually(t, syncTimeout, "requests are rejected", func(ctx context.Context) error {
		_, err := health.Check(ctx, &healthpb.HealthCheckRequest{})
		require.Error(t, err)
		if strings.Contains(err.Error(), "expired certificate") {
			return nil
		}
		return err
	})
	require.NoError(t, renewingClient.Ping(callContext(t)))
}

// Nodes whose certificates have expired reconnect without a restart once they get new certificates, and lose no
// records.
func TestClusterRecoversFromExpiredCertificates(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	c.CreateTopic("orders", 3, nil)
	ledger := harness.NewLedger("orders")
	c.ProduceN(ledger, harness.ProducerConfig{Name: "before", Partitions: 3}, 10)
	c.KillAll() // otherwise the nodes would keep the connections that they opened with the first certificate
	for _, n := range c.Nodes {
		n.Mount(n.NewTLSFiles(harness.CA, shortValidity))
	}
	c.Start()
	c.WaitReady(syncTimeout)
	for _, n := range c.Nodes {
		waitLogged(t, n, "reason=expired")
	}
	for _, n := range c.Nodes {
		n.Mount(n.NewTLSFiles(harness.CA, issue.Year))
	}
	c.WaitInSync(syncTimeout)
	require.Len(t, c.Running(), 3)
	c.ProduceN(ledger, harness.ProducerConfig{Name: "after", Partitions: 3}, 10)
	ledger.Verify(t, c.Nodes...)
}
