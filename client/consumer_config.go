package client

import (
	"cmp"
	"context"
	"time"
)

// Reset selects where a consumer starts reading when a partition has no committed offset, or when its offset is out of
// range. It corresponds to Kafka's auto.offset.reset.
type Reset string

// Reset policies.
const (
	// ResetEarliest reads from the log start offset, so that no retained record is skipped. It is the default.
	ResetEarliest Reset = "earliest"
	// ResetLatest reads from the end of the log, and so returns only new records.
	ResetLatest Reset = "latest"
	// ResetNone makes Poll return ErrNoOffset or ErrOffsetOutOfRange for the partition. The consumer stops reading the
	// partition until the application calls Seek.
	ResetNone Reset = "none"
)

// ConsumerConfig configures a [Consumer]. Exactly one of Topics and Partitions is required. For all other fields, the
// zero value selects the default.
type ConsumerConfig struct {
	// Group is the name of the consumer group. With Topics, the consumer joins the group and reads the partitions
	// assigned to it. With Partitions, the consumer does not join, but starts at the group's committed offsets and
	// commits to the group. Without a group, the consumer reads all the given topics or partitions and commits nothing.
	Group string
	// Topics lists 1 to 1,000 topics to read. A topic that does not exist yet is read once it is created.
	//
	// A group member learns of new partitions from its heartbeats. Any other consumer checks for them every
	// Config.MetadataMaxAge.
	Topics []string
	// Partitions lists specific partitions to read.
	//
	// With a Group, commits are not fenced, so two consumers of one partition overwrite each other's offsets. They fail
	// with ErrGroupNotEmpty while the group has members. Only commits keep such a group from expiring.
	Partitions []TopicPartition
	// InstanceID makes the consumer a static member, which can close and rejoin within its session timeout without a
	// rebalance. It must be unique within the group and have at most 255 bytes, without control characters.
	//
	// No consumer reads the partitions during a restart, which must take less than SessionTimeout. OnRevoked and
	// OnAssigned are still called. After a crash, the new consumer gets ErrInstanceInUse until the old session expires,
	// and then joins.
	InstanceID string
	// Reset selects where to read if there is no committed offset or the offset is out of range. The default is
	// ResetEarliest.
	Reset Reset
	// Start, if set, overrides Reset for partitions without a committed offset. See [AtTime] and [Last].
	Start Position
	// Isolation selects whether Poll returns the records of open and aborted transactions. The default is ReadCommitted.
	Isolation Isolation
	// ManualCommit disables automatic commits. By default, the records that Poll returns count as processed once Poll
	// is called again. The consumer commits processed records every AutoCommitInterval, before it releases a partition,
	// and in Close.
	//
	// With ManualCommit, nothing is committed when a partition is revoked or the consumer is closed, so commit in
	// OnRevoked and before Close.
	ManualCommit bool
	// AutoCommitInterval is the interval between automatic commits, from 1 ms to 1 h. The default is 1 s.
	AutoCommitInterval time.Duration
	// MaxPollRecords is the maximum number of records that one Poll returns. The default is 500.
	MaxPollRecords int
	// MaxPollBytes limits the total size of the keys, values and headers that one Poll returns. A larger record is
	// returned on its own. The default is no limit for a Consumer, and 4 MiB for a Transactor.
	MaxPollBytes int
	// MaxPollInterval is the maximum time between two calls to Poll, from 1 s to 24 h. A member that exceeds it leaves
	// the group, and its next Poll returns ErrMaxPollInterval. The default is 5 minutes.
	//
	// Time spent inside Poll does not count. A member must also release a revoked partition within this time, or the
	// coordinator removes it.
	MaxPollInterval time.Duration
	// SessionTimeout is how long the group waits for a member's heartbeat before it reassigns the member's partitions,
	// from 1 s to 30 minutes. The consumer sends about six heartbeats per session timeout. The default is 30 s.
	//
	// Heartbeats are at most 3 s apart. If none succeeds in time, the consumer calls OnLost and rejoins, and Poll
	// returns no error. The timeout must be longer than a leader election, which can take a few seconds.
	SessionTimeout time.Duration
	// FetchBytes is the maximum size of one response for a partition, and limits how much of a partition is fetched ahead
	// of Poll, from 1 KiB to 16 MiB. The default is 1 MiB for a response, and 4 MiB for a partition.
	FetchBytes int
	// FetchMaxWait is how long a node without new records may wait before it responds, from 1 ms to 60 s. The default
	// is 5 s. The consumer checks for a new leader if the node is half a second late, and uses another node if it is 5 s
	// late. A node that supports streams sends a heartbeat at least once a second, so the check starts after 2 s of
	// silence at the latest. While other data arrives on the connection, as on a slow link, the consumer waits for the
	// stream's next response for up to six times the sum of FetchMaxWait and 5 s.
	//
	// A single read, as from a slow object store, may take FetchMaxWait and 5 s. The consumer then retries it.
	//
	// The node sends a record as soon as it arrives, so a long wait adds no latency.
	FetchMaxWait time.Duration
	// PrefetchBytes limits the size of the records fetched ahead of Poll, measured as received over the network.
	// Responses in flight do not count toward the limit. They can add about PrefetchBytes in total, and one response for
	// each node. With nodes that are too old for streams, they can add up to 64 KiB per partition. The default is 32 MiB.
	PrefetchBytes int
	// OnAssigned, OnRevoked and OnLost are optional rebalance callbacks. They run inside Poll or Close.
	//
	// OnAssigned receives newly assigned partitions. OnRevoked receives partitions that the member is about to release.
	// The member can still commit their offsets, and no other member gets them until the callback returns. OnLost
	// receives partitions that the member no longer owns, whose offsets can no longer be committed.
	//
	// A callback may call any Consumer method except Poll and Close. The callback's context expires after
	// Config.RequestTimeout. Canceling the context passed to Poll does not cancel it.
	//
	// Every partition that leaves the member is passed to either OnRevoked or OnLost. The member releases revoked
	// partitions even if a commit in OnRevoked has failed. With automatic commits, it keeps them, without returning
	// their records, until the group has stored or rejected their offsets.
	OnAssigned, OnRevoked, OnLost func(context.Context, []TopicPartition)
	// Output configures the records that a [Transactor] writes. A Consumer ignores it.
	Output OutputConfig
}

