package kafka

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// maxFetchWait limits how long a fetch may wait for records.
const maxFetchWait = time.Minute

// readCommitted is the isolation level of a consumer that reads only committed records.
const readCommitted = 1

// lastVersionWithoutFillers is the newest version of Fetch that kafka-go and older releases of kafka-python send. They
// hand markers to the application as records, which it does not expect in a topic without transactions.
const lastVersionWithoutFillers = 10

// fetch handles Fetch v4-v18. It returns records from many partitions, and waits if fewer than MinBytes are available.
// It implements sessions (KIP-227), leader epochs (KIP-320), fetching from followers (KIP-392), topic ids (KIP-516) and
// leader hints (KIP-951). With read_committed, it stops at the last stable offset and lists the aborted transactions,
// whose records the client drops.
//
// Deviations from Apache Kafka:
//   - The replica id is ignored. Replicas do not use this protocol, so every request comes from a consumer.
//   - A follower serves only clients in its own zone. A follower that is out of sync redirects them to the leader,
//     and so does a former follower. Kafka raises the leader epoch when it removes a replica.
//   - A throttled response lists the partitions, without records. Kafka omits the partitions, which some clients treat
//     as a protocol error.
//   - OFFSET_OUT_OF_RANGE includes the high watermark and the log start offset.
//   - zstd batches are returned in every version. Kafka rejects versions below 10 if the topic has
//     compression.type=zstd, a config that has no effect here.
func (c *requestContext) fetch(ctx context.Context, r *kmsg.FetchRequest) (kmsg.Response, error) {
	res := &fetchResponse{FetchResponse: kmsg.NewPtrFetchResponse(), records: make(map[partitionKey]fetchedRecords)}
	ctx, res.memory = c.responses.WithPooledResponse(ctx)
	c.onWritten = res.memory.End
	session, code := c.sessions.apply(r)
	if res.ErrorCode = code; code != 0 {
		return res, nil
	}
	if session != nil {
		res.SessionID, r.Topics = session.id, session.topics()
	} else {
		dropDuplicates(r.Topics)
	}
	reads, indexes := c.planReads(ctx, r, res)
	wait := min(time.Duration(max(r.MaxWaitMillis, 0))*time.Millisecond, maxFetchWait)
	c.broker.Reader().ReadPartitions(ctx, reads, int(r.MinBytes), min(int(r.MaxBytes), c.cfg.MaxRequestBytes), wait)
	res.memory.Shrink(c.fillResponse(ctx, r, res, reads, indexes))
	if session != nil {
		res.Topics = session.record(res.Topics, r.SessionEpoch > 0)
	}
	return res, nil
}

// dropDuplicates removes repeated partitions from a request. The last entry for a partition wins and takes the position
// of the first.
func dropDuplicates(topics []kmsg.FetchRequestTopic) {
	seen := make(map[partitionKey]*kmsg.FetchRequestTopicPartition)
	for i := range topics {
		t := &topics[i]
		kept := t.Partitions[:0]
		for _, p := range t.Partitions {
			key := partitionKey{t.Topic, t.TopicID, p.Partition}
			if first := seen[key]; first != nil {
				*first = p
				continue
			}
			kept = append(kept, p)
			seen[key] = &kept[len(kept)-1]
		}
		t.Partitions = kept
	}
}

// planReads adds every partition of a request to the response. It returns a read for each one, unless its topic id
// cannot be resolved. If the lookup of a topic id is denied, it sets r.MaxWaitMillis to 0. For each read, indexes
// contains the positions of its topic and partition in the response.
func (c *requestContext) planReads(ctx context.Context, r *kmsg.FetchRequest, res *fetchResponse) (reads []fetch.PartitionRead, indexes [][2]int) {
	inZone, zoneNodes := c.zoneRouting(c.broker.View(), r.Rack)
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout) // shared by the lookups of all unknown topic ids
	defer cancel()
	for i := range r.Topics {
		t := &r.Topics[i]
		if len(t.Partitions) == 0 {
			continue
		}
		out := kmsg.NewFetchResponseTopic()
		out.Topic, out.TopicID = t.Topic, t.TopicID
		name, code := t.Topic, int16(0)
		if r.Version >= 13 {
			name, code = c.topicNameByID(ctx, t.TopicID)
		}
		if code == codeTopicAuthorization {
			r.MaxWaitMillis = 0
		}
		out.Partitions = make([]kmsg.FetchResponseTopicPartition, 0, len(t.Partitions))
		if code == 0 { // Every request of a consumer lists all its partitions, so growing in steps would cause most of the garbage.
			reads, indexes = slices.Grow(reads, len(t.Partitions)), slices.Grow(indexes, len(t.Partitions))
		}
		for j := range t.Partitions {
			p := &t.Partitions[j]
			partition := kmsg.NewFetchResponseTopicPartition()
			partition.Partition, partition.ErrorCode = p.Partition, code
			partition.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
			partition.HighWatermark, partition.LastStableOffset, partition.LogStartOffset = -1, -1, -1
			out.Partitions = append(out.Partitions, partition)
			if code == 0 {
				reads = append(reads, fetch.PartitionRead{
					Topic: name, TopicID: t.TopicID, Partition: p.Partition, Offset: p.FetchOffset, MaxBytes: int(p.PartitionMaxBytes),
					CurrentEpoch: p.CurrentLeaderEpoch, LastEpoch: p.LastFetchedEpoch, AnyReplica: inZone, PreferredNodes: zoneNodes,
					Committed: r.IsolationLevel == readCommitted, HasRack: r.Rack != "",
					HideFillers: r.Version <= lastVersionWithoutFillers && r.IsolationLevel != readCommitted,
				})
				indexes = append(indexes, [2]int{len(res.Topics), j})
			}
		}
		res.Topics = append(res.Topics, out)
	}
	return reads, indexes
}

