package source_test

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
)

type dialFunc = func(context.Context, string) (net.Conn, error)

func openClient(t *testing.T, d source.Dialer, secret string, seeds ...string) *source.Client {
	t.Helper()
	c, err := d.Open(&metav1.MirrorSpec{Source: append(seeds, sourcetest.Addr), Secret: secret})
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c
}

// dialPipe returns a dialer whose connections serve handles in memory.
func dialPipe(t *testing.T, serve func(net.Conn)) dialFunc {
	t.Helper()
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait)
	return func(context.Context, string) (net.Conn, error) {
		client, server := net.Pipe()
		serving.Go(func() {
			serve(server)
			_ = server.Close()
		})
		return client, nil
	}
}

// mountSecret replaces the secret "old" as Kubernetes does, by switching a symbolic link.
func mountSecret(t *testing.T, dir, text string) {
	t.Helper()
	version := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(version, "old"), []byte(text), 0o600))
	for name, to := range map[string]string{"..data": version, "old": "..data/old"} {
		require.NoError(t, os.Symlink(to, filepath.Join(dir, "..new")))
		require.NoError(t, os.Rename(filepath.Join(dir, "..new"), filepath.Join(dir, name)))
	}
}

// addBroker advertises a second broker, which leads the last partition of each topic.
func addBroker(s *sourcetest.Server, host string) {
	describe := s.Handle(kmsg.Metadata, nil)
	s.Handle(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
		res := describe(req).(*kmsg.MetadataResponse)
		res.Brokers = append(res.Brokers, kmsg.MetadataResponseBroker{NodeID: 1, Host: host, Port: 9092})
		for _, topic := range res.Topics {
			topic.Partitions[len(topic.Partitions)-1].Leader = 1
		}
		return res
	})
}

func TestQueriesWithAndWithoutTopicIDs(t *testing.T) {
	for version, id := range map[int16][16]byte{7: {}, 13: {1}} {
		synctest.Test(t, func(t *testing.T) {
			s := sourcetest.New(t)
			s.SetMaxVersion(kmsg.Metadata, version)
			s.SetTopic("orders", sourcetest.Topic{
				ID: [16]byte{1}, Configs: map[string]string{"a": "1"}, Defaults: map[string]string{"b": "2"},
				Partitions: []sourcetest.Partition{{LogStart: 3, LastStable: 5, HighWatermark: 8, LeaderEpoch: 2}},
			})
			describe := s.Handle(kmsg.Metadata, nil)
			s.Handle(kmsg.Metadata, func(req kmsg.Request) kmsg.Response {
				assert.False(t, req.(*kmsg.MetadataRequest).AllowAutoTopicCreation)
				return describe(req)
			})
			c := openClient(t, source.Dialer{Dial: s.Dial}, "")
			m, err := c.Metadata(t.Context())
			require.NoError(t, err)
			require.Equal(t, source.Topic{Name: "orders", ID: id, Partitions: []source.Partition{{LeaderEpoch: 2}}}, m.Topics["orders"])

			partitions := []source.TopicPartition{{Topic: "orders"}, {Topic: "orders", Partition: 1}, {Topic: "missing"}}
			for pos, want := range map[source.Position]int64{source.LogStart: 3, source.LastStable: 5, source.HighWatermark: 8} {
				offsets, err := c.Offsets(t.Context(), pos, partitions)
				require.NoError(t, err)
				require.Equal(t, source.Offset{Offset: want}, offsets[partitions[0]])
				require.ErrorIs(t, offsets[partitions[1]].Err, kerr.UnknownTopicOrPartition)
				require.ErrorIs(t, offsets[partitions[2]].Err, kerr.UnknownTopicOrPartition)
			}
			configs, err := c.Configs(t.Context(), "orders", "missing")
			require.NoError(t, err)
			require.Equal(t, source.Config{Values: map[string]string{"a": "1", "b": "2"}, Explicit: map[string]bool{"a": true}}, configs["orders"])
			require.ErrorIs(t, configs["missing"].Err, kerr.UnknownTopicOrPartition)
		})
	}
}

