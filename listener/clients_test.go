package listener

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/inflight"
	goclient "github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/clients"
	clientgrpc "github.com/streamhouse/streamhouse/listener/grpc"
	"github.com/streamhouse/streamhouse/listener/httpapi"
	"github.com/streamhouse/streamhouse/listener/kafka"
	"github.com/streamhouse/streamhouse/storage/record"
)

// node serves all three protocols, and logs at the debug level. Its topic t has one partition, and accepts only records
// with keys.
type node struct {
	broker                       *broker.Broker
	grpcAddr, kafkaAddr, httpURL string

	mu  sync.Mutex
	log strings.Builder
}

func (n *node) Write(line []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(line)
}

func (n *node) logged() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

func (n *node) clients() map[string]*streamhousev1.Client {
	return brokertest.ListClients(n.broker.Auth().Clients())
}

func startNode(t *testing.T) *node {
	t.Helper()
	n, c := &node{}, brokertest.NewCluster(t, true)
	c.Meta.FinishUpgrade(t)
	c.Shards[1].LeaderID = "n1/r"
	c.Meta.CreateTopic(t, "t", 1, map[string]string{"cleanup.policy": "compact"})
	log := slog.New(slog.NewTextHandler(n, &slog.HandlerOptions{Level: slog.LevelDebug}))
	var err error
	n.broker, err = broker.New(broker.Config{
		NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, History: c.History,
		Auth: auth.New(auth.Config{Metadata: c.Meta, Clients: clients.New(clients.Config{})}),
	})
	require.NoError(t, err)
	a, err := admin.New(admin.Config{NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, Status: c.Status, Broker: n.broker})
	require.NoError(t, err)

	services, err := clientgrpc.NewServer(clientgrpc.Config{Broker: n.broker, Admin: a, Logger: log})
	require.NoError(t, err)
	grpcServer := grpc.NewServer(services.Options()...)
	services.Register(grpcServer)
	n.grpcAddr = serve(t, func(l net.Listener) error { return ignoreStopped(grpcServer.Serve(services.Listener(l))) })
	t.Cleanup(grpcServer.Stop)

	kafkaServer, err := kafka.NewServer(kafka.Config{Broker: n.broker, Admin: a, NodeID: "n1", Logger: log})
	require.NoError(t, err)
	n.kafkaAddr = serve(t, func(l net.Listener) error { return kafkaServer.Serve(t.Context(), "kafka", l) })
	t.Cleanup(func() { require.NoError(t, kafkaServer.Close(0)) })

	api := httpapi.New(httpapi.Config{
		NodeID: "n1", Auth: n.broker.Auth(), Logger: log, CallerOf: func(*http.Request) auth.Caller { return client },
	})
	api.Start(httpapi.Backend{Broker: n.broker, Admin: a, Requests: inflight.NewLimiter(64 << 20), Responses: inflight.NewLimiter(64 << 20)})
	httpServer := httptest.NewServer(api)
	t.Cleanup(httpServer.Close)
	n.httpURL = httpServer.URL
	return n
}

func ignoreStopped(err error) error {
	if errors.Is(err, grpc.ErrServerStopped) {
		return nil
	}
	return err
}

// kafkaBroker returns a connection of franz-go to the node.
func (n *node) kafkaBroker(t *testing.T, opts ...kgo.Opt) (*kgo.Broker, *kgo.Client) {
	t.Helper()
	opts = append(opts, kgo.SeedBrokers(n.kafkaAddr), kgo.ClientID("app-7"), kgo.MaxVersions(kversion.V2_8_0()))
	c, err := kgo.NewClient(opts...)
	require.NoError(t, err)
	t.Cleanup(c.Close)
	return c.SeedBrokers()[0], c
}

func (n *node) grpcClient(t *testing.T) (context.Context, streamhousev1.StreamHouseServiceClient) {
	t.Helper()
	conn, err := grpc.NewClient(n.grpcAddr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	return metadata.AppendToOutgoingContext(t.Context(), streamhousev1.ClientIDHeader, "app-7"), streamhousev1.NewStreamHouseServiceClient(conn)
}

// session writes a record with the value "value" and the given key, which may be nil, or reads the partition. read
// returns the bytes that it should count.
type session struct {
	write func(key []byte)
	read  func() int
}

func kafkaSession(t *testing.T, n *node) session {
	t.Helper()
	b, _ := n.kafkaBroker(t)
	return session{
		write: func(key []byte) {
			builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
			builder.Append(record.Record{Key: key, Value: []byte("value")})
			batch, err := builder.Build()
			require.NoError(t, err)
			_, err = b.Request(t.Context(), &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{
				{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
			}})
			require.NoError(t, err)
		},
		read: func() int {
			req, p := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopicPartition()
			p.PartitionMaxBytes, req.MaxWaitMillis, req.MinBytes = 1000, 30_000, 1
			req.Topics = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{p}}}
			res, err := req.RequestWith(t.Context(), b)
			require.NoError(t, err)
			return len(res.Topics[0].Partitions[0].RecordBatches)
		},
	}
}

