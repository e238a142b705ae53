package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"math"
	"net/http"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// TopicSummary holds the size and the traffic of a topic.
type TopicSummary struct {
	Name                string   `json:"name" example:"orders" doc:"The topic's name."`
	Partitions          int      `json:"partitions" example:"6" doc:"The number of partitions."`
	CreatedMs           int64    `json:"created_ms" doc:"When the topic was created."`
	CleanupPolicy       string   `json:"cleanup_policy" example:"delete" doc:"The config cleanup.policy: delete, compact, or both separated by a comma."`
	Mirror              string   `json:"mirror,omitzero" example:"old" doc:"The mirror that copies the topic, which is then read-only regardless of the caller's permissions. It is absent once the topic is promoted."`
	Protected           bool     `json:"protected" doc:"Whether the config deletion.protection.enable is in effect, and rejects the requests that could delete the topic or its records."`
	SizeBytes           *int64   `json:"size_bytes,omitzero" doc:"The size of one copy of the retained records, as they are stored: with batch headers, and compressed if the producer compressed them. It is the bytes in the bucket plus those that wait for their upload, and is absent if a shard did not report the latter."`
	BucketBytes         int64    `json:"bucket_bytes" doc:"The size of the topic's segments in the bucket. A segment counts until all of its records are deleted. Indexes, and objects that wait for their deletion, are not included."`
	MonthlyCost         float64  `json:"monthly_cost" example:"0.23" doc:"An estimate of what bucket_bytes costs per month, in US dollars, at the node's --object-store-price. Requests and network traffic are not included."`
	RecordsInPerSecond  *float64 `json:"records_in_per_second,omitzero" doc:"The records written per second over the last half minute. The rates are absent while they are unknown."`
	BytesInPerSecond    *float64 `json:"bytes_in_per_second,omitzero" doc:"The bytes written per second over the last half minute."`
	RecordsOutPerSecond *float64 `json:"records_out_per_second,omitzero" doc:"The records read per second over the last half minute, by all consumers together."`
}

// Topic describes a topic.
type Topic struct {
	TopicSummary
	UUID              string       `json:"uuid" format:"uuid" doc:"The topic's UUID. A topic that is deleted and recreated with the same name gets a new one."`
	Incarnation       uint64       `json:"incarnation" doc:"A number that increases whenever a topic takes the name, by its creation or by a restore."`
	Records           *int64       `json:"records,omitzero" doc:"The sum over all partitions of log_end_offset minus log_start_offset. It includes transaction markers, aborted records and the gaps of compaction, so the topic may have fewer records. It is absent if a shard did not report."`
	CompactionHeld    bool         `json:"compaction_held" doc:"Whether the topic had the compact policy before the cluster could compact, and waits for enable_compaction."`
	UndeleteWindowMs  int64        `json:"undelete_window_ms" doc:"How long the topic can be restored if it is deleted through this node. It is 0 if its deletion would be permanent."`
	MaxRecordBytes    int          `json:"max_record_bytes" doc:"The size limit of a record: the lower of the config max.message.bytes and the node's --max-record-bytes."`
	Storage           TopicStorage `json:"storage" doc:"Where the topic's bytes are."`
	MissingNodes      []string     `json:"missing_nodes" doc:"The nodes that did not report. The rates do not include their traffic."`
	UnavailableShards []uint32     `json:"unavailable_shards" doc:"The topic's shards that did not report, because they have no leader or the leader runs an older release."`
	Actions           []string     `json:"actions" enum:"read,write,alter,describe_configs,alter_configs,delete" doc:"What the caller may do with the topic."`
}

// TopicStorage says where the bytes of a topic are. Each size is a part of the topic's size_bytes.
type TopicStorage struct {
	MemoryBytes        *int64  `json:"memory_bytes,omitzero" doc:"The part of size_bytes that the leaders hold in memory as their newest records. It counts one copy, and excludes blocks that are cached from the bucket. It is absent if a shard did not report."`
	DiskBytes          *int64  `json:"disk_bytes,omitzero" doc:"The part of size_bytes that the leaders have in their local logs and can read without the bucket, uploaded or not. It includes memory_bytes. It counts one copy; each follower has about as much. It is an estimate if a log starts within a segment, and is absent if a shard did not report."`
	PendingUploadBytes *int64  `json:"pending_upload_bytes,omitzero" doc:"The part of size_bytes that is replicated on the nodes but not in the bucket yet. It counts one copy. Under continuous writes it is an estimate, to within about 256 KiB for each partition. It is absent if a shard did not report."`
	BucketBytes        int64   `json:"bucket_bytes" doc:"The part of size_bytes that is in the bucket, which equals the topic's bucket_bytes."`
	Segments           int64   `json:"segments" doc:"The number of segments in the bucket. One object can hold segments of many partitions."`
	PricePerGBMonth    float64 `json:"price_per_gb_month" example:"0.023" doc:"The price behind monthly_cost, in US dollars for 10^9 bytes."`
}

