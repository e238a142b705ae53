package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorList lists mirrors.
type MirrorList struct {
	Mirrors []Mirror `json:"mirrors" doc:"The mirrors, sorted by name."`
}

// Mirror summarizes a mirror.
type Mirror struct {
	Name            string         `json:"name" example:"old" doc:"The mirror's name."`
	Spec            MirrorSpec     `json:"spec" doc:"What the mirror copies, and from where."`
	SourceClusterID string         `json:"source_cluster_id" doc:"The id that the source cluster had when the mirror was created."`
	CreatedMs       int64          `json:"created_ms" doc:"When the mirror was created."`
	State           string         `json:"state" example:"mirroring" doc:"One of mirroring, paused, promoting and promoted. Later releases may add states."`
	Error           string         `json:"error,omitzero" doc:"Why the mirror cannot make progress, for example because the source is unreachable."`
	Topics          int32          `json:"topics" doc:"The number of topics."`
	StoppedTopics   int32          `json:"stopped_topics" doc:"The number of topics that a fault has stopped."`
	PromotedTopics  int32          `json:"promoted_topics" doc:"The number of topics that are promoted."`
	Progress        MirrorProgress `json:"progress" doc:"The progress of the topics that are not promoted."`
	SourceSeenMs    int64          `json:"source_seen_ms,omitzero" doc:"When the source last reported its end offsets. It is absent if that is unknown."`
	ID              string         `json:"id,omitzero" doc:"A value for if_id. It tells the mirror from an earlier one of the same name, and is absent if the metadata leader runs an older release."`
}

// MirrorSpec says what a mirror copies, and from where.
type MirrorSpec struct {
	Source            []string `json:"source" doc:"The source's bootstrap brokers, as HOST:PORT."`
	Secret            string   `json:"secret,omitzero" doc:"The name of the secret in the nodes' --mirror-secrets-dir. Its content is never returned."`
	Topics            []string `json:"topics" doc:"The regular expressions that select the topics."`
	Groups            []string `json:"groups" doc:"The regular expressions that select the consumer groups. An empty list selects those that have offsets in a selected topic."`
	ACLs              bool     `json:"acls" doc:"Whether the ACLs on topics, consumer groups and transactional ids are copied."`
	ClusterACLs       bool     `json:"cluster_acls" doc:"Whether the ACLs on the cluster are copied too."`
	Registry          string   `json:"registry,omitzero" doc:"The URL of the schema registry that is copied."`
	Keep              bool     `json:"keep" doc:"Whether this cluster's retention applies, instead of the source's log start offsets."`
	IntervalMs        int64    `json:"interval_ms" doc:"How long records are collected before they are uploaded."`
	MaxBytesPerSecond int64    `json:"max_bytes_per_second,omitzero" doc:"The limit on the rate of the whole mirror. It is absent if there is none."`

	ExcludeTopics  []string          `json:"exclude_topics,omitzero" doc:"The regular expressions of the topics that are not copied although they are selected."`
	ExcludeGroups  []string          `json:"exclude_groups,omitzero" doc:"The regular expressions of the consumer groups that are not copied although they are selected."`
	AllowTakeover  []string          `json:"allow_takeover,omitzero" doc:"The regular expressions of the consumer groups that a mirror with keep may take over before the promotion."`
	MapCommonNames bool              `json:"map_common_names,omitzero" doc:"Whether the ACLs of a certificate's subject are copied to the user with its common name."`
	Principals     map[string]string `json:"principals,omitzero" doc:"Maps principals of the source to users here. It takes precedence over map_common_names."`
}

// MirrorProgress says how far a copy is behind its source.
type MirrorProgress struct {
	LagRecords       *int64   `json:"lag_records,omitzero" doc:"The number of offsets that remain to be copied. It is absent if it is unknown."`
	LagSeconds       *float64 `json:"lag_seconds,omitzero" doc:"How long ago the source had no records beyond those that the copy has now. It is absent if it is unknown."`
	BytesPerSecond   float64  `json:"bytes_per_second" doc:"The bytes that were recently copied per second."`
	RecordsPerSecond float64  `json:"records_per_second" doc:"The records that were recently copied per second."`
	RemainingSeconds *float64 `json:"remaining_seconds,omitzero" doc:"The estimated time until the copy has caught up. It is absent if the lag is not shrinking."`
}

// MirrorStatus describes a mirror, with one page of its topics.
type MirrorStatus struct {
	Mirror Mirror        `json:"mirror" doc:"The summary, which does not depend on the page or the search."`
	Topics []MirrorTopic `json:"topics" doc:"One page of the topics. A caller who may not alter the cluster gets only the topics, groups and notices that it may describe."`
	Page
	Groups  []MirrorGroup  `json:"groups" doc:"The consumer groups that the mirror selects, sorted by name."`
	Notices []MirrorNotice `json:"notices" doc:"What was not copied, or needs the attention of an operator."`
	ACLs    int32          `json:"acls" doc:"The number of ACLs that were copied."`
	Schemas int32          `json:"schemas" doc:"The number of schema versions that were copied."`
}

