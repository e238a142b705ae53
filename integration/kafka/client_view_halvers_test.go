package kafka_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// sourceTopic is the topic that all halvers read.
const sourceTopic = "payments"

// halver is an application that copies the first half of each value of sourceTopic to a topic of its own. It therefore
// reads and writes known amounts that differ. It keeps running if it loses a permission.
type halver struct {
	// name is the client id. No other name contains it, and it contains no other name.
	name               string
	user, topic, group string
	token              string
}

// newHalver creates the user and the topic of a halver.
func (c *securedCluster) newHalver(t *testing.T, name string, number int) halver {
	t.Helper()
	h := halver{name: name, user: fmt.Sprint("team", number), topic: fmt.Sprint("halves", number), group: fmt.Sprint("readers", number)}
	c.CreateTopic(h.topic, 1, nil)
	h.token = c.createUser(t, h.user, "read topic "+sourceTopic, "write topic "+h.topic, "read group "+h.group)
	return h
}

func half(value []byte) []byte { return value[:len(value)/2] }

// javaSettings returns the settings with which a Java client logs in.
func (c *securedCluster) javaSettings(user, token string) string {
	return fmt.Sprintf("bootstrap.servers=%s\nsecurity.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location=%s\n"+
		"sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username=%q password=%q;\n",
		strings.Join(c.addrs, ","), c.UserFiles().CA, user, token)
}

// startWithSettings starts a program whose first argument is a file of settings.
func startWithSettings(t *testing.T, name string, command []string, settings string, args ...string) *harness.Process {
	t.Helper()
	return harness.Start(t, harness.Command{
		Name: name, Path: command[0], LogPath: filepath.Join(t.ArtifactDir(), name+".log"),
		Args: slices.Concat(command[1:], []string{writeTempFile(t, name+".properties", settings)}, args),
	})
}

func (h halver) startProgram(t *testing.T, command []string, login string) {
	t.Helper()
	settings := fmt.Sprintf("%sclient.id=%s\ngroup.id=%s\nauto.offset.reset=earliest\n", login, h.name, h.group)
	startWithSettings(t, h.name, command, settings, sourceTopic, h.topic)
}

func (c *securedCluster) startJavaHalver(t *testing.T, h halver) {
	t.Helper()
	h.startProgram(t, c.java, c.javaSettings(h.user, h.token))
}

func (c *securedCluster) startLibrdkafkaHalver(t *testing.T, h halver) {
	t.Helper()
	h.startProgram(t, c.librdkafka, fmt.Sprintf(
		"bootstrap.servers=%s\nsecurity.protocol=sasl_ssl\nssl.ca.location=%s\nsasl.mechanism=PLAIN\nsasl.username=%s\nsasl.password=%s\n",
		strings.Join(c.addrs, ","), c.UserFiles().CA, h.user, h.token))
}

// keepCalling calls f until the test ends, with a backoff after each error. It logs an error unless it is a repetition.
func keepCalling(t *testing.T, name string, f func(ctx context.Context) error) {
	t.Helper()
	var previous string
	repeat(t, func(int) {
		if err := f(t.Context()); err != nil && pause.For(t.Context(), 500*time.Millisecond) == nil && err.Error() != previous {
			previous = err.Error()
			t.Logf("%s: %s", name, previous)
		}
	})
}

// kgoAs returns a franz-go client that logs in with a certificate.
func (c *securedCluster) kgoAs(t *testing.T, user, name string, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	return c.kgo(t, append(opts, kgo.ClientID(name), kgo.DialTLSConfig(harness.TLSOfUser(user)))...)
}

func (c *securedCluster) startFranzHalver(t *testing.T, h halver) {
	t.Helper()
	cl := c.kgoAs(t, h.user, h.name, kgo.ConsumerGroup(h.group), kgo.ConsumeTopics(sourceTopic), kgo.MetadataMinAge(100*time.Millisecond))
	keepCalling(t, h.name, func(ctx context.Context) error {
		fetches := cl.PollFetches(ctx)
		for r := range fetches.RecordsAll() {
			if err := cl.ProduceSync(ctx, &kgo.Record{Topic: h.topic, Value: half(r.Value)}).FirstErr(); err != nil {
				return err
			}
		}
		return fetches.Err()
	})
}

func (c *securedCluster) startSaramaHalver(t *testing.T, h halver) {
	t.Helper()
	c.startSaramaHalverWith(t, h, sarama.NewConfig())
}