func grpcSession(t *testing.T, n *node) session {
	t.Helper()
	ctx, c := n.grpcClient(t)
	return session{
		write: func(key []byte) {
			_, _ = c.ProduceBatch(ctx, batchRequest(key))
		},
		read: func() int {
			res, err := c.ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t"})
			require.NoError(t, err)
			return len(res.GetRecordBatches())
		},
	}
}

func batchRequest(key []byte) *streamhousev1.ProduceBatchRequest {
	return &streamhousev1.ProduceBatchRequest{Topic: "t", Records: []*streamhousev1.Record{{Key: key, Value: []byte("value")}}}
}

func grpcStreamSession(t *testing.T, n *node) session {
	t.Helper()
	ctx, c := n.grpcClient(t)
	writes, err := c.ProduceStream(ctx)
	require.NoError(t, err)
	return session{
		write: func(key []byte) {
			write := &streamhousev1.ProduceStreamRequest_Batch{Batch: batchRequest(key)}
			require.NoError(t, writes.Send(&streamhousev1.ProduceStreamRequest{Write: write}))
			_, err := writes.Recv()
			require.NoError(t, err)
		},
		read: func() int {
			reads, err := c.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "t"})
			for err == nil {
				_, err = reads.Recv()
			}
			require.ErrorIs(t, err, io.EOF)
			return len("keyvalue")
		},
	}
}

func httpSession(t *testing.T, n *node) session {
	t.Helper()
	send := func(method, body string) {
		req, err := http.NewRequestWithContext(t.Context(), method, n.httpURL+"/api/v1/topics/t/records", strings.NewReader(body))
		require.NoError(t, err)
		req.Header.Set(streamhousev1.ClientIDHeader, "app-7")
		req.Header.Set("Content-Type", "application/json")
		res, err := http.DefaultClient.Do(req)
		require.NoError(t, err)
		_, err = io.Copy(io.Discard, res.Body)
		require.NoError(t, errors.Join(err, res.Body.Close()))
	}
	return session{
		write: func(key []byte) {
			if key == nil {
				send(http.MethodPost, `{"records":[{"value":"value"}]}`)
			} else {
				send(http.MethodPost, `{"records":[{"key":"key","value":"value"}]}`)
			}
		},
		read: func() int {
			send(http.MethodGet, "")
			return len("keyvalue")
		},
	}
}

func TestEveryProtocolCountsAndLogsItsClients(t *testing.T) {
	for name, open := range map[string]func(*testing.T, *node) session{
		"Kafka": kafkaSession, "gRPC": grpcSession, "gRPC streams": grpcStreamSession, "HTTP": httpSession,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t)
			s := open(t, n)
			s.write([]byte("key"))
			s.write(nil)
			readBytes := s.read()

			require.Equal(t, []string{"app-*@ANONYMOUS"}, slices.Collect(maps.Keys(n.clients())))
			c := n.clients()["app-*@ANONYMOUS"]
			totals := c.GetTotals()
			require.EqualValues(t, len("keyvalue"), totals.GetWrittenBytes())
			require.Equal(t, []int64{1, 1}, []int64{totals.GetWrittenRecords(), totals.GetWrittenBatches()})
			require.Equal(t, []int64{int64(readBytes), 1}, []int64{totals.GetReadBytes(), totals.GetReadRecords()})
			require.EqualValues(t, 3+strings.Count(n.logged(), "method=kafka/ApiVersions"), totals.GetRequests())
			require.EqualValues(t, 1, totals.GetErrors())
			require.Equal(t, "t", c.GetLastError().GetTopic())
			require.Len(t, c.GetSoftware(), 1)

			const fields = `method=\S+ client_id=app-7 software="[^"]+" user=ANONYMOUS host=\S+ topic=t `
			require.Regexp(t, `level=DEBUG msg=request logger=\w+ `+fields+`.*took=`, n.logged())
			require.Regexp(t, `level=INFO msg="request failed" logger=\w+ `+fields+`reason=\w+ error=".*key`, n.logged())
			require.Equal(t, 1, strings.Count(n.logged(), "level=INFO"))
		})
	}
}