// TopicList is one page of topics.
type TopicList struct {
	Topics []TopicSummary `json:"topics" doc:"The topics that the caller may describe."`
	Page
	MissingNodes      []string `json:"missing_nodes" doc:"The nodes that did not report. The rates do not include their traffic."`
	UnavailableShards []uint32 `json:"unavailable_shards" doc:"The shards that did not report. Topics with a partition in them have no size_bytes."`
}

// Partition describes a partition of a topic.
type Partition struct {
	Partition         int32    `json:"partition" doc:"The partition's number."`
	Shard             uint32   `json:"shard" doc:"The shard that stores the partition."`
	Pinned            bool     `json:"pinned,omitzero" doc:"True if the balancer may not move the partition to another shard."`
	Leader            string   `json:"leader,omitzero" example:"n1" doc:"The node that leads the shard. It is absent if no leader responded."`
	Replicas          []string `json:"replicas" doc:"The nodes that are assigned a replica of the shard."`
	DownReplicas      []string `json:"down_replicas,omitzero" doc:"The nodes among replicas that this node considers to be down. It is absent if all are up."`
	LogStartOffset    Offset   `json:"log_start_offset" doc:"The first offset that has not been deleted."`
	HighWatermark     *Offset  `json:"high_watermark,omitzero" doc:"The offset at which a committed read ends. Without transactions, it is the offset of the next record. It is absent if no leader responded."`
	LastStableOffset  *Offset  `json:"last_stable_offset,omitzero" doc:"The first offset of the oldest open transaction, or log_end_offset if none is open. It is absent if no leader responded."`
	LogEndOffset      *Offset  `json:"log_end_offset,omitzero" doc:"The offset of the next record or transaction marker. It is absent if no leader responded."`
	UploadedEndOffset Offset   `json:"uploaded_end_offset" doc:"The offset after the last record in the bucket."`
	BucketBytes       int64    `json:"bucket_bytes" doc:"The size of the partition's segments in the bucket."`
	Segments          int      `json:"segments" doc:"The number of segments in the bucket."`
	SizeBytes         *int64   `json:"size_bytes,omitzero" doc:"The bytes in the bucket plus those that wait for their upload. It is absent if the leader did not report them."`
}

// PartitionList is one page of a topic's partitions.
type PartitionList struct {
	Partitions []Partition `json:"partitions" doc:"The partitions, sorted by number."`
	Page
}

// NewTopic describes a topic to create.
type NewTopic struct {
	Name       string       `json:"name" minLength:"1" maxLength:"249" example:"orders" doc:"The name, which consists of letters, digits, periods, underscores and hyphens."`
	Partitions int32        `json:"partitions,omitzero" minimum:"1" maximum:"100000" example:"6" doc:"The number of partitions. The default is 1."`
	Configs    ConfigValues `json:"configs,omitzero" example:"{\"retention.ms\":\"30d\"}" doc:"The configs to set, by name."`
}

// TopicChange describes changes to a topic other than its configs.
type TopicChange struct {
	Partitions       int32 `json:"partitions,omitzero" minimum:"1" maximum:"100000" example:"12" doc:"The new number of partitions, which cannot decrease. Afterward, producers may send a key to a different partition."`
	EnableCompaction bool  `json:"enable_compaction,omitzero" doc:"Start the compaction of a topic that has compaction_held."`
	Confirm          bool  `json:"confirm,omitzero" doc:"Accepts that enable_compaction deletes records. It is required if the topic has any."`
}

// TopicPath holds the parameter that names a topic. An input type embeds it.
type TopicPath struct {
	Topic string `path:"topic" example:"orders" doc:"The topic's name."`
}

