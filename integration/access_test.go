package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// allowACL returns an ACL that allows an operation. A name that ends with * matches by prefix.
func allowACL(user, operation, resourceType, name string) client.ACL {
	acl := client.ACL{User: user, Operation: operation, ResourceType: resourceType, Name: name}
	if name != "*" {
		acl.Name, acl.Prefix = strings.CutSuffix(name, "*")
	}
	return acl
}

func denyACL(user, operation, resourceType, name string) client.ACL {
	acl := allowACL(user, operation, resourceType, name)
	acl.Deny = true
	return acl
}

// runOnAdminSocket runs a CLI command through a node's admin socket and returns its output.
func runOnAdminSocket(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	return strings.TrimSpace(string(run(t, nil, harness.Binary(t), append(args, "--addr", "unix:"+filepath.Join(n.Dir, "admin.sock"))...)))
}

// startEnforcingCluster starts a cluster that enforces ACLs. It creates the topic "logs", and the user "app" with read
// and write permission on that topic.
func startEnforcingCluster(t *testing.T, nodes int, flags map[string]string) (*harness.Cluster, *client.Admin) {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Nodes: nodes, Enforce: true, Flags: flags})
	admin := client.NewAdmin(c.Client(client.Config{}))
	c.CreateTopic("logs", 1, nil)
	require.NoError(t, admin.CreateUser(callContext(t), "app", false))
	require.NoError(t, admin.AddACLs(callContext(t), allowACL("app", "read", "topic", "logs"), allowACL("app", "write", "topic", "logs")))
	return c, admin
}

func createAppToken(t *testing.T, admin *client.Admin) string {
	t.Helper()
	token, _, err := admin.CreateToken(callContext(t), "app", "", 0)
	require.NoError(t, err)
	return token
}

func withToken(ctx context.Context, token string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer "+token)
}

func dialWithoutCert(t *testing.T, n *harness.Node) *harness.Client {
	t.Helper()
	return harness.Dial(t, n.GRPCAddr, credentials.NewTLS(harness.TLSOf(nil)))
}

// getLogsTopic describes the topic "logs", retrying until the request succeeds or fails with a non-retryable error.
func getLogsTopic(ctx context.Context, conn *harness.Client) error {
	return harness.Retry(ctx, []*harness.Client{conn}, func(ctx context.Context, c *harness.Client) error {
		_, err := c.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "logs"})
		return err
	})
}

// Open streams are closed on every node when the caller's token is deleted, its user is disabled, or its permissions
// are revoked.
func TestRevocationClosesStreams(t *testing.T) {
	t.Parallel()
	c, admin := startEnforcingCluster(t, 3, stableLeaderFlags(nil))
	for _, step := range []struct {
		name   string
		revoke func(token string) error
		code   codes.Code
	}{
		{"token deleted", func(token string) error { return admin.DeleteToken(callContext(t), token) }, codes.Unauthenticated},
		{"user disabled", func(string) error {
			return admin.AlterUser(callContext(t), "app", client.UserChange{Disabled: new(true)})
		}, codes.Unauthenticated},
		{"topics denied", func(string) error { return admin.AddACLs(callContext(t), denyACL("app", "all", "topic", "*")) }, codes.PermissionDenied},
	} {
		require.NoError(t, admin.AlterUser(callContext(t), "app", client.UserChange{Disabled: new(false)}))
		token := createAppToken(t, admin)
		ctx, cancel := context.WithTimeout(withToken(t.Context(), token), 50*time.Second) // shorter than a stream's maximum wait for records
		var streamChecks []func()
		for _, n := range c.Nodes {
			conn := dialWithoutCert(t, n)
			writes, err := conn.ProduceStream(ctx, grpc.WaitForReady(true))
			require.NoError(t, err)
			require.NoError(t, writes.Send(&streamhousev1.ProduceStreamRequest{Write: &streamhousev1.ProduceStreamRequest_Batch{
				Batch: &streamhousev1.ProduceBatchRequest{Topic: "logs", Records: []*streamhousev1.Record{{}}},
			}}))
			written, err := writes.Recv()
			require.NoError(t, err)
			require.Nil(t, written.GetError())
			reads, err := conn.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "logs", Follow: true})
			require.NoError(t, err)
			_, err = reads.Recv()
			require.NoError(t, err)
			cursors, err := conn.ConsumePartitions(ctx)
			require.NoError(t, err)
			require.NoError(t, cursors.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{{Id: 1, Topic: "logs"}}}))
			_, err = cursors.Recv()
			require.NoError(t, err)
			streamChecks = append(streamChecks, func() {
				for err == nil {
					_, err = cursors.Recv()
				}
				require.Equal(t, step.code, status.Code(err), "%s: %v", step.name, err)
				err = nil
				for err == nil {
					_, err = reads.Recv()
				}
				require.Equal(t, step.code, status.Code(err), "%s: %v", step.name, err)
				_, err = writes.Recv()
				require.Equal(t, codes.Canceled, status.Code(err), "%s: %v", step.name, err)
			})
		}
		require.NoError(t, step.revoke(token))
		start := time.Now()
		for _, requireClosed := range streamChecks {
			requireClosed()
		}
		t.Logf("%s: all streams ended after %.2f s", step.name, time.Since(start).Seconds())
		for _, n := range c.Nodes {
			require.Equal(t, step.code, status.Code(getLogsTopic(ctx, dialWithoutCert(t, n))))
		}
		cancel()
	}
}

