package client

import (
	"context"
	"math"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorState is the state of a mirror or of one of its topics. Later versions may add states.
type MirrorState string

// The states of a mirror and its topics. Only a topic can have one of the last five, which are faults.
const (
	// MirrorMirroring means that records are being copied.
	MirrorMirroring MirrorState = "mirroring"
	// MirrorPaused means that an operator or a recovery of the cluster has stopped the copying.
	MirrorPaused MirrorState = "paused"
	// MirrorPromoting means that the mirror waits for the last writes at the source.
	MirrorPromoting MirrorState = "promoting"
	// MirrorPromoted means that the copying has ended, and clients can write.
	MirrorPromoted MirrorState = "promoted"
	// MirrorDiverged means that the source has lost or replaced records that were already copied.
	MirrorDiverged MirrorState = "diverged"
	// MirrorGap means that the source has deleted records before they were copied.
	MirrorGap MirrorState = "gap"
	// MirrorStale means that the source may have removed tombstones before they were copied.
	MirrorStale MirrorState = "stale"
	// MirrorOrphaned means that the topic was deleted or recreated at the source, or that the source was replaced.
	MirrorOrphaned MirrorState = "orphaned"
	// MirrorBadBatch means that the source has sent a batch that cannot be stored.
	MirrorBadBatch MirrorState = "bad_batch"
)

// Mirror summarizes a mirror.
type Mirror struct {
	// Name is the name of the mirror.
	Name string
	// Spec says what the mirror copies.
	Spec MirrorSpec
	// SourceClusterID is the ID that the source had when the mirror was created.
	SourceClusterID string
	// Created is the creation time, with millisecond precision.
	Created time.Time
	// State is the state of the whole mirror.
	State MirrorState
	// Error says why the mirror cannot make progress. It is empty if it can.
	Error string
	// Topics counts all topics, StoppedTopics those with a fault, and PromotedTopics those that are promoted.
	Topics, StoppedTopics, PromotedTopics int32
	// Progress covers the topics that are not promoted.
	Progress MirrorProgress
	// SourceSeen is when the source last reported its end offsets, or the zero time if that is unknown.
	SourceSeen time.Time
}

// MirrorProgress says how far a copy is behind its source.
type MirrorProgress struct {
	// LagRecords is the number of offsets that remain to be copied, or -1 if it is unknown.
	LagRecords int64
	// Lag is how long ago the source had no records beyond those that the copy has now, or -1 if that is unknown.
	Lag time.Duration
	// BytesPerSecond and RecordsPerSecond are the recent rates of the copy.
	BytesPerSecond, RecordsPerSecond float64
	// Remaining is the estimated time until the copy has caught up, or -1 if the lag is not shrinking.
	Remaining time.Duration
}

// MirrorTopic is a topic of a mirror.
type MirrorTopic struct {
	// Name is the name of the topic on both clusters.
	Name string
	// State is the state of the topic.
	State MirrorState
	// Message describes the fault, an error that is being retried, or what failed in the last promotion.
	Message string
	// Progress says how far the topic is behind.
	Progress MirrorProgress
	// PartitionCount is the number of partitions.
	PartitionCount int32
	// Partitions is set by [Admin.PromoteMirror], and by [Admin.DescribeMirror] on request.
	Partitions []MirrorPartition
	// StrayRecords is the number of offsets that were written at the source after the promotion. They are not copied.
	StrayRecords int64
}

// MirrorPartition compares a partition with its source.
type MirrorPartition struct {
	// Number is the partition number within the topic.
	Number int32
	// EndOffset is the offset after the last copied record.
	EndOffset int64
	// SourceEndOffset is the source's last known high watermark, or -1 if it is unknown.
	SourceEndOffset int64
}

// MirrorGroup is a consumer group that a mirror selects.
type MirrorGroup struct {
	// Name is the name of the group.
	Name string
	// State is "pending" until the group has an offset here for each that it has at the source, "mirroring" while its
	// offsets are copied, "waiting" if a consumer here waits, and then "taken_over".
	State string
	// Message says why the group cannot be taken over yet.
	Message string
	// SourceMembers is the number of its members at the source.
	SourceMembers int32
}

// MirrorNotice describes something that a mirror does not copy, or that needs the attention of an operator.
type MirrorNotice struct {
	// Kind is "topic", "config", "group", "acl", "user", "schema" or "node". It is "metadata" if the status may be stale, and
	// "failure" if the last copy of topics, offsets, ACLs or schemas has failed. Later versions may add kinds.
	Kind string
	// Name is the name of the topic, group, user or subject, if the notice is about one.
	Name string
	// Message can contain text from the source.
	Message string
	// Incomplete means that something which the mirror selects is missing here, does not work here, or could not be
	// compared. Unless it is lossless, such a notice blocks a planned promotion; see [Promotion].
	Incomplete bool
	// Lossless means that a promotion despite this incomplete notice loses no record, offset, schema or restriction of
	// access.
	Lossless bool
}

// noticeOutdated is the kind of notice that a node adds if it cannot reach the metadata leader.
const noticeOutdated = "metadata"

// MirrorStatus describes a mirror in detail. Its lists are sorted by name.
type MirrorStatus struct {
	// Mirror is the summary.
	Mirror Mirror
	// Topics lists the selected topics.
	Topics []MirrorTopic
	// Groups lists the consumer groups.
	Groups []MirrorGroup
	// Notices lists what is not copied.
	Notices []MirrorNotice
	// ACLs and Schemas count the ACLs and schema versions that have been copied, or that a new mirror will copy.
	ACLs, Schemas int32
}

// MirrorQuery selects what [Admin.DescribeMirror] returns.
type MirrorQuery struct {
	// Topics holds patterns as in [MirrorSpec], each of which must match a topic. The default is all topics.
	Topics []string
	// Partitions includes the offsets of each partition.
	Partitions bool
	// Check compares everything that is selected at the source with this cluster now, instead of reporting the last
	// comparison. What cannot be compared before the request's deadline gets a notice that is marked as incomplete.
	Check bool
}

// ListMirrors returns all mirrors, sorted by name.
func (a *Admin) ListMirrors(ctx context.Context) ([]Mirror, error) {
	res, err := mirrorRequest(ctx, a, idempotent, api.ListMirrors, &streamhousev1.ListMirrorsRequest{})
	var out []Mirror
	for _, m := range res.GetMirrors() {
		out = append(out, mirrorFrom(m))
	}
	return out, err
}

// DescribeMirror returns the progress of a mirror's topics and consumer groups, or [ErrMirrorNotFound].
func (a *Admin) DescribeMirror(ctx context.Context, name string, q MirrorQuery) (MirrorStatus, error) {
	req := &streamhousev1.GetMirrorRequest{Name: name, Topics: q.Topics, IncludePartitions: q.Partitions, Check: q.Check}
	policy := idempotent
	if q.Check { // The short timeout of an idempotent attempt would never suffice for a slow source.
		policy = nonIdempotent
	}
	status, err := call(ctx, a.c, policy, func(ctx context.Context, n *conn) (MirrorStatus, error) {
		res, err := n.api().GetMirror(ctx, req)
		status := mirrorStatusFrom(res)
		if status.outdated() { // A node that is cut off keeps responding, so a caller that polls would never see a change.
			a.c.rotateFrom(n)
		}
		return status, err
	})
	return status, explainUnimplemented(err, mirrorsUnimplemented)
}

func (s *MirrorStatus) outdated() bool {
	return slices.ContainsFunc(s.Notices, func(n MirrorNotice) bool { return n.Kind == noticeOutdated })
}

// mirrorStatusResponse is the response of CreateMirror or GetMirror.
type mirrorStatusResponse interface {
	GetMirror() *streamhousev1.Mirror
	GetTopics() []*streamhousev1.MirrorTopic
	GetGroups() []*streamhousev1.MirrorGroup
	GetNotices() []*streamhousev1.MirrorNotice
	GetAcls() int32
	GetSchemas() int32
}

func mirrorStatusFrom(res mirrorStatusResponse) MirrorStatus {
	lists := mirrorChangeFrom(res.GetTopics(), res.GetNotices())
	out := MirrorStatus{Mirror: mirrorFrom(res.GetMirror()), Topics: lists.Topics, Notices: lists.Notices, ACLs: res.GetAcls(), Schemas: res.GetSchemas()}
	for _, g := range res.GetGroups() {
		out.Groups = append(out.Groups, MirrorGroup{Name: g.GetName(), State: g.GetState(), Message: g.GetMessage(), SourceMembers: g.GetSourceMembers()})
	}
	return out
}

func mirrorFrom(m *streamhousev1.Mirror) Mirror {
	out := Mirror{
		Name: m.GetName(), Spec: mirrorSpecFrom(m.GetSpec()), SourceClusterID: m.GetSourceClusterId(), Created: time.UnixMilli(m.GetCreatedMs()),
		State: MirrorState(m.GetState()), Error: m.GetError(), Topics: m.GetTopics(), StoppedTopics: m.GetStoppedTopics(),
		PromotedTopics: m.GetPromotedTopics(), Progress: mirrorProgressFrom(m.GetProgress()),
	}
	if m.GetSourceSeenMs() != 0 {
		out.SourceSeen = time.UnixMilli(m.GetSourceSeenMs())
	}
	return out
}

func mirrorTopicFrom(t *streamhousev1.MirrorTopic) MirrorTopic {
	out := MirrorTopic{
		Name: t.GetName(), State: MirrorState(t.GetState()), Message: t.GetMessage(), Progress: mirrorProgressFrom(t.GetProgress()),
		PartitionCount: t.GetPartitionCount(), StrayRecords: t.GetStrayRecords(),
	}
	for _, p := range t.GetPartitions() {
		partition := MirrorPartition{Number: p.GetPartition(), EndOffset: p.GetEndOffset(), SourceEndOffset: -1}
		if p.SourceEndOffset != nil {
			partition.SourceEndOffset = p.GetSourceEndOffset()
		}
		out.Partitions = append(out.Partitions, partition)
	}
	return out
}

func mirrorProgressFrom(p *streamhousev1.MirrorProgress) MirrorProgress {
	out := MirrorProgress{LagRecords: -1, Lag: -1, Remaining: -1, BytesPerSecond: p.GetBytesPerSecond(), RecordsPerSecond: p.GetRecordsPerSecond()}
	if p == nil {
		return out
	}
	if p.LagRecords != nil {
		out.LagRecords = p.GetLagRecords()
	}
	if p.LagSeconds != nil {
		out.Lag = secondsToDuration(p.GetLagSeconds())
	}
	if p.RemainingSeconds != nil {
		out.Remaining = secondsToDuration(p.GetRemainingSeconds())
	}
	return out
}

// secondsToDuration saturates, because the estimate for a lag that barely shrinks can exceed the range of a Duration.
func secondsToDuration(seconds float64) time.Duration {
	return time.Duration(min(seconds*float64(time.Second), math.MaxInt64/2))
}
