package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
)

// observeRequestVersions returns the versions of the Kafka requests that a node advertises.
func observeRequestVersions(t *testing.T, v *version) behavior {
	t.Helper()
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test", "1"
	res, err := req.RequestWith(callContext(t), v.connect(t))
	require.NoError(t, err)
	b := make(behavior)
	for _, k := range res.ApiKeys {
		for number := k.MinVersion; number <= k.MaxVersion; number++ {
			b[fmt.Sprintf("%s v%d", kmsg.NameForKey(k.ApiKey), number)] = true
		}
	}
	return b
}

// producerSteps are what an idempotent producer can do next. Like aiokafka, it does not reuse the sequence number of a
// rejected batch.
var producerSteps = []string{"valid", "large", "keyless", "resend", "skip"}

// observeProducers runs a new producer for each sequence of up to two steps. The producer then sends a valid batch, on the
// same connection or on a new one. The meaning of a batch is its offset in the producer's own topic.
func observeProducers(t *testing.T, v *version) behavior {
	t.Helper()
	beginnings := [][]string{nil}
	for _, first := range producerSteps {
		beginnings = append(beginnings, []string{first})
		for _, second := range producerSteps {
			beginnings = append(beginnings, []string{first, second})
		}
	}
	var topics []string
	for _, steps := range beginnings {
		topics = append(topics, strings.Join(append(steps, "valid"), "-"), strings.Join(append(steps, "reconnect", "valid"), "-"))
	}
	admin := v.connect(t)
	createTopics(t, admin, topics, kmsg.CreateTopicsRequestTopicConfig{Name: "max.message.bytes", Value: new("2000")},
		kmsg.CreateTopicsRequestTopicConfig{Name: "cleanup.policy", Value: new("compact")})
	v.cluster.Topic(topics[len(topics)-1]) // It waits until the shard knows the topics.
	var (
		mu    sync.Mutex
		b     = make(behavior)
		group errgroup.Group
	)
	for _, topic := range topics {
		cl, reconnected, id := v.connect(t), v.connect(t), newProducerID(t, admin)
		group.Go(func() error {
			sequence, batch := int32(0), singleRecordBatch(id, 0, "valid")
			for i, step := range strings.Split(topic, "-") {
				switch step {
				case "reconnect":
					cl = reconnected
					continue
				case "skip":
					sequence++
					continue
				case "resend":
					sequence = max(sequence, 1)
				default:
					batch = singleRecordBatch(id, sequence, step)
					sequence++
				}
				offset, err := v.produceWithRetries(t.Context(), cl.SeedBrokers()[0], topic, batch)
				if _, rejected := errors.AsType[*kerr.Error](err); rejected {
					continue
				}
				if err != nil {
					return fmt.Errorf("%s: %w", topic, err)
				}
				mu.Lock()
				b[fmt.Sprintf("step %d of %s", i+1, topic)] = offset
				mu.Unlock()
			}
			return nil
		})
	}
	require.NoError(t, group.Wait())
	return b
}

// produceWithRetries sends a batch, and repeats it after a retriable error. This version may take seconds to accept it. A
// release gets only a few attempts, because it may reject them all.
func (v *version) produceWithRetries(ctx context.Context, broker kmsg.Requestor, topic string, batch []byte) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	backoff := time.NewTicker(250 * time.Millisecond)
	defer backoff.Stop()
	attempts := 3
	if v.name == currentVersion {
		attempts = 80
	}
	for {
		offset, err := produceBatchTo(ctx, broker, topic, batch)
		if attempts--; attempts == 0 || !kerr.IsRetriable(err) {
			return offset, err
		}
		<-backoff.C
	}
}

// singleRecordBatch returns an idempotent producer's batch for a step of the kind valid, large or keyless.
func singleRecordBatch(producerID int64, sequence int32, kind string) []byte {
	r := kmsg.Record{Key: []byte("key"), Value: []byte(kind)}
	switch kind {
	case "large":
		r.Value = make([]byte, 5000)
	case "keyless":
		r.Key = nil
	}
	return encodeBatch(producerID, sequence, r)
}
