package source

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
)

// concurrentBrokers limits the brokers to which one query sends requests at a time.
const concurrentBrokers = 64

// internalTopics are a source's own state. Not every source marks them as internal.
var internalTopics = []string{"__consumer_offsets", "__transaction_state", "__share_group_state", "__remote_log_metadata", "__cluster_metadata"}

// vendorPrefixes start the names of the topics in which a hosted Kafka or its tools keep their own state. A user cannot stop
// their writers, so they would block every promotion.
var vendorPrefixes = []string{
	"__amazon_msk_", "__redpanda.", "_redpanda.", "__automq_", "__auto_balancer_", "__CruiseControlMetrics", "__KafkaCruiseControl",
	"strimzi.cruisecontrol.", "__strimzi_", "__strimzi-", "_confluent-metrics", "_confluent-telemetry-", "_confluent-monitoring",
	"_confluent-command", "_confluent-license", "_confluent-controlcenter-", "_confluent-link-", "_confluent-tier-state", "_confluent_balancer_",
}

// IsVendorTopic reports whether a name is that of an internal topic of a hosted Kafka. Such a topic is marked as Internal.
func IsVendorTopic(name string) bool {
	return slices.ContainsFunc(vendorPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// Metadata describes a source as one of its brokers sees it.
type Metadata struct {
	ClusterID string
	// Brokers holds the advertised addresses.
	Brokers map[int32]string
	Topics  map[string]Topic
}

// Topic is a topic of a source.
type Topic struct {
	Name string
	// ID is zero if the source has no topic IDs.
	ID       [16]byte
	Internal bool
	// Err wraps a kerr.Error, such as kerr.UnknownTopicOrPartition.
	Err error
	// Partitions is indexed by the partition's number.
	Partitions []Partition
}

// Replaces reports whether the IDs prove that a topic is not the one from which a copy was made.
func (t Topic) Replaces(copied *fsm.Topic) bool {
	id := copied.Mirror.GetSourceTopicId()
	return len(id) > 0 && t.ID != [16]byte{} && !bytes.Equal(id, t.ID[:])
}

// Partition is a partition of a source.
type Partition struct {
	// Leader and LeaderEpoch are -1 if they are unknown.
	Leader, LeaderEpoch int32
	// Err is set if the partition has no leader.
	Err error
}

// Metadata describes the given topics, and never creates them. Without topics, it describes all that the mirror's user
// may see.
func (c *Client) Metadata(ctx context.Context, topics ...string) (*Metadata, error) {
	return c.anyMetadata(ctx, namedTopics(topics))
}

// BrokerMetadata is like Metadata, but asks one broker. The views of the brokers can differ for some time.
func (c *Client) BrokerMetadata(ctx context.Context, id int32, topics ...string) (*Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return c.metadata(ctx, c.Broker(id), namedTopics(topics))
}

func namedTopics(topics []string) (named []kmsg.MetadataRequestTopic) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(topics))) {
		named = append(named, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return named
}

// ClusterID returns the ID of the source.
func (c *Client) ClusterID(ctx context.Context) (string, error) {
	m, err := c.anyMetadata(ctx, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return "", err
	}
	return m.ClusterID, nil
}

// Check logs in at every broker that the source advertises, and returns the first failure.
func (c *Client) Check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	none := []kmsg.MetadataRequestTopic{}
	m, err := c.anyMetadata(ctx, none)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(concurrentBrokers)
	for _, id := range slices.Sorted(maps.Keys(m.Brokers)) {
		group.Go(func() error {
			own, err := c.metadata(ctx, c.Broker(id), none)
			if err == nil && own.ClusterID != m.ClusterID {
				return Errorf("the source advertises %.300q as a broker, but another cluster responds there", m.Brokers[id])
			}
			return err
		})
	}
	return group.Wait()
}

func (c *Client) anyMetadata(ctx context.Context, topics []kmsg.MetadataRequestTopic) (*Metadata, error) {
	return hedge(ctx, func(ctx context.Context) (*Metadata, error) { return c.metadata(ctx, c, topics) })
}

// metadata describes all topics if the list is nil, and none if it is empty.
func (c *Client) metadata(ctx context.Context, via kmsg.Requestor, topics []kmsg.MetadataRequestTopic) (*Metadata, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics, req.AllowAutoTopicCreation = topics, false
	res, err := req.RequestWith(ctx, via)
	if err == nil {
		err = CodeError(res.ErrorCode, "describe the cluster")
	}
	switch {
	case err != nil:
		return nil, err
	case len(res.Brokers) == 0, res.ClusterID == nil, *res.ClusterID == "": // Such a broker may also deny that a topic exists.
		return nil, Errorf("the source reports no brokers or no cluster ID, so it may still be starting")
	case c.clusterID != "" && *res.ClusterID != c.clusterID:
		return nil, Errorf("%w: its ID is %.100q; expected %q", ErrOtherCluster, *res.ClusterID, c.clusterID)
	}
	m := &Metadata{ClusterID: *res.ClusterID, Brokers: make(map[int32]string), Topics: make(map[string]Topic, len(res.Topics))}
	for _, b := range res.Brokers {
		m.Brokers[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	for i := range res.Topics {
		if t := &res.Topics[i]; t.Topic != nil {
			if m.Topics[*t.Topic], err = newTopic(t); err != nil {
				return nil, err
			}
		}
	}
	return m, nil
}

func newTopic(res *kmsg.MetadataResponseTopic) (Topic, error) {
	internal := res.IsInternal && !fsm.IsLetterTopic(*res.Topic) // Dead letters are copied with their topic.
	internal = internal || slices.Contains(internalTopics, *res.Topic) || IsVendorTopic(*res.Topic)
	t := Topic{Name: *res.Topic, ID: res.TopicID, Internal: internal}
	if res.ErrorCode != 0 {
		t.Err = CodeError(res.ErrorCode, fmt.Sprintf("describe topic %.255q", t.Name))
		return t, nil
	}
	t.Partitions = make([]Partition, len(res.Partitions))
	seen := make([]bool, len(res.Partitions))
	for _, p := range res.Partitions {
		if p.Partition < 0 || int(p.Partition) >= len(seen) || seen[p.Partition] {
			return t, Errorf("the source lists partitions of topic %.255q that are not numbered consecutively", t.Name)
		}
		seen[p.Partition], t.Partitions[p.Partition] = true, Partition{Leader: p.Leader, LeaderEpoch: p.LeaderEpoch}
		if p.Leader < 0 { // With a leader, an error code is only about a follower.
			t.Partitions[p.Partition].Err = CodeError(kerr.LeaderNotAvailable.Code, "find the leader of "+TopicPartition{t.Name, p.Partition}.describe())
		}
	}
	return t, nil
}