func TestSourceThatWouldCreateTopicsIsNotAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sourcetest.New(t)
		s.SetMaxVersion(kmsg.Metadata, 3)
		_, err := openClient(t, source.Dialer{Dial: s.Dial}, "").Metadata(t.Context(), "missing")
		require.Error(t, err)
		require.Zero(t, s.Requests(kmsg.Metadata))
	})
}

func TestPoolPinsTheClusterAndClosesItsClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := sourcetest.New(t)
		pool := source.NewPool(source.Dialer{Dial: s.Dial})
		defer pool.Close()
		m := &fsm.Mirror{ID: "1", SourceClusterID: sourcetest.ClusterID, Spec: &metav1.MirrorSpec{Source: []string{sourcetest.Addr}}}
		shared, err := pool.Get(m)
		require.NoError(t, err)
		require.NoError(t, shared.Check(t.Context()))
		own, err := shared.With()
		require.NoError(t, err)
		defer own.Close()

		s.SetClusterID("other")
		for _, c := range []*source.Client{shared, own} {
			_, err = c.Offsets(t.Context(), source.LogStart, []source.TopicPartition{{Topic: "orders"}})
			require.ErrorIs(t, err, source.ErrOtherCluster)
			_, err = c.Configs(t.Context(), "orders")
			require.ErrorIs(t, err, source.ErrOtherCluster)
		}
		pool.Prune(fsm.New().View())
		require.ErrorContains(t, shared.Check(t.Context()), "is closed")
		pool.Close()
		_, err = pool.Get(m)
		require.ErrorContains(t, err, "is closed")
	})
}

func dialNothing(ctx context.Context, _ string) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func dialRefused(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }

func TestWrongPortIsNamedWithinSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		respond := func(text string) dialFunc {
			return dialPipe(t, func(conn net.Conn) {
				_, _ = conn.Read(make([]byte, 4096))
				_, _ = io.WriteString(conn, text)
			})
		}
		for _, tc := range []struct {
			want string
			dial dialFunc
		}{
			{"connection refused", dialRefused},
			{"timed out", dialNothing},
			{"did not respond", dialPipe(t, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })},
			{"closed the connection without a response", respond("")},
			{": the port requires TLS", respond("\x15\x03\x03\x00\x02\x02\x50")},
			{"does not serve the Kafka protocol", respond("HTTP/1.1 400 Bad Request\r\n")},
			{"does not serve the Kafka protocol", respond("\x00\x00\x06\x04\x00\x00\x00\x00\x00\x00\x05\x00\x00\x40\x00")}, // HTTP/2
		} {
			start := time.Now()
			err := openClient(t, source.Dialer{Dial: tc.dial}, "").Check(t.Context())
			require.ErrorContains(t, err, tc.want)
			require.ErrorContains(t, err, sourcetest.Addr)
			require.Equal(t, reason.MirrorSourceFailed, reason.Of(err).Reason)
			require.Less(t, time.Since(start), 6*time.Second, tc.want)
		}
	})
}

func TestUnreachableBrokerFailsOnlyItsPartitions(t *testing.T) {
	for _, fail := range []dialFunc{dialRefused, dialNothing} {
		synctest.Test(t, func(t *testing.T) {
			s := sourcetest.New(t)
			s.SetTopic("orders", sourcetest.Topic{Partitions: []sourcetest.Partition{{HighWatermark: 8}, {}}})
			addBroker(s, "internal.test")
			c := openClient(t, source.Dialer{Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				if addr != sourcetest.Addr {
					return fail(ctx, addr)
				}
				return s.Dial(ctx, addr)
			}}, "", "retired.test:9092")
			require.ErrorContains(t, c.Check(t.Context()), `"internal.test:9092", which the source advertises`)
			partitions := []source.TopicPartition{{Topic: "orders"}, {Topic: "orders", Partition: 1}}
			for range 50 {
				offsets, err := c.Offsets(t.Context(), source.HighWatermark, partitions)
				require.NoError(t, err)
				require.Equal(t, source.Offset{Offset: 8}, offsets[partitions[0]])
				require.Error(t, offsets[partitions[1]].Err)
			}
		})
	}
}

const plainLogin = "mechanism = plain\nuser = u\npassword = "

