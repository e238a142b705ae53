package broker

import "context"

// TopicRate is the traffic of a topic per second, averaged over the last half minute and summed over the nodes.
type TopicRate struct {
	RecordsIn, BytesIn, RecordsOut float64
}

// TopicRates holds the rates of all topics. It is shared between callers and must not be modified.
type TopicRates struct {
	// MissingNodes lists the nodes whose traffic is not included.
	MissingNodes []string

	active map[string]TopicRate
	known  func(topic string) bool
}

// Of returns the rate of a topic. It returns false if the rate is unknown, because the nodes have just started or
// because the topic has no metrics of its own.
func (r *TopicRates) Of(topic string) (TopicRate, bool) {
	if rate, ok := r.active[topic]; ok {
		return rate, true
	}
	return TopicRate{}, r.known != nil && r.known(topic)
}

// TopicRates returns the current rates of all topics, and never nil. It checks no permission, so the caller must reveal
// only the rates of topics that its own caller may describe.
func (b *Broker) TopicRates(context.Context) *TopicRates { return &TopicRates{} }
