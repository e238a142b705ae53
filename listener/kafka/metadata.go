package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// metadata handles Metadata v0-v13 (KIP-430, KIP-516, KIP-1102).
//
// Deviations from Apache Kafka:
//   - A healthy node reports itself as the controller, because any node accepts administrative requests.
//   - The response waits for an election in progress. See electionWait.
//   - Topic ids are also accepted in v10 and v11, and a request may mix names and ids.
func (c *requestContext) metadata(ctx context.Context, r *kmsg.MetadataRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrMetadataResponse()
	view := c.broker.View()
	nodes := c.endpoints(view)
	if r.Topics == nil || r.Version == 0 && len(r.Topics) == 0 {
		topics, err := c.admin.VisibleTopics(ctx)
		if err != nil {
			return nil, err
		}
		for _, t := range c.locator.DescribeTopics(ctx, topics) {
			res.Topics = append(res.Topics, c.describeTopic(t, nodes))
		}
	} else {
		res.Topics = c.namedTopics(ctx, r, nodes)
	}
	for i := range res.Topics {
		t := &res.Topics[i]
		if t.Topic == nil || t.ErrorCode == codeTopicAuthorization {
			continue
		}
		t.IsInternal = isInternalTopic(*t.Topic)
		if r.IncludeTopicAuthorizedOperations {
			t.AuthorizedOperations = c.authorizedOperations(ctx, access.Topic(*t.Topic))
		}
	}
	if slices.ContainsFunc(res.Topics, lacksLeader) {
		c.leaderless.Inc() // The client now sends nothing to that partition, so no other request fails.
		c.disconnectIfIsolated()
	}
	res.ClusterID, res.ControllerID = new(view.ClusterID()), nodes[c.controller(nodes)].number
	res.Brokers = c.brokers(nodes, res)
	if r.IncludeClusterAuthorizedOperations {
		res.AuthorizedOperations = c.authorizedOperations(ctx, access.Cluster)
	}
	return res, nil
}

// disconnectIfIsolated closes the connection after the response if other nodes may know the leaders that this one does not.
// librdkafka requests metadata on the connection that it has used last, and would never query them. If the others refuse
// connections, this one stays open, because programs such as kcat exit when they lose their last one.
func (c *requestContext) disconnectIfIsolated() {
	if c.conn != nil && c.cfg.Isolated != nil && c.cfg.Isolated() {
		c.lookupConnections.Inc()
		c.conn.drain()
	}
}

func lacksLeader(t kmsg.MetadataResponseTopic) bool {
	return t.ErrorCode == codeLeaderNotAvailable ||
		slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
}

// distinctTopics returns each topic of a request once, with either a name or an id. The id takes precedence from v12,
// because the Java client sends an id together with an empty name.
func distinctTopics(r *kmsg.MetadataRequest) []kmsg.MetadataRequestTopic {
	var topics []kmsg.MetadataRequestTopic
	names, ids := make(map[string]bool), make(map[[16]byte]bool)
	for _, t := range r.Topics {
		switch byID := t.Topic == nil || r.Version >= 12 && t.TopicID != [16]byte{}; {
		case byID && !ids[t.TopicID]:
			ids[t.TopicID], topics = true, append(topics, kmsg.MetadataRequestTopic{TopicID: t.TopicID})
		case !byID && !names[*t.Topic]:
			names[*t.Topic], topics = true, append(topics, kmsg.MetadataRequestTopic{Topic: t.Topic})
		}
	}
	return topics
}

// namedTopics describes the topics that a request names. It creates missing topics if both the client and the node
// allow it.
func (c *requestContext) namedTopics(ctx context.Context, r *kmsg.MetadataRequest, nodes map[string]endpoint) []kmsg.MetadataResponseTopic {
	r.Topics = distinctTopics(r)
	var all []kmsg.MetadataResponseTopic
	var found []*fsm.Topic
	for i, result := range c.findOrCreateTopics(ctx, r) {
		t, out := &r.Topics[i], kmsg.NewMetadataResponseTopic()
		if out.Topic, out.TopicID, out.ErrorCode = t.Topic, t.TopicID, metadataCode(t.Topic, result.err); result.err == nil {
			found = append(found, result.topic)
		}
		all = append(all, out)
	}
	described := c.locator.DescribeTopics(ctx, found) // one call, so that a leaderless shard delays the response only once
	for i := range all {
		if all[i].ErrorCode == 0 {
			all[i], described = c.describeTopic(described[0], nodes), described[1:]
		}
	}
	return all
}

