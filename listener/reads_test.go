package listener

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	clientgrpc "github.com/streamhouse/streamhouse/listener/grpc"
	"github.com/streamhouse/streamhouse/listener/httpapi"
	"github.com/streamhouse/streamhouse/listener/kafka"
	"github.com/streamhouse/streamhouse/storage/record"
)

const value = "the only record"

func TestEveryProtocolAccountsForItsReads(t *testing.T) {
	for protocol, read := range map[string]func(*testing.T, *fixture) string{"gRPC": readGRPC, "Kafka": readKafka, "HTTP": readHTTP} {
		t.Run(protocol+"/allowed", func(t *testing.T) {
			f := newFixture(t)
			require.Contains(t, read(t, f), value)
			require.True(t, f.overQuota(t))
			require.Len(t, brokertest.RawBatch(t, record.BuilderConfig{ProducerID: -1}, value), int(f.metered.Load()))
			require.Equal(t, 1, f.countedRecords(t))
		})
		t.Run(protocol+"/revoked during the read", func(t *testing.T) {
			f := newFixture(t)
			var revoked atomic.Int64
			f.onRead = func() {
				if n, err := f.broker.Auth().Admin().ChangeACLs(asOperator(t), []access.ACL{mayRead}, nil); err == nil {
					revoked.Add(int64(n))
				}
			}
			require.NotContains(t, read(t, f), value)
			require.EqualValues(t, 1, revoked.Load())
			require.False(t, f.overQuota(t))
			require.Zero(t, f.metered.Load())
			require.Zero(t, f.countedRecords(t))
		})
	}
}

func TestRevocationDuringAFetchFailsOnlyItsTopic(t *testing.T) {
	f := newFixture(t)
	f.meteredID = f.cluster.Meta.CreateTopic(t, "other", 1, nil).PartitionIDs[0]
	f.cluster.Store(t, f.meteredID, value)
	security, mayReadOther := f.broker.Auth().Admin(), mayRead
	mayReadOther.Name = "other"
	_, err := security.ChangeACLs(asOperator(t), nil, []access.ACL{mayReadOther})
	require.NoError(t, err)
	require.NoError(t, security.SetQuotas(asOperator(t), []access.Quota{{User: access.DefaultUser, Kind: access.ConsumeBytes, PerSecond: 1 << 20}}))
	f.onRead = func() {
		_, err := security.ChangeACLs(asOperator(t), []access.ACL{mayRead}, nil)
		assert.NoError(t, err)
	}

	reads := []fetch.PartitionRead{{Topic: "t", MaxBytes: 1000}, {Topic: "other", MaxBytes: 1000}}
	f.broker.Reader().ReadPartitions(auth.WithCall(t.Context(), client, ""), reads, 1, 1000, time.Minute)
	brokertest.RequireReason(t, reason.PermissionDenied, reads[0].Err)
	require.Zero(t, reads[0].Bytes())
	require.NoError(t, reads[1].Err)
	require.Equal(t, 1, reads[1].Records.Records)
	require.EqualValues(t, reads[1].Bytes(), f.metered.Load())
	require.Equal(t, 1, f.countedRecords(t))
}

var (
	mayRead = access.ACL{User: access.Anonymous, Operation: access.Read, Type: access.Topics, Name: "t"}
	client  = auth.NewCaller(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, false, nil)
)

