//go:build nightly

package mirror_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

// The parts from which the tests assemble their secrets.
const (
	secretWithTLS     = "hosts = 127.0.0.1\ntls-ca = ca.crt\n"
	secretWithoutTLS  = "hosts = 127.0.0.1\ntls = false\n"
	secretCertificate = "tls-cert = user.crt\ntls-key = user.key\n"
	wrongPassword     = "not-the-right-password"
)

func secretLogin(mechanism, password string) string {
	return fmt.Sprintf("mechanism = %s\nuser = %s\npassword = %s\n", mechanism, kafka.User, password)
}

// secureTarget is a cluster that enforces ACLs, logs everything, and has the PEM files that the secrets name.
type secureTarget struct{ *target }

func startSecureTarget(t *testing.T) secureTarget {
	t.Helper()
	c := secureTarget{startTarget(t, harness.Options{Nodes: 1, Enforce: true, Flags: map[string]string{"log-level": "debug", "http-api": "true"}})}
	other, err := issue.NewCA()
	require.NoError(t, err)
	for prefix, ca := range map[string]*issue.Pair{"": harness.CA, "other-": other} {
		user, err := ca.User(kafka.User, issue.Year)
		require.NoError(t, err)
		require.NoError(t, errors.Join(ca.Write(filepath.Join(c.secretsDir, prefix+"ca")), user.Write(filepath.Join(c.secretsDir, prefix+"user"))))
	}
	return c
}

// saveSecret writes a secret as an editor on Windows does.
func (c secureTarget) saveSecret(name, text string) {
	c.t.Helper()
	require.NoError(c.t, os.WriteFile(filepath.Join(c.secretsDir, name), []byte("\uFEFF"+strings.ReplaceAll(text, "\n", "\r\n")), 0o600))
}

// expectRejected checks that creating a mirror fails with a message. The unit tests limit the time with a virtual clock.
func (c secureTarget) expectRejected(want, addr, secret string, flags ...string) {
	c.t.Helper()
	if secret != "" {
		c.saveSecret("wrong", secret)
		flags = append(flags, "--secret", "wrong")
	}
	start := time.Now()
	out, err := c.tryRun(append([]string{"mirror", "create", "wrong", "--source", addr, "--topics", "none"}, flags...)...)
	c.t.Logf("after %s: %s", time.Since(start).Round(time.Millisecond), out)
	require.Error(c.t, err)
	assert.Contains(c.t, out, want)
	assert.NotContains(c.t, out, kafka.Password)
	assert.NotContains(c.t, out, wrongPassword)
}

// requireNoTrace stops the node, and searches everything that it has stored or reported for the passwords. To show that it
// could find them, it also searches for the name of a mirror.
func (c secureTarget) requireNoTrace(mirror string, passwords ...string) {
	t, n := c.t, c.Nodes[0]
	t.Helper()
	metrics, err := n.MetricsText(t.Context())
	require.NoError(t, err)
	places := map[string][]byte{"metrics": metrics, "status": []byte(c.run("mirror", "list", "-o", "json") + c.status(mirror).String())}
	n.Stop()
	places["log"] = []byte(n.Logs())
	objects, err := c.Gateway.Objects(t.Context(), harness.Bucket, "")
	require.NoError(t, err)
	for key := range objects {
		data, err := c.Gateway.Get(t.Context(), harness.Bucket, key)
		require.NoError(t, err)
		places["bucket"] = append(places["bucket"], withDecompressed(t, data)...)
	}
	dir := os.DirFS(n.Dir)
	require.NoError(t, fs.WalkDir(dir, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		data, err := fs.ReadFile(dir, path)
		places["data directory"] = append(places["data directory"], bytes.TrimRight(withDecompressed(t, data), "\x00")...)
		return err
	}))
	require.Len(t, places, 5)
	for place, data := range places {
		assert.Positive(t, bytes.Count(data, []byte(mirror)), "the mirror's name in the %s", place)
		for _, password := range passwords {
			assert.Zero(t, bytes.Count(data, []byte(password)), "a password in the %s", place)
		}
	}
}

