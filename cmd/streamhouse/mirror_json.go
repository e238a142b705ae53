package main

import (
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// mirrorJSON and the other types in this file are the output of -o json. Their field names are stable, and an unknown
// number is null.
type mirrorJSON struct {
	mirrorProgressJSON

	Name            string             `json:"name"`
	State           client.MirrorState `json:"state"`
	Error           string             `json:"error,omitempty"`
	Spec            mirrorSpecJSON     `json:"spec"`
	SourceClusterID string             `json:"source_cluster_id"`
	Created         string             `json:"created"`
	SourceSeen      string             `json:"source_seen,omitempty"`
	Topics          int32              `json:"topics"`
	StoppedTopics   int32              `json:"stopped_topics"`
	PromotedTopics  int32              `json:"promoted_topics"`
}

type mirrorSpecJSON struct {
	Source            []string `json:"source"`
	Secret            string   `json:"secret,omitempty"`
	Topics            []string `json:"topics"`
	Groups            []string `json:"groups"`
	ACLs              bool     `json:"acls"`
	ClusterACLs       bool     `json:"cluster_acls"`
	Registry          string   `json:"registry,omitempty"`
	Keep              bool     `json:"keep"`
	IntervalMs        int64    `json:"interval_ms"`
	MaxBytesPerSecond int64    `json:"max_bytes_per_second"`

	ExcludeTopics  []string          `json:"exclude_topics,omitempty"`
	ExcludeGroups  []string          `json:"exclude_groups,omitempty"`
	AllowTakeover  []string          `json:"allow_takeover,omitempty"`
	MapCommonNames bool              `json:"map_common_names,omitempty"`
	Principals     map[string]string `json:"principals,omitempty"`
}

type mirrorProgressJSON struct {
	LagRecords       *int64   `json:"lag_records"`
	LagSeconds       *float64 `json:"lag_seconds"`
	BytesPerSecond   float64  `json:"bytes_per_second"`
	RecordsPerSecond float64  `json:"records_per_second"`
	RemainingSeconds *float64 `json:"remaining_seconds"`
}

type mirrorStatusJSON struct {
	mirrorJSON

	TopicDetails []mirrorTopicJSON  `json:"topic_details"`
	Groups       []mirrorGroupJSON  `json:"groups"`
	Notices      []mirrorNoticeJSON `json:"notices"`
	ACLs         int32              `json:"acls"`
	Schemas      int32              `json:"schemas"`
	DryRun       bool               `json:"dry_run,omitempty"`
}

type mirrorTopicJSON struct {
	mirrorProgressJSON

	Name         string                `json:"name"`
	State        client.MirrorState    `json:"state"`
	Message      string                `json:"message,omitempty"`
	StrayRecords int64                 `json:"stray_records"`
	Partitions   int32                 `json:"partitions"`
	Details      []mirrorPartitionJSON `json:"partition_details,omitempty"`
}

type mirrorPartitionJSON struct {
	Partition       int32  `json:"partition"`
	EndOffset       int64  `json:"end_offset"`
	SourceEndOffset *int64 `json:"source_end_offset"`
	LagRecords      *int64 `json:"lag_records"`
}

type mirrorGroupJSON struct {
	Name          string `json:"name"`
	State         string `json:"state"`
	Message       string `json:"message,omitempty"`
	SourceMembers int32  `json:"source_members"`
}

type mirrorNoticeJSON struct {
	Kind       string `json:"kind"`
	Name       string `json:"name,omitempty"`
	Message    string `json:"message"`
	Incomplete bool   `json:"incomplete,omitempty"`
	Lossless   bool   `json:"lossless,omitempty"`
}

type mirrorChangeJSON struct {
	Name         string             `json:"name"`
	TopicDetails []mirrorTopicJSON  `json:"topic_details"`
	Notices      []mirrorNoticeJSON `json:"notices"`
	DryRun       bool               `json:"dry_run,omitempty"`
}

type mirrorDeletionJSON struct {
	Deleted       string   `json:"deleted"`
	DeletedTopics []string `json:"deleted_topics"`
	DryRun        bool     `json:"dry_run,omitempty"`
}

type mirrorComparisonJSON struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Offset is how far the comparison has come, and therefore the offset of any difference.
	Offset           int64  `json:"offset"`
	EndOffset        int64  `json:"end_offset"`
	EqualRecords     int64  `json:"equal_records"`
	CompactedRecords int64  `json:"compacted_records"`
	Difference       string `json:"difference,omitempty"`
	// Error says why the partition could not be compared.
	Error string `json:"error,omitempty"`
}