func (s *Server) registerTopics() {
	const tag = "Topics"
	handle(s, route{
		ID: "ListTopics", Method: http.MethodGet, Path: "/topics", Tag: tag, Summary: "List topics",
		Description: "If the list is sorted by size or rate, a topic whose value changes between two requests may be skipped or repeated.",
	}, s.listTopics)
	handle(s, route{ID: "CreateTopic", Method: http.MethodPost, Path: "/topics", Tag: tag, Summary: "Create a topic", Status: http.StatusCreated}, s.createTopic)
	handle(s, route{
		ID: "GetTopic", Method: http.MethodGet, Path: "/topics/{topic}", Tag: tag, Summary: "Describe a topic",
		Description: "The node waits up to a second for the shards' leaders, and omits the figures that it did not get.",
	}, s.getTopic)
	handle(s, route{ID: "AlterTopic", Method: http.MethodPatch, Path: "/topics/{topic}", Tag: tag, Summary: "Add partitions or enable compaction"}, s.alterTopic)
	handle(s, route{
		ID: "DeleteTopic", Method: http.MethodDelete, Path: "/topics/{topic}", Tag: tag, Summary: "Delete a topic and its records",
		Description: "The name is free immediately. The topic can be restored for its undelete_window_ms.",
	}, s.deleteTopic)
	handle(s, route{
		ID: "TrimTopic", Method: http.MethodPost, Path: "/topics/{topic}/trim", Tag: tag, Summary: "Delete the oldest records of partitions",
		Description: "An invalid request deletes nothing. After any other error, some records may be deleted, and the request can be repeated.",
	}, s.trimTopic)
	handle(s, route{ID: "ListPartitions", Method: http.MethodGet, Path: "/topics/{topic}/partitions", Tag: tag, Summary: "List a topic's partitions"}, s.listPartitions)
	handle(s, route{ID: "GetTopicConfigs", Method: http.MethodGet, Path: "/topics/{topic}/configs", Tag: tag, Summary: "List a topic's configs"}, s.getTopicConfigs)
	handle(s, route{ID: "AlterTopicConfigs", Method: http.MethodPatch, Path: "/topics/{topic}/configs", Tag: tag, Summary: "Change a topic's configs"}, s.alterTopicConfigs)
}

type listTopicsInput struct {
	Search string `query:"search" doc:"Selects the topics whose name contains this text, ignoring case."`
	Sort   string `query:"sort" enum:"name,size,rate,partitions" default:"name" doc:"The order: ascending by name, or descending by size_bytes, records_in_per_second or partitions."`
	Paging
}

var topicOrders = map[string]admin.TopicOrder{"name": admin.ByName, "size": admin.BySize, "rate": admin.ByRate, "partitions": admin.ByPartitions}

func (s *Server) listTopics(ctx context.Context, in *listTopicsInput) (*TopicList, error) {
	after, err := parseTopicCursor(in.Sort, in.Cursor)
	if err != nil {
		return nil, err
	}
	page, err := s.admin.SearchTopics(ctx, admin.TopicQuery{Search: in.Search, Order: topicOrders[in.Sort], After: after, Limit: in.Limit})
	if err != nil {
		return nil, err
	}
	out := &TopicList{
		Topics: make([]TopicSummary, len(page.Topics)), Page: Page{Total: page.Total, NextCursor: formatTopicCursor(in.Sort, page.Next)},
		MissingNodes: page.Gaps.Nodes, UnavailableShards: page.Gaps.Shards,
	}
	for i := range page.Topics {
		out.Topics[i] = newTopicSummary(&page.Topics[i])
	}
	return out, nil
}

