package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func getBalance(ctx context.Context, n *harness.Node) (*streamhousev1.GetBalanceResponse, error) {
	return streamhousev1.NewScalingServiceClient(n.Conn).GetBalance(ctx, &streamhousev1.GetBalanceRequest{})
}

// Every node reports the traffic of a partition, whichever protocol and whichever node its clients use.
func TestLoadIncludesEveryProtocol(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"balance-interval": "5s", "http-api": "true"})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitReady(syncTimeout)
	value := strings.Repeat("x", 1000)
	writeGRPC := func(ctx context.Context, topic string) (int64, error) {
		return produce(ctx, c.Nodes[0], topic, 0, value, streamhousev1.Acks_ACKS_UNSPECIFIED)
	}
	for _, topic := range []string{"grpc", "http", "kafka"} {
		c.CreateTopic(topic, 1, nil)
	}
	kafka := newKafkaClient(t, kafkaAddrs, kgo.ConsumeTopics("kafka"), kgo.DefaultProduceTopic("kafka"))
	for topic, writeAndRead := range map[string]func(context.Context) error{
		"grpc": func(ctx context.Context) error {
			offset, err := writeGRPC(ctx, "grpc")
			if err == nil {
				_, err = consume(ctx, c.Nodes[1], "grpc", 0, offset, time.Second)
			}
			return err
		},
		"http": func(ctx context.Context) error {
			_, err := writeGRPC(ctx, "http")
			httpGet(t, c.Nodes[1].URL("/api/v1/topics/http/records"), harness.ClientTLS(), "") //nolint:contextcheck // the helper has its own timeout
			return err
		},
		"kafka": func(ctx context.Context) error {
			if err := kafka.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
				return err
			}
			return kafka.PollFetches(ctx).Err()
		},
	} {
		harness.Eventually(t, syncTimeout, "the load includes "+topic, func(ctx context.Context) error {
			if err := writeAndRead(ctx); err != nil {
				return err
			}
			for _, n := range c.Nodes {
				res, err := getBalance(ctx, n)
				if err != nil {
					return err
				}
				if traffic := topicTraffic(res, topic); traffic.GetInBytesPerSecond() == 0 || traffic.GetOutBytesPerSecond() == 0 {
					return fmt.Errorf("%s reports the traffic {%v}", n.ID, traffic)
				}
			}
			return nil
		})
	}
}

// topicTraffic returns the traffic of the first reported partition of a topic, or nil.
func topicTraffic(res *streamhousev1.GetBalanceResponse, topic string) *streamhousev1.Traffic {
	for _, s := range res.GetShards() {
		for _, p := range s.GetBusiest() {
			if p.GetTopic() == topic {
				return p.GetTraffic()
			}
		}
	}
	return nil
}
