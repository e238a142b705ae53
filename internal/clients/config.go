package clients

import (
	"cmp"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

// Config configures a Table. All fields are optional.
type Config struct {
	// NodeID names this node in events.
	NodeID string
	// Topic returns the topic with the given name, or false if there is none. It must not block. If it is nil, every
	// topic exists.
	Topic func(name string) (Topic, bool)
	// TopicName returns the current name of the topic with the given id, which is empty while the topic is in the trash.
	// It returns false once the topic is permanently deleted. It must not block. If it is nil, no topic changes its name.
	TopicName func(id uint64) (name string, stored bool)
	// Nodes returns the ids of the cluster's nodes. It must not block.
	Nodes func() []string
	// FindingDelay is how long a condition must hold to start a finding, and be absent to end it. The default is three
	// minutes.
	FindingDelay time.Duration
	// Metrics selects the names of the clients that have their own metric series. The zero value exports no series by
	// client.
	Metrics    topiclabel.Filter
	Events     *events.Log
	Registerer prometheus.Registerer
}

// Topic identifies a topic that exists.
type Topic struct {
	// Name is the metadata's own string. The table shares it, so long names take none of the table's memory.
	Name string
	// ID differs between two topics that had the same name, and stays the same when a topic is restored.
	ID uint64
}

func (c *Config) setDefaults() {
	c.FindingDelay = cmp.Or(c.FindingDelay, 3*time.Minute)
	if c.Topic == nil {
		c.Topic = func(name string) (Topic, bool) { return Topic{Name: strings.Clone(name)}, true }
	}
}
