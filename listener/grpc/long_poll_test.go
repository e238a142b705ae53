package grpc

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestIdleLongPollsReturnNothing(t *testing.T) {
	polls := map[string]func(context.Context, *cluster, time.Duration) error{
		"Consume": func(ctx context.Context, c *cluster, wait time.Duration) error {
			_, err := c.client.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "t", MaxWait: durationpb.New(wait)})
			return err
		},
		"ConsumeRecordBatches": func(ctx context.Context, c *cluster, wait time.Duration) error {
			_, err := c.client.ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{Topic: "t", MaxWait: durationpb.New(wait)})
			return err
		},
		"Receive": func(ctx context.Context, c *cluster, wait time.Duration) error {
			req := &streamhousev1.ReceiveRequest{Queue: "q", MaxWaitMs: wait.Milliseconds()}
			_, err := streamhousev1.NewQueueServiceClient(c.conn).Receive(ctx, req)
			return err
		},
	}
	for name, poll := range polls {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, Config{})
				c.meta.CreateQueue(t, "q", nil, "t")
				longest := fetch.MaxWait
				if name == "Receive" {
					longest = 20 * time.Second
				}
				started := time.Now()
				require.NoError(t, poll(t.Context(), c, longest), "without a deadline")
				require.GreaterOrEqual(t, time.Since(started), longest)

				for _, timeout := range []time.Duration{100 * time.Millisecond, 7 * time.Second, longest} {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					started = time.Now()
					require.NoError(t, poll(ctx, c, longest), "with a deadline in %s", timeout)
					require.Greater(t, time.Since(started), timeout/2)
					cancel()
				}
			})
		})
	}
}

func TestIdleStreamAtItsDeadlineIsNoOutage(t *testing.T) {
	for _, timeout := range []time.Duration{time.Second, 7 * time.Second, 10 * time.Second, time.Minute, 100 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, Config{})
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			stream, err := c.client.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: "t", Follow: true})
			for err == nil {
				_, err = stream.Recv()
			}
			require.Equal(t, codes.DeadlineExceeded, status.Code(err), "%s", err)
			synctest.Wait()
			require.LessOrEqual(t, c.counterValue(t, "streamhouse_consumer_errors_total", "", "unavailable", "t"), 0.0)
		})
	}
}

func TestStreamsSearchForALeaderAsLongAsOtherRequests(t *testing.T) {
	for _, tt := range []struct{ replicas, follow bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f, topic := newTopicFixture(t, tt.replicas, 1)
				f.Store(t, topic.PartitionIDs[0], "a")
				s := f.Shards[0]
				leader := s.LeaderID
				// read returns at the first response that the leader has confirmed, or at the end of the stream.
				read := func() error {
					s.Set(func() { s.LeaderID = "" })
					req := &streamhousev1.ConsumeStreamRequest{Topic: "t", Offset: 1, Follow: tt.follow}
					return f.consumeStream(t.Context(), req, func(*streamhousev1.ConsumeStreamResponse) error { return fetch.ErrDone })
				}
				time.AfterFunc(routing.DefaultDeadline-time.Second, func() { s.Set(func() { s.LeaderID = leader }) })
				require.NoError(t, read())

				started := time.Now()
				brokertest.RequireReason(t, reason.NoLeader, read())
				require.WithinRange(t, time.Now(), started.Add(routing.DefaultDeadline), started.Add(routing.DefaultDeadline+2*routing.LeaderTimeout))

				time.AfterFunc(20*time.Second, f.broker.Reader().EndPolls)
				started = time.Now()
				brokertest.RequireReason(t, reason.ShuttingDown, read())
				require.Equal(t, 20*time.Second, time.Since(started))
			})
		})
	}
}