// A lagging node accepts a token that was just created, and a node that has just restarted rejects unauthenticated
// clients.
func TestAuthenticationOnLaggingNodes(t *testing.T) {
	t.Parallel()
	c, _ := startEnforcingCluster(t, 3, stableLeaderFlags(nil))
	leader := c.MetadataLeader()
	follower := c.Others(leader)[0]
	conns := []*harness.Client{dialWithoutCert(t, follower), dialWithoutCert(t, c.Others(leader)[1]), dialWithoutCert(t, leader)}
	for range 10 {
		require.NoError(t, follower.Process().Pause())
		token, err := streamhousev1.NewSecurityServiceClient(leader.Conn).CreateToken(callContext(t), &streamhousev1.CreateTokenRequest{User: "app"})
		require.NoError(t, err)
		require.NoError(t, follower.Process().Resume())
		for _, conn := range conns {
			require.NoError(t, getLogsTopic(withToken(callContext(t), token.GetSecret()), conn))
		}
	}

	waitLogged(t, follower, "took a metadata snapshot")
	c.KillAll()
	follower.Start()
	harness.Eventually(t, syncTimeout, "the node reports its status without a leader", func(ctx context.Context) error {
		_, err := follower.ClusterStatus(ctx)
		return err
	})
	follower.MustScrape(t)
	require.Regexp(t, "^401 ", httpGet(t, follower.URL("/metrics"), harness.TLSOf(nil), ""))
	c.Start()
	harness.Eventually(t, syncTimeout, "the unauthenticated client is rejected", func(ctx context.Context) error {
		_, err := conns[0].DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: "logs"})
		require.Error(t, err)
		if status.Code(err) == codes.Unauthenticated {
			return nil
		}
		return err
	})
	c.WaitInSync(syncTimeout)
	c.Topic("logs")
}