// zoneRouting reports whether this node is in the client's zone. If it is not, zoneNodes lists the live nodes in the
// client's zone that expose the listener on which the request arrived. An avoided node counts as in no zone.
func (c *requestContext) zoneRouting(view *fsm.View, rack string) (inZone bool, zoneNodes []string) {
	if rack == "" {
		return false, nil
	}
	if n, ok := view.Node(c.cfg.NodeID); ok && n.Zone == rack && !c.locator.SelfAvoided() {
		return true, nil
	}
	nodes := c.endpoints(view)
	for _, id := range sortedKeys(nodes) {
		if zone := nodes[id].rack; zone != nil && *zone == rack && c.locator.Alive(id) && !c.locator.Avoided(id) {
			zoneNodes = append(zoneNodes, id)
		}
	}
	return false, zoneNodes
}

// fillResponse copies the results of reads into the response, and returns the total size of their records.
func (c *requestContext) fillResponse(
	ctx context.Context, req *kmsg.FetchRequest, res *fetchResponse, reads []fetch.PartitionRead, indexes [][2]int,
) int {
	bytes := 0
	var leaders leaderHints
	var nodes map[string]endpoint
	for i := range reads {
		r, topic := &reads[i], &res.Topics[indexes[i][0]]
		partition := &topic.Partitions[indexes[i][1]]
		fillPartition(req, partition, r)
		if r.Bytes() > 0 {
			bytes, c.fetched = bytes+r.Bytes(), cmp.Or(c.fetched, r)
			res.setRecords(topic, partition, fetchedRecords{source: r.Source(), parts: r.Records.Parts})
		}
		if r.Redirect != "" {
			if nodes == nil {
				nodes = c.endpoints(c.broker.View())
			}
			if e, ok := nodes[r.Redirect]; ok {
				partition.PreferredReadReplica = e.number
			} else {
				partition.ErrorCode = codeNotLeader
			}
		}
		partition.CurrentLeader.LeaderID, partition.CurrentLeader.LeaderEpoch = leaders.leader(c, r.LeaderHint)
		if err := cmp.Or(r.Err, r.Stalled); err != nil && !c.redirects(r.LeaderHint) {
			c.broker.CountConsumeError(r.Topic, "", err)
			c.explain(ctx, partition.ErrorCode, err, r.Topic, r.Partition)
		}
	}
	for _, e := range leaders.reported {
		res.Brokers = append(res.Brokers, kmsg.FetchResponseBroker{NodeID: e.number, Host: e.host, Port: e.port, Rack: e.rack})
	}
	return bytes
}

// fillPartition sets the error code and the offsets of one partition.
func fillPartition(req *kmsg.FetchRequest, p *kmsg.FetchResponseTopicPartition, r *fetch.PartitionRead) {
	p.ErrorCode = fetchCode(r.Err, req.Version)
	if r.OffsetNotReached {
		p.ErrorCode = codeOffsetNotAvailable // the client retries, and eventually returns to the leader
	}
	if p.ErrorCode == codeUnknownTopicOrPartition || p.ErrorCode == codeUnknownTopicID || p.ErrorCode == codeTopicAuthorization {
		return
	}
	if req.IsolationLevel != readCommitted || r.Err != nil { // as in Kafka, the list is null for read_uncommitted or if the log was not read
		p.AbortedTransactions = nil
	}
	if r.Err != nil && p.ErrorCode != codeOffsetOutOfRange {
		return
	}
	p.HighWatermark, p.LastStableOffset, p.LogStartOffset = r.HighWatermark, r.LastStable, r.LogStart
	for _, a := range r.Aborted {
		p.AbortedTransactions = append(p.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.First})
	}
	if r.Diverged {
		p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = r.LastEpoch, r.HighWatermark
	}
}

// topicNameByID returns the name of the topic with the given id, or an error code.
func (c *requestContext) topicNameByID(ctx context.Context, id [16]byte) (string, int16) {
	t, err := c.locator.FindTopicByID(ctx, access.Read, id)
	if codeOf(err) == codeTopicAuthorization {
		return "", codeTopicAuthorization
	}
	if err != nil {
		return "", codeUnknownTopicID
	}
	return t.Name, 0
}