// formatTopicCursor encodes a position as SORT:VALUE:NAME, or returns "" for nil.
func formatTopicCursor(sort string, p *admin.TopicPosition) string {
	if p == nil {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString([]byte(sort + ":" + strconv.FormatFloat(p.Value, 'g', -1, 64) + ":" + p.Name))
}

func parseTopicCursor(sort, cursor string) (*admin.TopicPosition, error) {
	if cursor == "" {
		return nil, nil
	}
	text, err := base64.RawURLEncoding.DecodeString(cursor)
	fields := strings.SplitN(string(text), ":", 3)
	if err != nil || len(fields) != 3 || fields[0] != sort {
		return nil, errInvalidCursor
	}
	value, err := strconv.ParseFloat(fields[1], 64)
	if err != nil || math.IsNaN(value) {
		return nil, errInvalidCursor
	}
	return &admin.TopicPosition{Value: value, Name: fields[2]}, nil
}

func newTopicSummary(t *admin.TopicSummary) TopicSummary {
	out := TopicSummary{
		Name: t.Name, Partitions: t.NumPartitions(), CreatedMs: t.CreatedMs, SizeBytes: t.RetainedBytes, BucketBytes: t.BucketBytes, MonthlyCost: t.MonthlyCost,
		CleanupPolicy: cmp.Or(t.Config[fsm.ConfigCleanupPolicy], fsm.ConfigDefault(fsm.ConfigCleanupPolicy)), Protected: t.Protected,
	}
	if t.Mirrored() {
		out.Mirror = t.Mirror.GetMirror()
	}
	if r := t.Rate; r != nil {
		out.RecordsInPerSecond, out.BytesInPerSecond, out.RecordsOutPerSecond = &r.RecordsIn, &r.BytesIn, &r.RecordsOut
	}
	return out
}

func (s *Server) createTopic(ctx context.Context, in *struct{ Body NewTopic }) (*Topic, error) {
	t, err := s.admin.CreateOneTopic(ctx, admin.NewTopic{Name: in.Body.Name, Partitions: cmp.Or(in.Body.Partitions, 1), Config: in.Body.Configs.strings()})
	if err != nil {
		return nil, err
	}
	return s.describeTopic(ctx, t), nil
}

func (s *Server) getTopic(ctx context.Context, in *TopicPath) (*Topic, error) {
	t, err := s.locator.FindTopic(ctx, access.Describe, in.Topic)
	if err != nil {
		return nil, err
	}
	return s.describeTopic(ctx, t), nil
}

type alterTopicInput struct {
	TopicPath
	Body TopicChange
}

func (s *Server) alterTopic(ctx context.Context, in *alterTopicInput) (*Topic, error) {
	t, err := s.admin.AlterOneTopic(ctx, admin.TopicChange{
		Name: in.Topic, Partitions: in.Body.Partitions, EnableCompaction: in.Body.EnableCompaction, Confirm: in.Body.Confirm,
	})
	if err != nil {
		return nil, err
	}
	return s.describeTopic(ctx, t), nil
}

func (s *Server) deleteTopic(ctx context.Context, in *TopicPath) (*noContent, error) {
	return withoutContent(s.admin.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: in.Topic}))
}

var topicOperations = []access.Operation{access.Read, access.Write, access.Alter, access.DescribeConfigs, access.AlterConfigs, access.Delete}

func (s *Server) describeTopic(ctx context.Context, t *fsm.Topic) *Topic {
	d := s.admin.TopicDetails(ctx, t)
	out := &Topic{
		TopicSummary: newTopicSummary(&d.TopicSummary), CompactionHeld: t.CompactionHeld, MaxRecordBytes: s.broker.Limits(t).RecordBytes,
		Storage:      TopicStorage{BucketBytes: d.BucketBytes, Segments: d.Segments, PricePerGBMonth: d.BucketPrice},
		MissingNodes: d.Gaps.Nodes, UnavailableShards: d.Gaps.Shards, UUID: t.ID(),
		Incarnation: t.Incarnation(), UndeleteWindowMs: d.UndeleteWindow.Milliseconds(),
	}
	if u := d.Usage; u != nil {
		out.Records = &u.Offsets
		out.Storage.MemoryBytes, out.Storage.DiskBytes, out.Storage.PendingUploadBytes = &u.MemoryBytes, &u.LocalBytes, &u.PendingBytes
	}
	for _, op := range topicOperations {
		if s.auth.Allows(ctx, op, access.Topic(t.Name)) {
			out.Actions = append(out.Actions, strings.ReplaceAll(string(op), "-", "_"))
		}
	}
	return out
}

type listPartitionsInput struct {
	TopicPath
	Paging
}

func (s *Server) listPartitions(ctx context.Context, in *listPartitionsInput) (*PartitionList, error) {
	t, err := s.locator.FindTopic(ctx, access.Describe, in.Topic)
	if err != nil {
		return nil, err
	}
	ids, page, err := pageByIndex(in.Paging, t.PartitionIDs)
	if err != nil {
		return nil, err
	}
	out := &PartitionList{Page: page}
	for _, p := range s.admin.PartitionDetails(ctx, ids) {
		out.Partitions = append(out.Partitions, Partition{
			Partition: p.Number, Shard: p.Shard, Pinned: p.Pinned, Leader: p.Leader, Replicas: p.Replicas, DownReplicas: p.DownReplicas,
			LogStartOffset: Offset(p.LogStart), HighWatermark: (*Offset)(p.HighWatermark), UploadedEndOffset: Offset(p.UploadedEnd),
			LastStableOffset: (*Offset)(p.LastStable), LogEndOffset: (*Offset)(p.LogEnd),
			BucketBytes: p.SegmentBytes(), Segments: int(p.NumSegments()), SizeBytes: p.RetainedBytes,
		})
	}
	return out, nil
}