// withDecompressed appends the content of a snapshot or a backup, which is compressed after a short prefix.
func withDecompressed(t *testing.T, data []byte) []byte {
	t.Helper()
	start := bytes.Index(data, []byte("\x28\xb5\x2f\xfd"))
	if start < 0 {
		return data
	}
	r, err := zstd.NewReader(bytes.NewReader(data[start:]))
	require.NoError(t, err)
	defer r.Close()
	content, _ := io.ReadAll(r) // Other data may follow the compressed part.
	return slices.Concat(data, content)
}

// addKafkaACLs creates ACLs, and waits until the broker lists them.
func addKafkaACLs(t *testing.T, s *side, builders ...*kadm.ACLBuilder) {
	t.Helper()
	for _, b := range builders {
		created, err := s.admin.CreateACLs(t.Context(), b)
		require.NoError(t, err)
		harness.Eventually(t, waitTimeout, "the ACLs exist", func(ctx context.Context) error {
			listed, err := s.admin.DescribeACLs(ctx, b)
			if len(listed) != len(created) || slices.ContainsFunc(listed, func(r kadm.DescribeACLsResult) bool { return len(r.Described) == 0 }) {
				return errors.Join(err, fmt.Errorf("created %v, but got %v", created, listed))
			}
			return err
		})
	}
}

func allowACL(user string, ops ...kadm.ACLOperation) *kadm.ACLBuilder {
	return kadm.NewACLs().ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:" + user).AllowHosts("*").Operations(ops...)
}

func denyACL(user string, ops ...kadm.ACLOperation) *kadm.ACLBuilder {
	return kadm.NewACLs().ResourcePatternType(kadm.ACLPatternLiteral).Deny("User:" + user).DenyHosts("*").Operations(ops...)
}

func TestSecuredKafka(t *testing.T) {
	src, brokers := startSource(t, kafka.Options{
		Secure: true, Authorizer: true, Settings: []string{"listener.name.sasl.sasl.enabled.mechanisms=PLAIN"},
	})
	// These are the permissions that the manual lists.
	addKafkaACLs(t, src, allowACL(kafka.User, kadm.OpRead, kadm.OpDescribeConfigs).Topics("*"), allowACL(kafka.User, kadm.OpDescribe).Groups("*"))
	c := startSecureTarget(t)
	checkWrongLogins(t, c, brokers)
	checkEveryLogin(t, c, src, brokers)
	checkRotatedPassword(t, c, src)
	checkCopiedACLs(t, c, src, brokers.Listener(kafka.SASLOverTLS)[0])
	c.requireNoTrace("with-scram-512", kafka.Password, wrongPassword)
}