// MirrorTopic is a topic of a mirror.
type MirrorTopic struct {
	Name           string            `json:"name" example:"orders" doc:"The topic's name."`
	State          string            `json:"state" example:"mirroring" doc:"One of mirroring, paused, promoting and promoted, or a fault: diverged, gap, stale, orphaned or bad_batch. Later releases may add states."`
	Message        string            `json:"message,omitzero" doc:"Describes the fault, an error that is being retried, or what failed in the last promotion."`
	Progress       MirrorProgress    `json:"progress" doc:"How far the topic is behind its source."`
	PartitionCount int32             `json:"partition_count" doc:"The number of partitions."`
	Partitions     []MirrorPartition `json:"partitions,omitzero" doc:"The partitions. They are listed for a promotion, and with include_partitions."`
	StrayRecords   int64             `json:"stray_records,omitzero" doc:"The number of offsets that were written at the source after the promotion. They are not copied."`
}

// MirrorPartition compares a partition with its source.
type MirrorPartition struct {
	Partition       int32   `json:"partition" doc:"The partition's number."`
	EndOffset       Offset  `json:"end_offset" doc:"The offset after the last copied record."`
	SourceEndOffset *Offset `json:"source_end_offset,omitzero" doc:"The source's last known high watermark. It is absent if none is known."`
}

// MirrorGroup is a consumer group that a mirror selects.
type MirrorGroup struct {
	Name          string `json:"name" example:"billing" doc:"The group's name."`
	State         string `json:"state" example:"waiting" doc:"It is pending until it has an offset here for each that it has at the source, mirroring while the offsets are copied, waiting if a consumer here waits for the takeover, and then taken_over."`
	Message       string `json:"message,omitzero" doc:"Why the group cannot be taken over yet."`
	SourceMembers int32  `json:"source_members" doc:"The number of members that the group has at the source."`
}

// MirrorNotice describes something that a mirror does not copy, or that needs the attention of an operator.
type MirrorNotice struct {
	Kind    string `json:"kind" example:"config" doc:"One of topic, config, group, acl, user, schema, node, metadata and failure. Later releases may add kinds."`
	Name    string `json:"name,omitzero" doc:"The name of the topic, group, user or subject, if the notice is about one."`
	Message string `json:"message" doc:"A description for people."`

	Incomplete bool `json:"incomplete,omitzero" doc:"Something that the mirror selects is missing here, does not work here, or could not be compared. It fails a check. Unless it is lossless, it also blocks a planned promotion without accept_incomplete."`
	Lossless   bool `json:"lossless,omitzero" doc:"A promotion despite this incomplete notice loses no record, offset, schema or restriction of access."`
}

// MirrorPath holds the parameter that names a mirror. An input type embeds it.
type MirrorPath struct {
	Mirror string `path:"mirror" example:"old" doc:"The mirror's name."`
}

const mirrorsTag = "Mirrors"

// registerMirrors has no route that creates a mirror, so no HTTP request can choose an address for the nodes to dial.
func (s *Server) registerMirrors() {
	handle(s, route{
		ID: "ListMirrors", Method: http.MethodGet, Path: "/mirrors", Tag: mirrorsTag, Summary: "List mirrors",
		Description: "To create a mirror, use streamhouse mirror create.",
	}, func(ctx context.Context, _ *noInput) (*MirrorList, error) {
		res, err := s.admin.ListMirrors(ctx, &streamhousev1.ListMirrorsRequest{})
		return &MirrorList{Mirrors: convertAll(res.GetMirrors(), newMirror)}, err
	})
	handle(s, route{
		ID: "GetMirror", Method: http.MethodGet, Path: "/mirrors/{mirror}", Tag: mirrorsTag, Summary: "Describe a mirror and its progress",
		Description: "Unless the topics are sorted by name, one whose state or lag changes between two requests may be skipped or repeated.",
	}, s.getMirror)
	s.registerMirrorActions()
}

type getMirrorInput struct {
	MirrorPath
	Search            string `query:"search" doc:"Selects the topics whose name contains this text, ignoring case."`
	Sort              string `query:"sort" enum:"name,state,lag" default:"name" doc:"The order of the topics: by name, with those that need attention first, or descending by lag_records."`
	IncludePartitions bool   `query:"include_partitions" doc:"Also lists the end offsets of each partition."`
	Check             bool   `query:"check" doc:"Compares everything that is selected at the source with this cluster now, instead of reporting the last comparison."`
	Paging
}

func (s *Server) getMirror(ctx context.Context, in *getMirrorInput) (*MirrorStatus, error) {
	res, err := s.admin.GetMirror(ctx, &streamhousev1.GetMirrorRequest{Name: in.Mirror, IncludePartitions: in.IncludePartitions, Check: in.Check})
	if err != nil {
		return nil, err
	}
	topics, page, err := in.selectTopics(res.GetTopics())
	if err != nil {
		return nil, err
	}
	return &MirrorStatus{
		Mirror: newMirror(res.GetMirror()), Topics: convertAll(topics, newMirrorTopic), Page: page, ACLs: res.GetAcls(), Schemas: res.GetSchemas(),
		Groups: convertAll(res.GetGroups(), newMirrorGroup), Notices: convertAll(res.GetNotices(), newMirrorNotice),
	}, nil
}

