package txn

import (
	"log/slog"
	"time"
)

// DefaultIDRetention is how long an idle transactional id is kept by default, as in Kafka.
const DefaultIDRetention = 7 * 24 * time.Hour

// Config configures a Coordinator. Only IDRetention is optional.
type Config struct {
	// IDRetention is how long an idle transactional id is kept, unless it is evicted. The default is DefaultIDRetention.
	IDRetention time.Duration
	// FeatureLevel returns the feature level of the cluster.
	FeatureLevel func() uint32
	// OnEvicted receives the number of ids that the coordinator has just evicted.
	OnEvicted func(ids int)
	// Logger receives the coordinator's log.
	Logger *slog.Logger
}