func TestKafkaClientAppearsOnlyAsItsUser(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	require.NoError(t, n.broker.Auth().Admin().CreateUser(asOperator(t), "alice", true))
	require.NoError(t, n.broker.Auth().Admin().SetPassword(asOperator(t), "alice", "a long enough password"))
	b, c := n.kafkaBroker(t, kgo.SASL(scram.Auth{User: "alice", Pass: "a long enough password"}.AsSha256Mechanism()))
	_, err := b.Request(t.Context(), kmsg.NewPtrInitProducerIDRequest())
	require.NoError(t, err)
	require.Len(t, n.clients(), 1)
	alice := n.clients()["app-*@alice"]
	require.EqualValues(t, strings.Count(n.logged(), "method=kafka/"), alice.GetTotals().GetRequests())
	require.EqualValues(t, 1, alice.GetConnections())
	require.Equal(t, []int64{1, 1}, []int64{alice.GetTotals().GetNewConnections(), alice.GetTotals().GetNewProducers()})
	c.Close()
	require.Eventually(t, func() bool { return n.clients()["app-*@alice"].GetConnections() == 0 }, time.Minute, time.Millisecond)

	b, _ = n.kafkaBroker(t, kgo.SASL(scram.Auth{User: "alice", Pass: "wrong"}.AsSha256Mechanism()))
	_, err = b.Request(t.Context(), kmsg.NewPtrInitProducerIDRequest())
	require.Error(t, err)
	require.Len(t, n.clients(), 2)
	require.Equal(t, "UNAUTHENTICATED", n.clients()[clients.FailedLogins+"@"].GetLastError().GetReason())
}

func TestLookupCountsForItsTopic(t *testing.T) {
	t.Parallel()
	for protocol, lookUp := range map[string]func(n *node) error{
		"kafka": func(n *node) error {
			b, _ := n.kafkaBroker(t)
			req := kmsg.NewPtrMetadataRequest()
			req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("t")}}
			_, err := b.Request(t.Context(), req)
			return err
		},
		"grpc": func(n *node) error {
			ctx, c := n.grpcClient(t)
			_, err := c.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "t"})
			return err
		},
		"http": func(n *node) error {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.httpURL+"/api/v1/topics/t", nil)
			require.NoError(t, err)
			req.Header.Set(streamhousev1.ClientIDHeader, "app-7")
			res, err := http.DefaultClient.Do(req)
			require.NoError(t, err)
			return res.Body.Close()
		},
	} {
		n := startNode(t)
		require.NoError(t, lookUp(n), protocol)
		require.Eventually(t, func() bool {
			topics := n.clients()["app-*@ANONYMOUS"].GetTopics()
			return len(topics) == 1 && topics[0].GetLastRequestMs() > 0 && topics[0].GetLastReadMs() == 0
		}, time.Minute, time.Millisecond, protocol)
	}
}

func TestGoClientNamesItselfWithAnyClientID(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	c, err := goclient.New(goclient.Config{Addrs: []string{n.grpcAddr}, ClientID: " größe 100%41\n\xff"})
	require.NoError(t, err)
	for range 2 {
		_, err = goclient.NewAdmin(c).ListTopics(t.Context())
		require.NoError(t, err)
	}
	const name = " größe 100%41\n?@ANONYMOUS"
	got := n.clients()[name]
	require.Contains(t, got.GetSoftware()[0], "streamhouse-go")
	require.Equal(t, []int64{1, 1}, []int64{int64(got.GetConnections()), got.GetTotals().GetNewConnections()})
	require.NoError(t, c.Close())
	require.Eventually(t, func() bool { return n.clients()[name].GetConnections() == 0 }, time.Minute, time.Millisecond)
}

func TestTransactionCountsAsAWriteButNotAsANewProducer(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	ctx, c := n.grpcClient(t)
	initialized, err := c.InitTransactions(ctx, &streamhousev1.InitTransactionsRequest{
		Producer: &streamhousev1.InitTransactionsRequest_TransactionalId{TransactionalId: "id"},
	})
	require.NoError(t, err)
	_, err = c.CommitTransaction(ctx, &streamhousev1.CommitTransactionRequest{
		Producer: initialized.GetProducer(),
		Writes:   []*streamhousev1.TransactionWrite{{Topic: "t", Records: batchRequest([]byte("key")).GetRecords()}},
	})
	require.NoError(t, err)
	totals := n.clients()["app-*@ANONYMOUS"].GetTotals()
	require.Equal(t, []int64{int64(len("keyvalue")), 0}, []int64{totals.GetWrittenBytes(), totals.GetNewProducers()})
}