// selectTopics returns the requested page of topics, which must be sorted by name.
func (in *getMirrorInput) selectTopics(all []*streamhousev1.MirrorTopic) ([]*streamhousev1.MirrorTopic, Page, error) {
	search := strings.ToLower(in.Search)
	topics := slices.DeleteFunc(slices.Clone(all), func(t *streamhousev1.MirrorTopic) bool {
		return !strings.Contains(strings.ToLower(t.GetName()), search)
	})
	if in.Sort == "name" {
		return pageByKey(in.Paging, topics, (*streamhousev1.MirrorTopic).GetName)
	}
	slices.SortStableFunc(topics, func(a, b *streamhousev1.MirrorTopic) int {
		if in.Sort == "state" {
			return cmp.Compare(attentionRank(a), attentionRank(b))
		}
		return cmp.Compare(b.GetProgress().GetLagRecords(), a.GetProgress().GetLagRecords())
	})
	return pageByIndex(in.Paging, topics)
}

// attentionRank is lowest for a topic with a fault, followed by one with another problem.
func attentionRank(t *streamhousev1.MirrorTopic) int {
	switch i := slices.Index([]string{"promoting", "paused", "mirroring", "promoted"}, t.GetState()); {
	case i < 0:
		return 0
	case t.GetMessage() != "" || t.GetStrayRecords() > 0:
		return 1
	default:
		return 2 + i
	}
}

// convertAll converts each item. It returns nil if there are none, so that an optional list is omitted.
func convertAll[From, To any](items []From, convert func(From) To) []To {
	out := slices.Grow([]To(nil), len(items))
	for _, item := range items {
		out = append(out, convert(item))
	}
	return out
}

func newMirror(m *streamhousev1.Mirror) Mirror {
	spec := m.GetSpec()
	return Mirror{
		Name: m.GetName(), SourceClusterID: m.GetSourceClusterId(), CreatedMs: m.GetCreatedMs(), State: m.GetState(), Error: m.GetError(),
		Topics: m.GetTopics(), StoppedTopics: m.GetStoppedTopics(), PromotedTopics: m.GetPromotedTopics(),
		Progress: newMirrorProgress(m.GetProgress()), SourceSeenMs: m.GetSourceSeenMs(), ID: m.GetId(),
		Spec: MirrorSpec{
			Source: spec.GetSource(), Secret: spec.GetSecret(), Topics: spec.GetTopics(), Groups: spec.GetGroups(),
			ACLs: spec.GetAcls(), ClusterACLs: spec.GetClusterAcls(), Registry: spec.GetRegistry(), Keep: spec.GetKeep(),
			IntervalMs: spec.GetIntervalMs(), MaxBytesPerSecond: spec.GetMaxBytesPerSecond(),
			ExcludeTopics: spec.GetExcludeTopics(), ExcludeGroups: spec.GetExcludeGroups(), AllowTakeover: spec.GetAllowTakeover(),
			MapCommonNames: spec.GetMapCommonNames(), Principals: spec.GetPrincipals(),
		},
	}
}

func newMirrorProgress(p *streamhousev1.MirrorProgress) MirrorProgress {
	if p == nil {
		return MirrorProgress{}
	}
	return MirrorProgress{
		LagRecords: p.LagRecords, LagSeconds: p.LagSeconds, RemainingSeconds: p.RemainingSeconds,
		BytesPerSecond: p.BytesPerSecond, RecordsPerSecond: p.RecordsPerSecond,
	}
}

func newMirrorTopic(t *streamhousev1.MirrorTopic) MirrorTopic {
	return MirrorTopic{
		Name: t.Name, State: t.State, Message: t.Message, Progress: newMirrorProgress(t.Progress), StrayRecords: t.StrayRecords,
		PartitionCount: t.PartitionCount, Partitions: convertAll(t.Partitions, newMirrorPartition),
	}
}

func newMirrorPartition(p *streamhousev1.MirrorPartition) MirrorPartition {
	return MirrorPartition{Partition: p.Partition, EndOffset: Offset(p.EndOffset), SourceEndOffset: (*Offset)(p.SourceEndOffset)}
}

func newMirrorGroup(g *streamhousev1.MirrorGroup) MirrorGroup {
	return MirrorGroup{Name: g.Name, State: g.State, Message: g.Message, SourceMembers: g.SourceMembers}
}

func newMirrorNotice(n *streamhousev1.MirrorNotice) MirrorNotice {
	return MirrorNotice{Kind: n.Kind, Name: n.Name, Message: n.Message, Incomplete: n.Incomplete, Lossless: n.Lossless}
}
