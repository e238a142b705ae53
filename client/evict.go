package client

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc/connectivity"
)

// An application can outlive any number of nodes and topics, so clients and producers evict those that they no longer use.
const (
	// evictionInterval is the shortest time between two evictions. What was used in between stays.
	evictionInterval = time.Hour
	// keptTopics is the number of topics up to which none is evicted. The cached metadata lets a producer buffer the
	// records of a rarely used topic while the cluster is unavailable.
	keptTopics = 1000
)

// evictIfDue must follow a successful request for metadata, so that an outage does not make the client forget all nodes.
func (c *Client) evictIfDue() {
	var unused []*conn
	c.mu.Lock()
	if !c.closed && time.Since(c.evictedAt) >= evictionInterval {
		c.evictedAt, unused = time.Now(), c.evictNodesLocked()
		if len(c.topics) > keptTopics {
			maps.DeleteFunc(c.topics, func(_ string, t *topicMeta) bool { // Any use would have refreshed it.
				return time.Since(t.fetchedAt)-evictionInterval > c.cfg.MetadataMaxAge
			})
		}
	}
	c.mu.Unlock()
	for _, n := range unused {
		_ = n.grpc.Close() // It fails only if it is closed already.
	}
}

// evictNodesLocked forgets the discovered nodes that the metadata no longer lists, and returns the connections to close.
// A request may just have chosen a connection, so one call takes it out of use, and only a later one returns it.
func (c *Client) evictNodesLocked() (unused []*conn) {
	maps.DeleteFunc(c.addrs, func(id, _ string) bool { return !c.listed[id] })
	clear(c.listed)
	current := c.connOrder[c.current]
	needed := slices.Concat(slices.Collect(maps.Values(c.addrs)), c.cfg.Addrs, []string{current.addr})
	for addr, n := range c.conns {
		switch i := slices.Index(c.connOrder, n); {
		case slices.Contains(needed, addr):
		case i >= 0:
			c.connOrder = slices.Delete(c.connOrder, i, i+1)
		case n.grpc.GetState() != connectivity.Ready: // A ready one may have a stream. Without one, gRPC makes it idle.
			unused = append(unused, n)
			delete(c.conns, addr)
		}
	}
	c.current = slices.Index(c.connOrder, current)
	return unused
}

// evictIfDueLocked forgets the topics that have had no records since the last eviction.
func (p *Producer) evictIfDueLocked() {
	if len(p.topics) <= keptTopics || time.Since(p.evictedAt) < evictionInterval {
		return
	}
	p.evictedAt = time.Now()
	for name, t := range p.topics {
		if t.used {
			t.used = slices.ContainsFunc(t.queues, func(q *queue) bool { return !q.empty() })
			continue
		}
		delete(p.topics, name)
		// If the topic is used again, its sequences restart at 0. Under the same ID, nodes would take the batches for retries.
		p.producerID = -1
	}
}
