package sourcetest

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Topic is what the server reports about a topic.
type Topic struct {
	ID       [16]byte
	Internal bool
	// Configs are set on the topic, and Defaults are inherited.
	Configs, Defaults map[string]string
	Partitions        []Partition
}

// Partition is what the server reports about a partition.
type Partition struct {
	LogStart, HighWatermark, LastStable int64
	LeaderEpoch                         int32
}

// SetTopic creates or replaces a topic with a copy of t.
func (s *Server) SetTopic(name string, t Topic) {
	t.Configs, t.Defaults, t.Partitions = maps.Clone(t.Configs), maps.Clone(t.Defaults), slices.Clone(t.Partitions)
	s.locked(func() { s.topics[name] = t })
}

// DeleteTopic deletes a topic.
func (s *Server) DeleteTopic(name string) { s.locked(func() { delete(s.topics, name) }) }

// builtIn returns a handler that holds the server's lock.
func builtIn[R kmsg.Request](s *Server, handle func(R) kmsg.Response) Handler {
	return func(req kmsg.Request) (res kmsg.Response) {
		if typed, ok := req.(R); ok {
			s.locked(func() { res = handle(typed) })
		}
		return res
	}
}

func (s *Server) apiVersions(*kmsg.ApiVersionsRequest) kmsg.Response {
	res := kmsg.NewPtrApiVersionsResponse()
	for key := range int16(kmsg.MaxKey + 1) {
		req := kmsg.RequestForKey(key)
		if req == nil {
			continue
		}
		version, limited := s.maxVersions[kmsg.Key(key)]
		if !limited {
			version = req.MaxVersion()
		}
		if version >= 0 {
			res.ApiKeys = append(res.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: key, MaxVersion: version})
		}
	}
	return res
}

func (s *Server) metadata(req *kmsg.MetadataRequest) kmsg.Response {
	res := kmsg.NewPtrMetadataResponse()
	res.ClusterID, res.ControllerID, res.Brokers = new(s.clusterID), 0, []kmsg.MetadataResponseBroker{{Host: host, Port: port}}
	wanted := req.Topics
	if wanted == nil {
		for _, name := range slices.Sorted(maps.Keys(s.topics)) {
			wanted = append(wanted, kmsg.MetadataRequestTopic{Topic: &name})
		}
	}
	for _, w := range wanted {
		res.Topics = append(res.Topics, s.describeTopic(w))
	}
	return res
}

func (s *Server) describeTopic(req kmsg.MetadataRequestTopic) kmsg.MetadataResponseTopic {
	if req.Topic == nil {
		for name, t := range s.topics {
			if t.ID == req.TopicID {
				return s.describeTopic(kmsg.MetadataRequestTopic{Topic: &name})
			}
		}
		return kmsg.MetadataResponseTopic{TopicID: req.TopicID, ErrorCode: kerr.UnknownTopicID.Code}
	}
	t, ok := s.topics[*req.Topic]
	res := kmsg.MetadataResponseTopic{Topic: req.Topic, TopicID: t.ID, IsInternal: t.Internal}
	if !ok {
		res.ErrorCode = kerr.UnknownTopicOrPartition.Code
	}
	for i, p := range t.Partitions {
		res.Partitions = append(res.Partitions, kmsg.MetadataResponseTopicPartition{
			Partition: int32(i), LeaderEpoch: p.LeaderEpoch, Replicas: []int32{0}, ISR: []int32{0},
		})
	}
	return res
}

func listNoGroups(*kmsg.ListGroupsRequest) kmsg.Response { return kmsg.NewPtrListGroupsResponse() }

func findCoordinator(req *kmsg.FindCoordinatorRequest) kmsg.Response {
	res := &kmsg.FindCoordinatorResponse{Host: host, Port: port}
	for _, key := range req.CoordinatorKeys {
		res.Coordinators = append(res.Coordinators, kmsg.FindCoordinatorResponseCoordinator{Key: key, Host: host, Port: port})
	}
	return res
}

func (s *Server) listOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	res := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		topic, known := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}, s.topics[t.Topic].Partitions
		for _, p := range t.Partitions {
			out := kmsg.NewListOffsetsResponseTopicPartition()
			switch out.Partition = p.Partition; {
			case p.Partition < 0 || int(p.Partition) >= len(known):
				out.ErrorCode = kerr.UnknownTopicOrPartition.Code
			case p.Timestamp == -2:
				out.Offset = known[p.Partition].LogStart
			case req.IsolationLevel == 1:
				out.Offset = known[p.Partition].LastStable
			default:
				out.Offset = known[p.Partition].HighWatermark
			}
			topic.Partitions = append(topic.Partitions, out)
		}
		res.Topics = append(res.Topics, topic)
	}
	return res
}

func (s *Server) describeConfigs(req *kmsg.DescribeConfigsRequest) kmsg.Response {
	res := kmsg.NewPtrDescribeConfigsResponse()
	for _, r := range req.Resources {
		out := kmsg.DescribeConfigsResponseResource{ResourceType: r.ResourceType, ResourceName: r.ResourceName}
		t, ok := s.topics[r.ResourceName]
		if !ok {
			out.ErrorCode = kerr.UnknownTopicOrPartition.Code
		}
		add := func(values map[string]string, from kmsg.ConfigSource) {
			for _, name := range slices.Sorted(maps.Keys(values)) {
				out.Configs = append(out.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: new(values[name]), Source: from})
			}
		}
		add(t.Defaults, kmsg.ConfigSourceDefaultConfig)
		add(t.Configs, kmsg.ConfigSourceDynamicTopicConfig)
		res.Resources = append(res.Resources, out)
	}
	return res
}