// metadataCode returns the error code of a topic in a Metadata response. As in Kafka, a topic that temporarily cannot
// be looked up or created gets LEADER_NOT_AVAILABLE, which all clients retry.
func metadataCode(name *string, err error) int16 {
	code := topicRefCode(name, err)
	if code == codeNotLeader || code == codeRequestTimedOut || code == codeStorageError {
		return codeLeaderNotAvailable
	}
	return code
}

// isFenced reports whether another node is known to be down or shutting down. Without a metadata leader, none is. This
// node may be the one that is cut off, and a client that forgot the others could not find the cluster again.
func (c *requestContext) isFenced(id string) bool {
	return id != c.cfg.NodeID && !c.locator.Alive(id) && !c.locator.Outdated()
}

// controller returns the node to which clients should send administrative requests.
func (c *requestContext) controller(nodes map[string]endpoint) string {
	if c.locator.SelfAvoided() {
		for _, id := range sortedKeys(nodes) {
			if c.locator.Healthy(id) {
				return id
			}
		}
	}
	return c.cfg.NodeID
}

// brokers returns the nodes that are neither fenced nor dispensable, because clients request metadata and producer ids
// from any listed node. It also includes the controller and the leaders in res, because clients fail without them.
func (c *requestContext) brokers(nodes map[string]endpoint, res *kmsg.MetadataResponse) []kmsg.MetadataResponseBroker {
	needed := map[int32]bool{res.ControllerID: true}
	for i := range res.Topics {
		for j := range res.Topics[i].Partitions {
			needed[res.Topics[i].Partitions[j].Leader] = true
		}
	}
	var all []kmsg.MetadataResponseBroker
	for _, id := range sortedKeys(nodes) {
		e := nodes[id]
		if needed[e.number] || !c.isFenced(id) && !c.locator.Dispensable(id) {
			b := kmsg.NewMetadataResponseBroker()
			b.NodeID, b.Host, b.Port, b.Rack = e.number, e.host, e.port, e.rack
			all = append(all, b)
		}
	}
	return all
}

// topicRefCode returns the error code for a topic that the client identified by name, or by id if name is nil.
func topicRefCode(name *string, err error) int16 {
	if code := codeOf(err); name != nil || code != codeUnknownTopicOrPartition {
		return code
	}
	return codeUnknownTopicID
}

// describeTopic converts a topic to the response format, which identifies nodes by broker id. It omits nodes that lack
// the request's listener, because clients fail on a leader that is not in the list of brokers.
func (c *requestContext) describeTopic(t *locate.TopicInfo, nodes map[string]endpoint) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = &t.Name, t.UUID
	for i := range t.Partitions {
		p := &t.Partitions[i]
		d := kmsg.NewMetadataResponseTopicPartition()
		d.Partition = p.Number
		if leader, ok := nodes[p.Leader]; ok {
			d.Leader, d.LeaderEpoch = leader.number, p.LeaderEpoch
		} else {
			d.Leader, d.LeaderEpoch, d.ErrorCode = -1, -1, codeLeaderNotAvailable
		}
		for _, id := range p.Replicas {
			e, ok := nodes[id]
			switch {
			case !ok:
				continue
			case slices.Contains(p.InSync, id):
				d.ISR = append(d.ISR, e.number)
			case !c.locator.Alive(id):
				d.OfflineReplicas = append(d.OfflineReplicas, e.number)
			}
			d.Replicas = append(d.Replicas, e.number)
		}
		// Tools treat the first replica as the preferred leader. The cluster balances leaders automatically, so list
		// the current leader first.
		if d.Leader >= 0 {
			if !slices.Contains(d.Replicas, d.Leader) {
				d.ISR = slices.Insert(d.ISR, 0, d.Leader)
			}
			d.Replicas = withLeaderFirst(d.Replicas, d.Leader)
		}
		out.Partitions = append(out.Partitions, d)
	}
	return out
}
