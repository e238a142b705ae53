package mirror

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// reservedLogInterval limits the warnings about reserved names, because clients keep retrying.
const reservedLogInterval = time.Minute

// Reserve returns the names that must not be created automatically, because a mirror selects a topic of that name at
// its source, and never replaces a topic. It creates their copies now, so that a consumer finds them, and a producer
// gets a rejection that names the mirror.
//
// A source that does not respond reserves nothing, or its outage would stop local producers. If it has the name after
// all, or gains it later, the mirror's checks report the conflict.
func (c *Controller) Reserve(ctx context.Context, names []string) map[string]bool {
	reserved := make(map[string]bool)
	for _, m := range c.meta.View().Mirrors() {
		selected := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
			return m.Finished || reserved[name] || fsm.ValidateName(name) != nil || !m.Topics.MatchTopic(name) ||
				slices.Contains(m.DeletedTopics, name)
		})
		if len(selected) == 0 {
			continue
		}
		for _, name := range c.copyIfAtSource(ctx, m, selected) {
			reserved[name] = true
			if _, copied := c.meta.View().Topic(name); !copied {
				c.logReserved(ctx, m, name)
			}
		}
	}
	return reserved
}

// copyIfAtSource returns the names that a mirror's source has. Unless the mirror is paused, it creates their copies.
func (c *Controller) copyIfAtSource(ctx context.Context, m *fsm.Mirror, names []string) []string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	client, err := c.cfg.Sources.Get(m)
	var listing *source.Metadata
	if err == nil {
		listing, err = client.Metadata(ctx, names...)
	}
	if err != nil {
		if c.mayLogReserved() {
			c.log.WarnContext(ctx, "failed to query a mirror's source for a topic that a client creates automatically; creating it here",
				"mirror", m.Name, "topic", names[0], "error", err)
		}
		return nil
	}
	maps.DeleteFunc(listing.Topics, func(_ string, theirs source.Topic) bool {
		exists := theirs.Err == nil || errors.Is(theirs.Err, kerr.LeaderNotAvailable) // The source is just creating it.
		return !exists || !selects(m, theirs)
	})
	if len(listing.Topics) > 0 && isActive(m) {
		_, _ = c.syncTopics(ctx, client, m, listing) // The next round of discovery retries, and reports the error.
	}
	return slices.Sorted(maps.Keys(listing.Topics))
}

func (c *Controller) logReserved(ctx context.Context, m *fsm.Mirror, name string) {
	if c.mayLogReserved() {
		c.log.WarnContext(ctx, "rejected the automatic creation of a topic that a mirror has yet to copy; resume the mirror or exclude the topic",
			"mirror", m.Name, "topic", name)
	}
}

func (c *Controller) mayLogReserved() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.reservedLoggedAt) < reservedLogInterval {
		return false
	}
	c.reservedLoggedAt = time.Now()
	return true
}