// The audit log records denials and changes. No log, HTTP endpoint, file or object reveals a secret. A recovery
// restores users, tokens and ACLs, but not passwords.
func TestAuditAndSecrets(t *testing.T) {
	t.Parallel()
	auditFile := filepath.Join(t.TempDir(), "audit.json")
	c, admin := startEnforcingCluster(t, 1, fastUploadFlags(map[string]string{"audit-file": auditFile, "log-level": "debug"}))
	n, token := c.Nodes[0], createAppToken(t, admin)
	password, err := admin.SetPassword(callContext(t), "app", "")
	require.NoError(t, err)
	require.NoError(t, admin.AddACLs(callContext(t), denyACL("app", "write", "topic", "vault"), allowACL("app", "describe", "cluster", "")))
	conn := dialWithoutCert(t, n)
	for _, topic := range []string{"vault", token} {
		_, err = conn.Produce(withToken(callContext(t), token), &streamhousev1.ProduceRequest{Topic: topic, Record: &streamhousev1.Record{}}, grpc.WaitForReady(true))
		require.ErrorContains(t, err, "user app does not have write permission on topic "+topic)
	}
	require.ErrorContains(t, getLogsTopic(withToken(callContext(t), token+"x"), conn), "unknown token")
	require.Regexp(t, "^200 ", httpGet(t, n.URL("/metrics"), harness.TLSOf(nil), token))
	require.Regexp(t, "^403 ", httpGet(t, n.URL("/debug/pprof/"), harness.TLSOf(nil), token))

	audit, err := os.ReadFile(auditFile)
	require.NoError(t, err)
	var lines []string
	for text := range bytes.Lines(audit) {
		var l struct{ User, Host, Decision, Resource, ACL, Change string }
		require.NoError(t, json.Unmarshal(text, &l))
		lines = append(lines, strings.Join(strings.Fields(fmt.Sprintln(l.User, l.Host, l.Decision, l.Resource, l.ACL, l.Change)), " "))
	}
	require.Subset(t, lines, []string{
		"test 127.0.0.1 create user app", "test 127.0.0.1 create topic logs: partitions 1",
		"app 127.0.0.1 denied topic vault deny app from *: write on topic vault", "ANONYMOUS 127.0.0.1 denied any topic",
	})
	exposedText := n.Logs() + string(audit) + runOnAdminSocket(t, n, "cluster", "status", "-o", "json") + runOnAdminSocket(t, n, "token", "list", "-o", "json")
	for _, path := range []string{"/metrics", "/debug/pprof/cmdline", "/debug/pprof/heap?debug=1", "/debug/pprof/goroutine?debug=2"} {
		exposedText += httpGet(t, n.URL(path), harness.ClientTLS(), "")
	}
	logFiles, err := filepath.Glob(filepath.Join(n.Dir, "meta*", "*", "*.db"))
	require.NoError(t, err)
	storedText := string(run(t, nil, "cat", logFiles...))
	require.Contains(t, storedText, "SCRAM-SHA-512")
	waitMetadataBackup(t, c)
	wipeAll(c)
	bucket := bucketText(t, c)
	require.Contains(t, bucket, "vault")
	require.NotContains(t, bucket, "SCRAM")
	for _, secret := range []string{token[len(token)-43:], password, "PRIVATE KEY"} {
		require.NotContains(t, exposedText+storedText+bucket, secret)
	}

	_, stderr, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	require.Regexp(t, `logs in with a password: .*\bapp\b`, stderr)
	c.Start()
	c.WaitInSync(syncTimeout)
	require.NoError(t, getLogsTopic(withToken(callContext(t), token), conn))
	require.Equal(t, codes.Unauthenticated, status.Code(getLogsTopic(callContext(t), conn)))
	require.Regexp(t, `app +no +no +no +1`, runOnAdminSocket(t, n, "user", "list"), "the user must have a token but no password")
}

// bucketText returns the concatenated contents of all objects, with metadata backups decompressed.
func bucketText(t *testing.T, c *harness.Cluster) string {
	t.Helper()
	objects, err := c.Gateway.Objects(callContext(t), harness.Bucket, "")
	require.NoError(t, err)
	z, err := zstd.NewReader(nil)
	require.NoError(t, err)
	defer z.Close()
	var text strings.Builder
	for name := range objects {
		data, err := c.Gateway.Get(callContext(t), harness.Bucket, name)
		require.NoError(t, err)
		if strings.Contains(name, "/metadata/") {
			const zstdMagic = "\x28\xb5\x2f\xfd"
			_, frame, _ := strings.Cut(string(data), zstdMagic)
			data, err = z.DecodeAll([]byte(zstdMagic+frame), nil)
			require.NoError(t, err)
		}
		text.Write(data)
	}
	return text.String()
}