func checkWrongLogins(t *testing.T, c secureTarget, b *kafka.Brokers) {
	t.Helper()
	addr := func(l kafka.Listener) string { return b.Listener(l)[0] }
	login := secretLogin("PLAIN", kafka.Password)
	c.expectRejected("connection refused", harness.FreeAddr(t), "")
	c.expectRejected("which the source advertises as a broker: connect: connection refused", startMisadvertisedBroker(t), "")
	c.expectRejected("secret absent: no such file", b.Addrs[0], "", "--secret", "absent")
	c.expectRejected("not a path", b.Addrs[0], "", "--secret", filepath.Join(c.secretsDir, "ca.crt"))
	c.expectRejected("line 3 must have the form", b.Addrs[0], secretWithTLS+kafka.Password)
	c.expectRejected("the port requires TLS", addr(kafka.TLS), "")
	c.expectRejected("if the port does not use TLS", b.Addrs[0], secretWithTLS)
	c.expectRejected("unknown authority", addr(kafka.TLS), "hosts = 127.0.0.1\ntls-ca = other-ca.crt")
	c.expectRejected("client certificate", addr(kafka.MutualTLS), secretWithTLS)
	c.expectRejected("client certificate", addr(kafka.MutualTLS), secretWithTLS+strings.ReplaceAll(secretCertificate, "user", "other-user"))
	c.expectRejected("requires SASL", addr(kafka.SASLOverTLS), secretWithTLS)
	c.expectRejected("does not expect a SASL login", addr(kafka.TLS), secretWithTLS+login)
	c.expectRejected("does not offer the SASL mechanism SCRAM-SHA-256", addr(kafka.SASL), secretWithoutTLS+secretLogin("SCRAM-SHA-256", kafka.Password))
	for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
		c.expectRejected("rejected the user or the password", addr(kafka.SASLOverTLS), secretWithTLS+secretLogin(mechanism, wrongPassword))
	}
	byName := strings.NewReplacer("127.0.0.1", "localhost").Replace
	misnamed := httptest.NewTLSServer(http.NotFoundHandler())
	defer misnamed.Close()
	c.saveSecret("misnamed.crt", string(certs.EncodeCertificates(misnamed.Certificate())))
	c.expectRejected("not localhost", byName(misnamed.Listener.Addr().String()), "hosts = localhost\ntls-ca = misnamed.crt")
	c.expectRejected("advertises as a broker: the address is not among the hosts", byName(addr(kafka.SASL)), byName(secretWithoutTLS)+login)
	c.expectRejected("describe on the cluster", addr(kafka.SASLOverTLS), secretWithTLS+login, "--acls")
}

