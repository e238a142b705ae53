package grpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestNodeRejectsClientsOfOtherClusters(t *testing.T) {
	c := newCluster(t, Config{ClusterID: "PROD"})
	produce := func(expected ...string) ([]string, error) {
		var trailer metadata.MD
		ctx := metadata.NewOutgoingContext(t.Context(), metadata.MD{streamhousev1.ClusterIDHeader: expected})
		_, err := c.client.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "t", Record: &streamhousev1.Record{}}, grpc.Trailer(&trailer))
		return trailer[streamhousev1.ClusterIDHeader], grpcserver.FromStatus(err, true)
	}
	named, err := produce("STAGING")
	brokertest.RequireReason(t, reason.WrongCluster, err)
	require.Empty(t, named)
	require.Empty(t, c.values(t))
	require.LessOrEqual(t, c.counterValue(t, producerErrors, "unavailable", ""), 0.0, "the error is not this cluster's")

	named, err = produce()
	require.NoError(t, err)
	require.Equal(t, []string{"PROD"}, named)
	_, err = produce("prod")
	require.NoError(t, err)
}

// values returns the values in the topic t.
func (c *cluster) values(t *testing.T) (values []string) {
	t.Helper()
	res, err := c.client.Consume(t.Context(), &streamhousev1.ConsumeRequest{Topic: "t"})
	require.NoError(t, err)
	for _, r := range res.GetRecords() {
		values = append(values, string(r.GetValue()))
	}
	return values
}

// reusedAddress is a network in which every address leads to the same one of two clusters. It also collects a log.
type reusedAddress struct {
	prod, staging *cluster

	mu    sync.Mutex
	owner *cluster
	conns []net.Conn
	log   strings.Builder
}

func newReusedAddress(t *testing.T) *reusedAddress {
	t.Helper()
	a := &reusedAddress{prod: newCluster(t, Config{ClusterID: "PROD"}), staging: newCluster(t, Config{ClusterID: "STAGING"})}
	a.owner = a.prod
	return a
}

func (a *reusedAddress) dial(ctx context.Context, _ string) (net.Conn, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	conn, err := a.owner.socket.DialContext(ctx)
	if err == nil {
		a.conns = append(a.conns, conn)
	}
	return conn, err
}

// leadTo sends new connections to a cluster, as a change of a DNS record does.
func (a *reusedAddress) leadTo(c *cluster) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.owner = c
}

// restartAs also closes the existing connections.
func (a *reusedAddress) restartAs(c *cluster) {
	synctest.Wait()
	a.mu.Lock()
	for _, conn := range a.conns {
		_ = conn.Close()
	}
	a.owner, a.conns = c, nil
	a.mu.Unlock()
	synctest.Wait()
}

func (a *reusedAddress) Write(line []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.Write(line)
}

func (a *reusedAddress) logged() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.log.String()
}

func (a *reusedAddress) connect(t *testing.T, clusterID string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{ClusterID: clusterID, Dial: a.dial, Logger: slog.New(slog.NewTextHandler(a, nil))})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func newWriter(t *testing.T, c *client.Client) (write func(value string) error) {
	t.Helper()
	p, err := client.NewProducer(c, client.ProducerConfig{DeliveryTimeout: 20 * time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close(context.Background()) })
	return func(value string) error {
		return p.ProduceSync(t.Context(), &client.Record{Topic: "t", Value: []byte(value)})
	}
}

func TestProducerStaysOutOfOtherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newReusedAddress(t)
		write := newWriter(t, a.connect(t, ""))
		require.NoError(t, write("before"))

		a.restartAs(a.staging)
		err := write("failed")
		require.ErrorContains(t, err, "is not a node of cluster PROD")
		require.NotErrorIs(t, err, client.ErrOutcomeUnknown)
		require.Contains(t, a.logged(), "found another cluster")

		time.AfterFunc(5*time.Second, func() { a.leadTo(a.prod) })
		require.NoError(t, write("after"))
		require.Equal(t, []string{"before", "after"}, a.prod.values(t))
		require.Empty(t, a.staging.values(t))
	})
}

func TestConsumersAndAdminsStayOutOfOtherCluster(t *testing.T) {
	// Each function returns what it has found, and tries until ctx is done.
	for name, find := range map[string]func(*testing.T, context.Context, *client.Client) (string, error){
		"consumer": func(t *testing.T, ctx context.Context, c *client.Client) (string, error) {
			t.Helper()
			r, err := client.NewConsumer(c, client.ConsumerConfig{Topics: []string{"t"}})
			require.NoError(t, err)
			defer func() { _ = r.Close(ctx) }()
			records, err := r.Poll(ctx)
			if err != nil {
				return "", err
			}
			return string(records[0].Value), nil
		},
		"worker": func(t *testing.T, ctx context.Context, c *client.Client) (found string, err error) {
			t.Helper()
			w, err := client.NewWorker(c, client.WorkerConfig{Queue: "q", StopAfter: 1})
			require.NoError(t, err)
			err = w.Run(ctx, func(_ context.Context, d client.Delivery) error { found = string(d.Value); return nil })
			return found, errors.Join(err, ctx.Err())
		},
		"admin": func(_ *testing.T, ctx context.Context, c *client.Client) (string, error) {
			_, err := client.NewAdmin(c).DescribeTopic(ctx, "prod")
			if errors.Is(err, client.ErrTopicNotFound) {
				return "staging", nil
			}
			return "prod", err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newReusedAddress(t)
				for value, c := range map[string]*cluster{"prod": a.prod, "staging": a.staging} {
					c.meta.CreateQueue(t, "q", nil, "t")
					c.meta.CreateTopic(t, value, 1, nil)
					_, err := c.client.Produce(t.Context(), &streamhousev1.ProduceRequest{Topic: "t", Record: &streamhousev1.Record{Value: []byte(value)}})
					require.NoError(t, err)
				}
				c := a.connect(t, "")
				_, err := client.NewAdmin(c).ListTopics(t.Context())
				require.NoError(t, err)

				a.restartAs(a.staging)
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
				defer cancel()
				_, err = find(t, ctx, c)
				require.Error(t, err)
				require.Equal(t, 1, strings.Count(a.logged(), "found another cluster"))

				a.leadTo(a.prod)
				<-time.After(2 * time.Second) // The client leaves the address alone for a while.
				found, err := find(t, t.Context(), c)
				require.NoError(t, err)
				require.Equal(t, "prod", found)
			})
		})
	}
}

func TestClusterIDSelectsTheCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newReusedAddress(t)
		_, err := client.NewAdmin(a.connect(t, "STAGING")).CreateTopic(t.Context(), "new", 1, nil)
		require.ErrorIs(t, err, client.ErrWrongCluster)
		anyCluster := client.NewAdmin(a.connect(t, client.AnyCluster))
		_, err = anyCluster.DescribeTopic(t.Context(), "new")
		require.ErrorIs(t, err, client.ErrTopicNotFound)

		a.restartAs(a.staging)
		a.staging.meta.CreateTopic(t, "new", 1, nil)
		for _, admin := range []*client.Admin{anyCluster, client.NewAdmin(a.connect(t, "")), client.NewAdmin(a.connect(t, "STAGING"))} {
			_, err = admin.DescribeTopic(t.Context(), "new")
			require.NoError(t, err)
		}
	})
}