// secureSource returns a server with TLS that accepts the password "right", and repeats any other in its error.
func secureSource(t *testing.T) (*sourcetest.Server, source.Dialer) {
	t.Helper()
	s, dir := sourcetest.New(t), t.TempDir()
	ca, err := issue.NewCA()
	require.NoError(t, err)
	require.NoError(t, ca.Write(filepath.Join(dir, "ca")))
	pair, err := ca.Node("source.test", []string{"other.test"}, issue.Year)
	require.NoError(t, err)
	s.Handle(kmsg.SASLHandshake, kmsg.Request.ResponseKind)
	s.Handle(kmsg.SASLAuthenticate, func(req kmsg.Request) kmsg.Response {
		if login := string(req.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes); login != "\x00u\x00right" {
			return &kmsg.SASLAuthenticateResponse{ErrorCode: kerr.SaslAuthenticationFailed.Code, ErrorMessage: &login}
		}
		return req.ResponseKind()
	})
	cfg := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{{Certificate: [][]byte{pair.Cert.Raw}, PrivateKey: pair.Key}}}
	return s, source.Dialer{SecretsDir: dir, Dial: dialPipe(t, func(conn net.Conn) { s.Serve(tls.Server(conn, cfg)) })}
}

func TestSecretIsRotatedWithoutANewClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := secureSource(t)
		const secret = "hosts = source.test\ntls-ca = ca.crt\n" + plainLogin
		mountSecret(t, d.SecretsDir, secret+"HUNTER2")
		c := openClient(t, d, "old")
		checkLater := func() error {
			<-time.After(5 * time.Second)
			return c.Check(t.Context())
		}
		err := checkLater()
		require.ErrorContains(t, err, "rejected the user or the password of secret old")
		require.NotContains(t, err.Error(), "HUNTER2")

		mountSecret(t, d.SecretsDir, secret+"right")
		require.NoError(t, checkLater())
		logins := s.Requests(kmsg.SASLAuthenticate)
		require.NoError(t, checkLater())
		require.Equal(t, logins, s.Requests(kmsg.SASLAuthenticate), "an unchanged secret keeps the connections")

		for range 2 {
			mountSecret(t, d.SecretsDir, "hos")
			require.NoError(t, checkLater(), "the file is half written")
			mountSecret(t, d.SecretsDir, secret+"right")
			require.NoError(t, checkLater())
		}

		other, err := issue.NewCA()
		require.NoError(t, err)
		require.NoError(t, other.Write(filepath.Join(d.SecretsDir, "ca")))
		require.Error(t, checkLater())
		require.Equal(t, logins, s.Requests(kmsg.SASLAuthenticate), "a broker that is not verified gets no password")

		require.NoError(t, os.Remove(filepath.Join(d.SecretsDir, "old")))
		require.Error(t, checkLater())
		require.ErrorContains(t, checkLater(), "secret old: no such file")
	})
}

func TestCredentialsReachOnlyListedHostsOverTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, d := secureSource(t)
		addBroker(s, "other.test")
		check := func(secret string) error {
			mountSecret(t, d.SecretsDir, secret+"\nregistry-token = t\n"+plainLogin+"right")
			return openClient(t, d, "old").Check(t.Context())
		}
		require.ErrorContains(t, check("hosts = other.test\ntls-ca = ca.crt"), "not among the hosts of secret old")
		require.ErrorContains(t, check("hosts = *.test\ntls = false"), "only to a loopback address")
		require.Zero(t, s.Requests(kmsg.ApiVersions))
		require.NoError(t, check("hosts = *.test\ntls-ca = ca.crt"))
		require.ErrorContains(t, check("hosts = source.test\ntls-ca = ca.crt"), "advertises as a broker: the address is not among the hosts")

		for url, want := range map[string]string{"https://other.test:1": "not among the hosts", "http://source.test:1": "only to a loopback address"} {
			r, err := d.Registry(&metav1.MirrorSpec{Source: []string{sourcetest.Addr}, Secret: "old", Registry: url})
			require.NoError(t, err)
			_, err = r.Dial(t.Context(), "tcp", r.URL.Host)
			require.ErrorContains(t, err, want)
		}
	})
}