// startMisadvertisedBroker returns the address of a broker that advertises a closed port.
func startMisadvertisedBroker(t *testing.T) string {
	t.Helper()
	s, closed := sourcetest.New(t), harness.FreePort(t)
	describe := s.Handle(kmsg.Metadata, nil)
	s.Handle(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
		res := describe(req).(*kmsg.MetadataResponse)
		res.Brokers = []kmsg.MetadataResponseBroker{{Host: "127.0.0.1", Port: int32(closed)}}
		return res
	})
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", harness.FreeAddr(t))
	require.NoError(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			context.AfterFunc(t.Context(), func() { _ = conn.Close() })
			serving.Go(func() { s.Serve(conn) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return listener.Addr().String()
}

func checkEveryLogin(t *testing.T, c secureTarget, src *side, b *kafka.Brokers) {
	t.Helper()
	logins := []struct {
		name     string
		listener kafka.Listener
		secret   string
	}{
		{"tls", kafka.TLS, secretWithTLS},
		{"certificate", kafka.MutualTLS, secretWithTLS + secretCertificate},
		{"loopback", kafka.SASL, secretWithoutTLS + secretLogin("PLAIN", kafka.Password)},
		{"plain", kafka.SASLOverTLS, secretWithTLS + secretLogin("PLAIN", kafka.Password)},
		{"scram-256", kafka.SASLOverTLS, secretWithTLS + secretLogin("SCRAM-SHA-256", kafka.Password)},
		{"scram-512", kafka.SASLOverTLS, secretWithTLS + secretLogin("SCRAM-SHA-512", kafka.Password)},
	}
	for _, l := range logins {
		src.createTopic(l.name, 1)
		src.write(l.name, 0, 10)
		src.commit(l.name, l.name, 7)
		c.saveSecret(l.name, l.secret)
		c.createMirror("with-"+l.name, &side{addrs: b.Listener(l.listener)}, "--secret", l.name, "--topics", l.name, "--groups", l.name)
	}
	for _, l := range logins {
		c.awaitCopied("with-"+l.name, src, l.name)
		require.Equal(t, 10, requireEqualRecords(t, src, c.side, l.name))
	}
	c.promote("with-certificate")
	require.Equal(t, []int64{7}, c.committed("certificate", "certificate"))
}

func checkRotatedPassword(t *testing.T, c secureTarget, src *side) {
	t.Helper()
	const name, rotated = "scram-512", kafka.Password + "#2"
	c.saveSecret(name, secretWithTLS+secretLogin("SCRAM-SHA-512", rotated))
	c.awaitStatus("with-"+name, "the new password is used", func(status *streamhousev1.GetMirrorResponse) error {
		require.NotContains(t, status.String(), kafka.Password)
		if !strings.Contains(status.GetMirror().GetError(), "rejected the user or the password") {
			return fmt.Errorf("the status is %v", status)
		}
		return nil
	})
	altered, err := src.admin.AlterUserSCRAMs(t.Context(), nil,
		[]kadm.UpsertSCRAM{{User: kafka.User, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: rotated}})
	require.NoError(t, errors.Join(err, altered.Error()))
	src.write(name, 0, 10)
	c.awaitCopied("with-"+name, src, name)
}

func checkCopiedACLs(t *testing.T, c secureTarget, src *side, addr string) {
	t.Helper()
	src.createTopic("orders", 1)
	unstorable := denyACL("CN=mallory,O=shop", kadm.OpWrite).Topics("orders")
	addKafkaACLs(t, src, allowACL(kafka.User, kadm.OpDescribe).Clusters(), allowACL("operator", kadm.OpAlter).Clusters(), unstorable,
		allowACL("*", kadm.OpWrite).Topics("ord").ResourcePatternType(kadm.ACLPatternPrefixed), denyACL("eve", kadm.OpWrite).Topics("orders"))
	c.createMirror("acls", &side{addrs: []string{addr}}, "--secret", "plain", "--topics", "orders", "--acls")
	c.awaitMirrorMetric("sync_failing", harness.Labels{"mirror": "acls", "part": "acls"}, 1)
	require.Contains(t, c.run("mirror", "status", "acls"), "CN=mallory")
	require.NotContains(t, c.run("acl", "list"), "write")

	addKafkaACLs(t, src, denyACL("*", kadm.OpWrite).Topics("orders")) // This stops the producers for the promotion.
	_, err := src.admin.DeleteACLs(t.Context(), unstorable)
	require.NoError(t, err)
	c.awaitMirrorMetric("sync_failing", harness.Labels{"mirror": "acls", "part": "acls"}, 0)
	status := c.status("acls")
	t.Log(c.run("mirror", "status", "acls"))
	// One topic of this source is promoted, so the two ACLs on all topics are copied for each of the other six.
	require.EqualValues(t, 3+2*6, status.GetAcls())
	require.True(t, slices.ContainsFunc(status.GetNotices(), func(n *streamhousev1.MirrorNotice) bool {
		return n.GetKind() == "user" && n.GetName() == kafka.User
	}), "%v", status)
	require.NotContains(t, c.run("acl", "list"), "operator")

	c.promote("acls")
	writeAs := func(user string) error {
		return c.produceWith(c.newClient(kgo.DialTLSConfig(harness.TLSOfUser(user))), numberedRecords("orders", 0, 1)...)
	}
	require.NoError(t, writeAs("alice"))
	require.ErrorIs(t, writeAs("eve"), kerr.TopicAuthorizationFailed)
}

// The source is a StreamHouse cluster, because Apache Kafka has no schema registry.
func TestSecuredRegistry(t *testing.T) {
	src, c := startSecureTarget(t), startSecureTarget(t)
	from, to := src.Nodes[0], c.Nodes[0]
	src.createTopic("orders", 1)
	src.run("user", "create", kafka.User)
	src.run("acl", "add", "--user", kafka.User, "--operation", "read,describe-configs", "--topic", "*")
	src.run("acl", "add", "--user", kafka.User, "--operation", "read", "--subject", "*")
	token := slices.MaxFunc(strings.Fields(src.run("token", "create", kafka.User)), func(a, b string) int { return len(a) - len(b) })
	register := func(n *harness.Node, subject, text string) int32 {
		v, err := n.RegisterAvro(t.Context(), subject, text)
		require.NoError(t, err)
		return v.ID
	}
	call := func(n *harness.Node, method, path string, body any) (out any) {
		require.NoError(t, n.CallRegistry(t.Context(), method, path, body, &out))
		if fields, ok := out.(map[string]any); ok {
			delete(fields, "ts") // A copy has the time of its import.
		}
		return out
	}
	register(from, "orders-value", `"int"`)
	existing := register(from, "orders-value", `"long"`)
	call(from, http.MethodDelete, "/subjects/orders-value/versions/1", nil)
	register(from, ":.eu:shop/money", `{"type":"fixed","name":"Money","size":8}`)
	call(from, http.MethodPost, "/subjects/:.eu:prices/versions", map[string]any{
		"schema": `["null","Money"]`, "references": []any{map[string]any{"name": "Money", "subject": "shop/money", "version": 1}},
		"metadata": map[string]any{"properties": map[string]string{"owner": "shop"}},
	})

	secret, registry := secretWithTLS+secretLogin("PLAIN", token), "--registry="+from.URL("")
	c.expectRejected("rejected the user or the password", src.addrs[0], secretWithTLS+secretLogin("PLAIN", wrongPassword))
	c.expectRejected("requires TLS", src.addrs[0], "")
	c.expectRejected("SASL", src.addrs[0], secretWithTLS)
	c.expectRejected("the Kafka protocol", from.GRPCAddr, secret)
	c.expectRejected("registry-tls-ca", src.addrs[0], secret, registry)
	secret += "registry-tls-ca = ca.crt\nregistry-user = " + kafka.User + "\nregistry-password = "
	c.expectRejected("check registry-user and registry-password", src.addrs[0], secret+wrongPassword, registry)
	c.expectRejected("not among the hosts", src.addrs[0], strings.Replace(secret, "127.0.0.1", src.addrs[0], 1)+token, registry)
	c.saveSecret("old", secret+token)

	create := func(name, topic string, versions int32) {
		c.createMirror(name, src.side, "--secret", "old", "--topics", topic, registry)
		c.awaitStatus(name, "the schemas are copied", func(status *streamhousev1.GetMirrorResponse) error {
			if status.GetSchemas() != versions {
				return fmt.Errorf("the status is %v", status)
			}
			return nil
		})
	}
	create("migration", "orders", 4)
	require.Equal(t, existing, register(to, "orders-value", `"long"`))
	_, err := to.RegisterAvro(t.Context(), "orders-value", `"double"`)
	require.ErrorContains(t, err, "error 42205: the schema registry is read-only")

	last := register(from, "orders-value", `"double"`)
	call(from, http.MethodPut, "/config/:.eu:prices", map[string]string{"compatibility": "FULL"})
	call(from, http.MethodPut, "/mode", map[string]string{"mode": "READONLY"})
	c.promote("migration")
	for _, path := range []string{"/subjects/orders-value/versions", "/schemas/ids/" + strconv.Itoa(int(last)), "/schemas/ids/2?subject=:.eu:", "/config/:.eu:prices"} {
		assert.Equal(t, call(from, http.MethodGet, path, nil), call(to, http.MethodGet, path, nil), path)
	}
	require.Equal(t, last+1, register(to, "local", `"string"`))

	src.createTopic("payments", 1)
	create("standby-copy", "payments", 5)
	src.KillAll()
	c.promote("standby-copy", "--force", "--yes")
	to.Kill()
	c.start()
	harness.Eventually(t, waitTimeout, "the skipped IDs are saved", func(ctx context.Context) error {
		_, err := to.RegisterAvro(ctx, "after-failover", `"bytes"`)
		return err
	})
	require.Equal(t, last+10_002, register(to, "after-failover", `"bytes"`))
	c.awaitMirrorMetric("topics", harness.Labels{"mirror": "standby-copy", "state": "promoted"}, 1)
	c.requireNoTrace("standby-copy", token, wrongPassword, base64.StdEncoding.EncodeToString([]byte(kafka.User+":"+token)))
}