// startOldHalver starts a client that sends no ApiVersions request, and so names no software.
func (c *securedCluster) startOldHalver(t *testing.T, h halver) {
	t.Helper()
	cfg := sarama.NewConfig()
	cfg.Version, cfg.ApiVersionsRequest = sarama.V1_0_0_0, false
	c.startSaramaHalverWith(t, h, cfg)
}

func (c *securedCluster) startSaramaHalverWith(t *testing.T, h halver, cfg *sarama.Config) {
	t.Helper()
	cfg.ClientID, cfg.Producer.Return.Successes, cfg.Consumer.Offsets.Initial = h.name, true, sarama.OffsetOldest
	cfg.Consumer.Retry.Backoff = 100 * time.Millisecond
	cfg.Net.TLS.Enable, cfg.Net.TLS.Config = true, harness.TLSOf(nil)
	cfg.Net.SASL.Enable, cfg.Net.SASL.User, cfg.Net.SASL.Password = true, h.user, h.token
	producer, err := sarama.NewSyncProducer(c.addrs, cfg)
	require.NoError(t, err)
	group, err := sarama.NewConsumerGroup(c.addrs, h.group, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = group.Close(), producer.Close() }) // They fail after the loss of a permission.
	keepCalling(t, h.name, func(ctx context.Context) error {
		return group.Consume(ctx, []string{sourceTopic}, &saramaHalver{producer: producer, topic: h.topic})
	})
}

type saramaHalver struct {
	saramaHandler
	producer sarama.SyncProducer
	topic    string
}

func (h *saramaHalver) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		if _, _, err := h.producer.SendMessage(&sarama.ProducerMessage{Topic: h.topic, Value: sarama.ByteEncoder(half(m.Value))}); err != nil {
			return err
		}
		s.MarkMessage(m, "")
	}
	return nil
}

func (c *securedCluster) startNativeHalver(t *testing.T, h halver) {
	t.Helper()
	cl := c.Client(client.Config{ClientID: h.name, TLS: harness.TLSOf(nil), Token: h.token})
	producer, err := client.NewProducer(cl, client.ProducerConfig{})
	require.NoError(t, err)
	consumer, err := client.NewConsumer(cl, client.ConsumerConfig{Group: h.group, Topics: []string{sourceTopic}})
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = consumer.Close(t.Context()), producer.Close(t.Context()) }) // The context has ended.
	keepCalling(t, h.name, func(ctx context.Context) error {
		records, err := consumer.Poll(ctx)
		for _, r := range records {
			if err := producer.ProduceSync(ctx, &client.Record{Topic: h.topic, Value: half(r.Value)}); err != nil {
				return err
			}
		}
		return err
	})
}

// curl sends a request to a node's HTTP API, and returns the body of the response. A body makes it a POST.
func (c *securedCluster) curl(ctx context.Context, n *harness.Node, token, path string, body []byte, args ...string) ([]byte, error) {
	args = append(args, "-sS", "--fail-with-body", "--cacert", c.UserFiles().CA, "--oauth2-bearer", token, n.URL("/api/v1"+path))
	if body != nil {
		args = append(args, "--data-binary", "@-")
	}
	cmd := exec.CommandContext(ctx, "curl", args...)
	cmd.Stdin = bytes.NewReader(body)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("curl %s: %w: %s", path, err, out)
	}
	return out, err
}

// startCurlHalver sends its requests to all nodes in turn, so that most of them are forwarded.
func (c *securedCluster) startCurlHalver(t *testing.T, h halver) {
	t.Helper()
	type record struct {
		Value []byte `json:"value_base64"`
	}
	var offset, turn int
	keepCalling(t, h.name, func(ctx context.Context) error {
		turn++
		n := c.Nodes[turn%len(c.Nodes)]
		body, err := c.curl(ctx, n, h.token, fmt.Sprintf("/topics/%s/records?partition=0&offset=%d&wait_ms=500", sourceTopic, offset), nil)
		if err != nil {
			return err
		}
		var page struct {
			Records []record `json:"records"`
		}
		if err := json.Unmarshal(body, &page); err != nil || len(page.Records) == 0 {
			return err
		}
		for i, r := range page.Records {
			page.Records[i].Value = half(r.Value)
		}
		if body, err = json.Marshal(page); err != nil {
			return err
		}
		if _, err := c.curl(ctx, n, h.token, "/topics/"+h.topic+"/records", body); err != nil {
			return err
		}
		offset += len(page.Records)
		return nil
	})
}