func newMirrorJSON(m *client.Mirror) mirrorJSON {
	s := &m.Spec
	return mirrorJSON{
		Name: m.Name, State: m.State, Error: m.Error, SourceClusterID: m.SourceClusterID, Created: output.Time(m.Created),
		SourceSeen: optionalTime(m.SourceSeen), Topics: m.Topics, StoppedTopics: m.StoppedTopics, PromotedTopics: m.PromotedTopics,
		mirrorProgressJSON: newMirrorProgressJSON(m.Progress),
		Spec: mirrorSpecJSON{
			Source: s.Source, Secret: s.Secret, Topics: s.Topics, Groups: append([]string{}, s.Groups...), ACLs: s.ACLs, ClusterACLs: s.ClusterACLs,
			Registry: s.Registry, Keep: s.Keep, IntervalMs: s.Interval.Milliseconds(), MaxBytesPerSecond: s.MaxBytesPerSecond,
			ExcludeTopics: s.ExcludeTopics, ExcludeGroups: s.ExcludeGroups, MapCommonNames: s.MapCommonNames, Principals: s.Principals,
			AllowTakeover: s.AllowTakeover,
		},
	}
}

func newMirrorProgressJSON(p client.MirrorProgress) mirrorProgressJSON {
	j := mirrorProgressJSON{
		LagSeconds: knownSeconds(p.Lag), RemainingSeconds: knownSeconds(p.Remaining), BytesPerSecond: p.BytesPerSecond, RecordsPerSecond: p.RecordsPerSecond,
	}
	if p.LagRecords >= 0 {
		j.LagRecords = &p.LagRecords
	}
	return j
}

func knownSeconds(d time.Duration) *float64 {
	if d < 0 {
		return nil
	}
	return new(d.Seconds())
}

func newMirrorStatusJSON(s *client.MirrorStatus) *mirrorStatusJSON {
	j := &mirrorStatusJSON{
		mirrorJSON: newMirrorJSON(&s.Mirror), TopicDetails: newMirrorTopicsJSON(s.Topics), Groups: []mirrorGroupJSON{},
		Notices: newMirrorNoticesJSON(s.Notices), ACLs: s.ACLs, Schemas: s.Schemas,
	}
	for _, g := range s.Groups {
		j.Groups = append(j.Groups, mirrorGroupJSON(g))
	}
	return j
}

func newMirrorChangeJSON(name string, c client.MirrorChange, dryRun bool) mirrorChangeJSON {
	return mirrorChangeJSON{Name: name, TopicDetails: newMirrorTopicsJSON(c.Topics), Notices: newMirrorNoticesJSON(c.Notices), DryRun: dryRun}
}

func newMirrorTopicsJSON(topics []client.MirrorTopic) []mirrorTopicJSON {
	out := make([]mirrorTopicJSON, len(topics))
	for i := range topics {
		t := &topics[i]
		out[i] = mirrorTopicJSON{
			Name: t.Name, State: t.State, Message: t.Message, StrayRecords: t.StrayRecords, Partitions: t.PartitionCount,
			mirrorProgressJSON: newMirrorProgressJSON(t.Progress),
		}
		for _, p := range t.Partitions {
			pj := mirrorPartitionJSON{Partition: p.Number, EndOffset: p.EndOffset}
			if p.SourceEndOffset >= 0 { // The copy can be newer than the last query of the source's end.
				pj.SourceEndOffset, pj.LagRecords = &p.SourceEndOffset, new(max(p.SourceEndOffset-p.EndOffset, 0))
			}
			out[i].Details = append(out[i].Details, pj)
		}
	}
	return out
}

func newMirrorNoticesJSON(notices []client.MirrorNotice) []mirrorNoticeJSON {
	out := make([]mirrorNoticeJSON, len(notices))
	for i, n := range notices {
		out[i] = mirrorNoticeJSON(n)
	}
	return out
}
