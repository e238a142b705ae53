package groupconfig

import "time"

// The limits on the session timeout of a member.
const (
	MinSessionTimeout = time.Second
	MaxSessionTimeout = 30 * time.Minute
)

const (
	minHeartbeatInterval = 100 * time.Millisecond
	// heartbeatsPerSession is roughly how many heartbeats can be lost before a session expires.
	heartbeatsPerSession = 6
	maxDefaultHeartbeat  = 3 * time.Second
)

// DefaultHeartbeat returns the heartbeat interval of a consumer group's member, unless the group configures one.
func DefaultHeartbeat(session time.Duration) time.Duration {
	return min(session/heartbeatsPerSession, maxDefaultHeartbeat)
}

// Consumer holds the timeouts of the KIP-848 members of a group, which cannot choose them themselves.
type Consumer struct {
	Session time.Duration
	// Heartbeat is the configured heartbeat interval, or 0 to let the coordinator choose one.
	Heartbeat time.Duration
}

// ConsumerOf interprets the configs of a consumer group.
func ConsumerOf(config map[string]string) Consumer {
	v := values(config)
	c := Consumer{Session: v.duration(ConsumerSessionTimeoutMs), Heartbeat: v.duration(ConsumerHeartbeatIntervalMs)}
	if c.Heartbeat >= c.Session { // possible after two concurrent changes that were each valid on their own
		c.Heartbeat = 0
	}
	return c
}

func (v values) duration(name string) time.Duration {
	return time.Duration(v.integer(name)) * time.Millisecond
}
