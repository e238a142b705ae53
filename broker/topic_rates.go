package broker

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/charts"
)

type (
	// TopicRate is the recent traffic of a topic.
	TopicRate = charts.TopicRate
	// TopicRates holds the rates of all topics.
	TopicRates = charts.TopicRates
)

// TopicRates returns the current rates of all topics, and never nil. It checks no permission, so the caller must reveal
// only the rates of topics that its own caller may describe.
func (b *Broker) TopicRates(ctx context.Context) *TopicRates { return b.charts.TopicRates(ctx) }