// fixture is a node whose topic t has one uploaded record. Anonymous clients may read it, which exhausts their quota.
type fixture struct {
	fetch.History
	cluster *brokertest.Cluster
	broker  *broker.Broker
	admin   *admin.Admin
	metrics *prometheus.Registry
	// metered counts the bytes that the balancer sees, all of which must belong to the partition meteredID.
	metered   atomic.Int64
	meteredID uint64
	// onRead is called during each read from the object store.
	onRead func()
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	c := brokertest.NewCluster(t, true)
	c.Meta.FinishUpgrade(t)
	c.Shards[1].LeaderID = "n1/r"
	id := c.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	c.Store(t, id, value)
	c.Upload(t, id, 1)

	f := &fixture{History: c.History, cluster: c, meteredID: id, metrics: prometheus.NewRegistry(), onRead: func() {}}
	var err error
	f.broker, err = broker.New(broker.Config{
		NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, History: f,
		Auth: auth.New(auth.Config{Metadata: c.Meta}), Metrics: broker.NewMetrics(f.metrics),
		CountBytes: func(partitionID uint64, bytes int) {
			assert.Equal(t, f.meteredID, partitionID)
			f.metered.Add(int64(bytes))
		},
	})
	require.NoError(t, err)
	f.admin, err = admin.New(admin.Config{
		NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, Status: c.Status, Broker: f.broker,
	})
	require.NoError(t, err)

	ctx, security := asOperator(t), f.broker.Auth().Admin()
	require.NoError(t, security.CreateUser(ctx, "root", true))
	require.NoError(t, security.SetMode(ctx, access.Enforce))
	_, err = security.ChangeACLs(ctx, nil, []access.ACL{mayRead})
	require.NoError(t, err)
	require.NoError(t, security.SetQuotas(ctx, []access.Quota{{User: access.DefaultUser, Kind: access.ConsumeBytes, PerSecond: 1}}))
	return f
}

func asOperator(t *testing.T) context.Context {
	t.Helper()
	return auth.WithCall(t.Context(), auth.SocketCaller(), "")
}

// Read implements fetch.History.
func (f *fixture) Read(ctx context.Context, req prefetch.Request) ([]byte, error) {
	f.onRead()
	return f.History.Read(ctx, req)
}

func (f *fixture) overQuota(t *testing.T) bool {
	t.Helper()
	return f.broker.Auth().MaxResponseBytes(auth.WithCall(t.Context(), client, ""), access.ConsumeBytes) == 0
}

func (f *fixture) countedRecords(t *testing.T) (n int) {
	t.Helper()
	families, err := f.metrics.Gather()
	require.NoError(t, err)
	for _, family := range families {
		if family.GetName() == "streamhouse_consumer_records_total" {
			for _, m := range family.GetMetric() {
				n += int(m.GetCounter().GetValue())
			}
		}
	}
	return n
}

// serve runs a server on loopback and returns its address. The caller must stop the server.
func serve(t *testing.T, run func(net.Listener) error) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	done := make(chan error, 1)
	go func() { done <- run(l) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
	return l.Addr().String()
}

func readGRPC(t *testing.T, f *fixture) string {
	t.Helper()
	services, err := clientgrpc.NewServer(clientgrpc.Config{Broker: f.broker, Admin: f.admin})
	require.NoError(t, err)
	s := grpc.NewServer(services.Options()...)
	defer s.Stop()
	services.Register(s)
	addr := serve(t, func(l net.Listener) error { return s.Serve(services.Listener(l)) })
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	return fmt.Sprint(streamhousev1.NewStreamHouseServiceClient(conn).Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t"}))
}

func readKafka(t *testing.T, f *fixture) string {
	t.Helper()
	s, err := kafka.NewServer(kafka.Config{Broker: f.broker, Admin: f.admin, NodeID: "n1"})
	require.NoError(t, err)
	defer func() { require.NoError(t, s.Close(0)) }()
	conn, err := net.Dial("tcp", serve(t, func(l net.Listener) error { return s.Serve(t.Context(), "kafka", l) }))
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()

	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis = 11, 60_000
	req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1000}}}}
	_, err = conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	require.NoError(t, err)
	var size int32
	require.NoError(t, binary.Read(conn, binary.BigEndian, &size))
	response := make([]byte, size)
	_, err = io.ReadFull(conn, response)
	require.NoError(t, err)
	return string(response)
}

func readHTTP(t *testing.T, f *fixture) string {
	t.Helper()
	s := httpapi.New(httpapi.Config{NodeID: "n1", Auth: f.broker.Auth(), CallerOf: func(*http.Request) auth.Caller { return client }})
	s.Start(httpapi.Backend{Broker: f.broker, Admin: f.admin, Requests: inflight.NewLimiter(64 << 20), Responses: inflight.NewLimiter(64 << 20)})
	defer s.Stop(t.Context())
	server := httptest.NewServer(s)
	defer server.Close()
	res, err := server.Client().Get(server.URL + "/api/v1/topics/t/records")
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return string(body)
}
