package client

import (
	"context"
	"errors"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// topicMeta is an immutable snapshot of a topic's metadata.
type topicMeta struct {
	name   string
	shards []uint32 // shard numbers by partition
	ids    []uint64 // cluster-wide IDs by partition; a recreated topic gets new IDs
	// incarnation orders the topics that have had the name. A restored topic has old IDs, but a new incarnation.
	incarnation uint64
	// maxRecordBytes limits the total size of a record's key, value and headers. maxRequestBytes limits the size of a
	// request. Both are 0 if the node did not send them.
	maxRecordBytes, maxRequestBytes int
	fetchedAt                       time.Time
}

// refreshCall is a metadata request in flight.
type refreshCall struct {
	done  chan struct{} // closed once topic and err are set
	topic *topicMeta
	err   error
}

// topic returns the cached metadata of a topic, and fetches it if there is none. Metadata older than MetadataMaxAge is
// still returned, but triggers a background refresh.
func (c *Client) topic(ctx context.Context, name string) (*topicMeta, error) {
	c.mu.Lock()
	t, closed := c.topics[name], c.closed
	c.mu.Unlock()
	if closed {
		return nil, ErrClosed
	}
	if t == nil {
		return c.refresh(ctx, name)
	}
	if time.Since(t.fetchedAt) > c.cfg.MetadataMaxAge {
		c.startRefresh(name)
	}
	return t, nil
}

// cachedTopic returns the metadata of a topic without waiting, or nil. It refreshes missing or old metadata in the
// background.
func (c *Client) cachedTopic(name string) *topicMeta {
	c.mu.Lock()
	t := c.topics[name]
	c.mu.Unlock()
	if t == nil || time.Since(t.fetchedAt) > c.cfg.MetadataMaxAge {
		c.startRefresh(name)
	}
	return t
}

// cachedShard returns the shard of a partition without waiting. It refreshes missing or old metadata in the background.
func (c *Client) cachedShard(tp TopicPartition) (shard uint32, known bool) {
	t := c.cachedTopic(tp.Topic)
	if t == nil || int(tp.Partition) >= len(t.shards) {
		c.startRefresh(tp.Topic)
		return 0, false
	}
	return t.shards[tp.Partition], true
}

// recheckLeaders refreshes the metadata of a topic in the background, at most once per leaderCheckInterval.
func (c *Client) recheckLeaders(name string) {
	c.mu.Lock()
	t := c.topics[name]
	c.mu.Unlock()
	if t != nil && time.Since(t.fetchedAt) >= leaderCheckInterval {
		c.startRefresh(name)
	}
}

// refresh fetches the metadata of a topic and waits for the result. Concurrent callers share one request. If a shared
// request finds no topic, refresh sends a new one, because the topic may have been created after the shared request
// started.
func (c *Client) refresh(ctx context.Context, name string) (*topicMeta, error) {
	r, joined := c.startRefresh(name)
	t, err := r.wait(ctx)
	if joined && errors.Is(err, ErrTopicNotFound) {
		r, _ = c.startRefresh(name)
		return r.wait(ctx)
	}
	return t, err
}

func (r *refreshCall) wait(ctx context.Context) (*topicMeta, error) {
	select {
	case <-r.done:
		return r.topic, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// startRefresh starts fetching the metadata of a topic in the background. If a request is already in flight, it returns
// that request and sets joined.
func (c *Client) startRefresh(name string) (r *refreshCall, joined bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.refreshes[name]; r != nil {
		return r, true
	}
	r = &refreshCall{done: make(chan struct{})}
	if c.closed {
		r.err = ErrClosed
		close(r.done)
		return r, false
	}
	c.refreshes[name] = r
	c.wg.Go(func() { c.fetchMetadata(name, r) }) // Close waits for this goroutine
	return r, false
}

func (c *Client) fetchMetadata(name string, r *refreshCall) {
	defer close(r.done)
	res, err := call(c.ctx, c, idempotent, func(ctx context.Context, n *conn) (*streamhousev1.GetTopicResponse, error) {
		res, err := n.api().GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: name})
		c.recordAddrs(res.GetNodes()) // call needs them to leave n, if n is the only configured node
		return res, err
	})
	c.metrics.refreshes.Inc()
	if err == nil {
		defer c.evictIfDue()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.refreshes, name)
	if errors.Is(err, ErrTopicNotFound) {
		delete(c.topics, name)
	}
	if r.err = err; err == nil {
		r.topic = c.updateMetadataLocked(res)
	}
}

func (c *Client) recordAddrs(nodes []*streamhousev1.NodeAddress) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		c.addrs[n.GetNodeId()], c.listed[n.GetNodeId()] = n.GetGrpcAddr(), true
	}
}

// updateMetadataLocked caches a topic and the leaders of its shards.
func (c *Client) updateMetadataLocked(res *streamhousev1.GetTopicResponse) *topicMeta {
	c.metadataVersion.Add(1)
	parts := res.GetTopic().GetPartitions()
	t := &topicMeta{name: res.GetTopic().GetName(), shards: make([]uint32, len(parts)), ids: make([]uint64, len(parts)), fetchedAt: time.Now()}
	t.maxRecordBytes, t.maxRequestBytes = int(res.GetMaxRecordBytes()), int(res.GetMaxRequestBytes())
	for i, p := range parts {
		t.shards[i], t.ids[i] = p.GetShard(), p.GetId()
		c.leaders[p.GetShard()] = p.GetLeader()
	}
	if len(t.ids) > 0 { // Older nodes report no incarnation, and restore no topics.
		t.incarnation = max(res.GetTopic().GetIncarnation(), t.ids[0])
	}
	// A lagging node may return a deleted topic of the same name, so keep the later incarnation.
	if known := c.topics[t.name]; known == nil || len(t.ids) == 0 || t.incarnation >= known.incarnation {
		c.topics[t.name] = t
	}
	return c.topics[t.name]
}

// leader returns a connection to the leader of a shard. If the leader is unknown or its connection is avoid, it returns
// a connection to another node, which forwards requests. It returns avoid only if there is no other node.
func (c *Client) leader(shard uint32, avoid *conn) (*conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	if n := c.knownLeaderLocked(shard); n != nil && n != avoid {
		return n, nil
	}
	if n := c.connOrder[c.current]; n != avoid || len(c.connOrder) == 1 {
		return n, nil
	}
	return c.connOrder[(c.current+1)%len(c.connOrder)], nil
}

// hasLeader reports whether the metadata names a leader for a shard.
func (c *Client) hasLeader(shard uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.addrs[c.leaders[shard]] != ""
}

// knownLeader returns a connection to the leader of a shard, or nil if the leader is unknown. It also returns nil if
// the leader's advertised address has never worked, as is usual across the boundary of a container. Every request would
// otherwise fail there first, and wait for a backoff before another node forwards it.
func (c *Client) knownLeader(shard uint32) *conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.knownLeaderLocked(shard)
}

func (c *Client) knownLeaderLocked(shard uint32) *conn {
	addr := c.addrs[c.leaders[shard]]
	if addr == "" {
		return nil
	}
	n, err := c.connLocked(addr)
	if err != nil || n.neverReached() {
		return nil
	}
	return n
}