// A cluster that enforced ACLs still enforces them after it is recovered without a metadata backup, although its users
// are lost.
func TestRecoveryWithoutBackupKeepsEnforcingACLs(t *testing.T) {
	t.Parallel()
	c, _ := startEnforcingCluster(t, 1, fastUploadFlags(nil))
	n := c.Nodes[0]
	_, err := produce(callContext(t), n, "logs", 0, "kept", streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)
	wipeAll(c)
	deleteObjects(t, c, "/metadata/")
	_, text, err := runRecover(t, c, "--execute")
	require.NoError(t, err)
	require.Contains(t, text, "no metadata backup contains users and ACLs")
	c.Start()
	c.WaitInSync(syncTimeout)
	c.Topic("logs")
	previousUser := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(harness.TLSOfUser("app")))
	require.Equal(t, codes.PermissionDenied, status.Code(getLogsTopic(callContext(t), previousUser)))
}

// deleteObjects deletes the objects whose names contain part.
func deleteObjects(t *testing.T, c *harness.Cluster, part string) {
	t.Helper()
	objects, err := c.Gateway.Objects(callContext(t), harness.Bucket, "")
	require.NoError(t, err)
	for name := range objects {
		if strings.Contains(name, part) {
			require.NoError(t, c.Gateway.Delete(callContext(t), harness.Bucket, name))
		}
	}
}

// A client that was configured with a single address keeps working when its token file is rotated and when the node at
// that address is killed.
func TestClientSurvivesTokenRotationAndNodeLoss(t *testing.T) {
	t.Parallel()
	c, admin := startEnforcingCluster(t, 3, fastUploadFlags(map[string]string{"shards": "1"}))
	leader, file := c.ShardLeader(0), filepath.Join(t.TempDir(), "token")
	rotateToken := func() string {
		token := createAppToken(t, admin)
		require.NoError(t, os.WriteFile(file+".new", []byte(token), 0o600))
		require.NoError(t, os.Rename(file+".new", file))
		return token
	}
	token := rotateToken()
	app, err := client.New(client.Config{Addrs: []string{leader.GRPCAddr}, TLS: harness.TLSOf(nil), TokenFile: file})
	require.NoError(t, err)
	defer func() { _ = app.Close() }()
	producer, err := client.NewProducer(app, client.ProducerConfig{})
	require.NoError(t, err)
	consumer, err := client.NewConsumer(app, client.ConsumerConfig{Topics: []string{"logs"}})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	requireRoundTrip := func() {
		require.NoError(t, producer.ProduceSync(ctx, &client.Record{Topic: "logs"}))
		polled, err := consumer.Poll(ctx)
		require.NoError(t, err)
		require.Len(t, polled, 1)
	}
	for range 4 {
		requireRoundTrip()
		old := token
		token = rotateToken()
		require.NoError(t, admin.DeleteToken(ctx, old))
	}
	leader.Kill()
	requireRoundTrip()
	require.NoError(t, errors.Join(producer.Close(ctx), consumer.Close(ctx)))
}

func TestErrorsHideInternalDetailsFromUsers(t *testing.T) {
	t.Parallel()
	c, admin := startEnforcingCluster(t, 1, fastUploadFlags(nil))
	n, token := c.Nodes[0], createAppToken(t, admin)
	_, err := produce(callContext(t), n, "logs", 0, "lost", streamhousev1.Acks_ACKS_DURABLE)
	require.NoError(t, err)
	waitMetadataBackup(t, c)
	wipeAll(c) // the record now exists only in the object store
	_, _, err = runRecover(t, c, "--execute")
	require.NoError(t, err)
	c.Start()
	c.WaitInSync(syncTimeout)
	deleteObjects(t, c, ".seg")
	_, err = consume(callContext(t), n, "logs", 0, 0, 0)
	require.Regexp(t, `\.seg.*CORRUPT_DATA`, harness.Describe(err))
	_, err = consume(withToken(callContext(t), token), n, "logs", 0, 0, 0)
	require.Equal(t, "CORRUPT_DATA", harness.Reason(err))
	require.NotContains(t, harness.Describe(err), ".seg")
}