const (
	minFetchBytes       = 1 << 10
	maxFetchBytes       = 16 << 20
	maxFetchWait        = time.Minute
	minSessionTimeout   = time.Second
	maxSessionTimeout   = 30 * time.Minute
	minPollInterval     = time.Second
	maxPollInterval     = 24 * time.Hour
	maxSubscribedTopics = 1000
)

// Validate returns a [*ConfigError] for the first invalid field, or nil.
func (c ConsumerConfig) Validate() error {
	switch {
	case len(c.Topics) == 0 && len(c.Partitions) == 0:
		return configError("Topics", "either Topics or Partitions must be set")
	case len(c.Topics) > 0 && len(c.Partitions) > 0:
		return configError("Partitions", "cannot be combined with Topics")
	case len(c.Topics) > maxSubscribedTopics:
		return configError("Topics", "got %d topics; must be at most %d", len(c.Topics), maxSubscribedTopics)
	case c.InstanceID != "" && !c.joinsGroup():
		return configError("InstanceID", "requires Group and Topics")
	case c.Reset != "" && c.Reset != ResetEarliest && c.Reset != ResetLatest && c.Reset != ResetNone:
		return configError("Reset", "%q must be earliest, latest or none", c.Reset)
	case c.Isolation != ReadCommitted && c.Isolation != ReadUncommitted:
		return configError("Isolation", "got %d; must be ReadCommitted or ReadUncommitted", c.Isolation)
	case c.MaxPollRecords < 0:
		return configError("MaxPollRecords", "got %d; must not be negative", c.MaxPollRecords)
	case c.MaxPollBytes < 0:
		return configError("MaxPollBytes", "got %d; must not be negative", c.MaxPollBytes)
	case c.FetchBytes != 0 && (c.FetchBytes < minFetchBytes || c.FetchBytes > maxFetchBytes):
		return configError("FetchBytes", "got %d; must be between %d and %d", c.FetchBytes, minFetchBytes, maxFetchBytes)
	case c.PrefetchBytes < 0:
		return configError("PrefetchBytes", "got %d; must not be negative", c.PrefetchBytes)
	}
	for _, d := range []struct {
		field               string
		value, lower, upper time.Duration
	}{
		{"AutoCommitInterval", c.AutoCommitInterval, time.Millisecond, time.Hour},
		{"MaxPollInterval", c.MaxPollInterval, minPollInterval, maxPollInterval},
		{"SessionTimeout", c.SessionTimeout, minSessionTimeout, maxSessionTimeout},
		{"FetchMaxWait", c.FetchMaxWait, time.Millisecond, maxFetchWait},
	} {
		if d.value != 0 && (d.value < d.lower || d.value > d.upper) {
			return configError(d.field, "got %s; must be between %s and %s", d.value, d.lower, d.upper)
		}
	}
	return nil
}

// joinsGroup reports whether the consumer is a group member.
func (c ConsumerConfig) joinsGroup() bool { return c.Group != "" && len(c.Topics) > 0 }

func (c ConsumerConfig) withDefaults() ConsumerConfig {
	c.Reset = cmp.Or(c.Reset, ResetEarliest)
	c.AutoCommitInterval = cmp.Or(c.AutoCommitInterval, time.Second)
	c.MaxPollRecords = cmp.Or(c.MaxPollRecords, 500)
	c.MaxPollInterval = cmp.Or(c.MaxPollInterval, 5*time.Minute)
	c.SessionTimeout = cmp.Or(c.SessionTimeout, 30*time.Second)
	c.FetchMaxWait = cmp.Or(c.FetchMaxWait, 5*time.Second)
	c.PrefetchBytes = cmp.Or(c.PrefetchBytes, 32<<20)
	return c
}
