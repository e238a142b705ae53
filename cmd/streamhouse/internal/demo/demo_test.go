package demo

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// Over a day, the slow partition is always between minDelay and maxDelay behind, and its backlog does not grow.
func TestSlowPartitionStaysWithinItsDelays(t *testing.T) {
	start := time.Now()
	m := &member{group: group{slow: 4}, start: start}
	var shortest, longest time.Duration = time.Hour, 0
	for now := start.Add(-historyLength); now.Before(start.Add(24 * time.Hour)); now = now.Add(10 * time.Second) {
		done := m.process([]client.Record{{Partition: 0, Timestamp: now}, {Partition: 4, Timestamp: now}}, now)
		require.NotEmpty(t, done, "the other partition is never late")
		if now.After(start) {
			lag := now.Sub(m.waiting[0].Timestamp)
			shortest, longest = min(shortest, lag), max(longest, lag)
		}
	}
	require.InDelta(t, minDelay, shortest, float64(10*time.Second))
	require.InDelta(t, maxDelay, longest, float64(10*time.Second))
}

func TestPaymentsFitTheirSchemas(t *testing.T) {
	var versions []schema.Schema
	for _, text := range paymentSchemas {
		parsed, err := languages.Parse(schema.Avro, schema.Source{Text: text})
		require.NoError(t, err)
		versions = append(versions, parsed)
	}
	problems, err := versions[1].CanRead(versions[0])
	require.NoError(t, err)
	require.Empty(t, problems)
	g := generator{paymentIDs: []int32{1, 2}}
	for range 100 {
		id, payload, err := schema.Split(g.payment(time.Now()).Value, nil)
		require.NoError(t, err)
		require.NoError(t, versions[id.ID-1].Validate(payload))
	}
}

func TestOrdersAreNumberedJSON(t *testing.T) {
	g := generator{orders: 42}
	require.Equal(t, "order-1042", string(g.order(time.Now()).Key))
	for range 100 {
		value := g.order(time.Now()).Value
		require.True(t, json.Valid(value), string(value))
	}
}
