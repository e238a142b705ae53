package httpapi

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorAlteration holds the settings of a mirror that change. It lacks the source, the secret and the registry, because no
// HTTP request may choose an address for the nodes to dial.
type MirrorAlteration struct {
	Topics            []string          `json:"topics,omitzero" minItems:"1" doc:"Replaces the regular expressions that select the topics."`
	ExcludeTopics     []string          `json:"exclude_topics,omitzero" doc:"Replaces the regular expressions of the topics that are left out."`
	Groups            []string          `json:"groups,omitzero" doc:"Replaces the regular expressions that select the consumer groups. An empty list selects those that have offsets in a selected topic."`
	ExcludeGroups     []string          `json:"exclude_groups,omitzero" doc:"Replaces the regular expressions of the consumer groups that are left out."`
	AllowTakeover     []string          `json:"allow_takeover,omitzero" doc:"Replaces the regular expressions of the consumer groups that a mirror with keep may take over before the promotion."`
	ACLs              *bool             `json:"acls,omitzero" doc:"Whether ACLs are copied. False also clears cluster_acls, map_common_names and principals."`
	ClusterACLs       *bool             `json:"cluster_acls,omitzero" doc:"Whether the ACLs on the cluster are copied too."`
	MapCommonNames    *bool             `json:"map_common_names,omitzero" doc:"Whether the ACLs of a certificate's subject go to the user with its common name."`
	Principals        map[string]string `json:"principals,omitzero" doc:"Replaces the mapping of the source's principals to users here."`
	Keep              *bool             `json:"keep,omitzero" doc:"Whether this cluster's retention applies. Turning it off requires delete_topics."`
	IntervalMs        *int64            `json:"interval_ms,omitzero" doc:"How long records are collected before they are uploaded."`
	MaxBytesPerSecond *int64            `json:"max_bytes_per_second,omitzero" doc:"The limit on the rate of the whole mirror. 0 removes it."`
	DeleteTopics      bool              `json:"delete_topics,omitzero" doc:"Deletes the copies of the topics that are no longer selected. Without it, the request fails if there are any."`
	AcceptRemovals    bool              `json:"accept_removals,omitzero" doc:"Makes the removals of ACLs and schemas that the mirror holds back."`
	DryRun            bool              `json:"dry_run,omitzero" doc:"Makes the checks and returns the effect, but changes nothing."`
}

// AlteredMirror describes the effect of an alteration, or of its dry run.
type AlteredMirror struct {
	Spec          MirrorSpec     `json:"spec" doc:"The new settings."`
	AddedTopics   []string       `json:"added_topics" doc:"The topics that the mirror starts to copy."`
	DeletedTopics []string       `json:"deleted_topics" doc:"The topics whose copies are deleted."`
	Notices       []MirrorNotice `json:"notices" doc:"What cannot be copied, and what happens to the things that are no longer copied."`
}

func (s *Server) alterMirror(ctx context.Context, in *mirrorInput[MirrorAlteration]) (*AlteredMirror, error) {
	b := &in.Body
	req := &streamhousev1.AlterMirrorRequest{Name: in.Mirror, DryRun: b.DryRun, DeleteTopics: b.DeleteTopics, AcceptRemovals: b.AcceptRemovals}
	list := func(field string, value []string) []string {
		if value != nil {
			req.Fields = append(req.Fields, field)
		}
		return value
	}
	spec := &streamhousev1.MirrorSpec{
		Topics: list("topics", b.Topics), ExcludeTopics: list("exclude_topics", b.ExcludeTopics),
		Groups: list("groups", b.Groups), ExcludeGroups: list("exclude_groups", b.ExcludeGroups),
		AllowTakeover: list("allow_takeover", b.AllowTakeover),
		Acls:          alteredField(req, "acls", b.ACLs), ClusterAcls: alteredField(req, "cluster_acls", b.ClusterACLs),
		MapCommonNames: alteredField(req, "map_common_names", b.MapCommonNames), Principals: b.Principals, Keep: alteredField(req, "keep", b.Keep),
		IntervalMs: alteredField(req, "interval_ms", b.IntervalMs), MaxBytesPerSecond: alteredField(req, "max_bytes_per_second", b.MaxBytesPerSecond),
	}
	if req.Spec = spec; b.Principals != nil {
		req.Fields = append(req.Fields, "principals")
	}
	res, err := s.admin.AlterMirror(ctx, req)
	return &AlteredMirror{
		Spec: newMirror(res.GetMirror()).Spec, AddedTopics: res.GetAddedTopics(), DeletedTopics: res.GetDeletedTopics(),
		Notices: convertAll(res.GetNotices(), newMirrorNotice),
	}, err
}

// alteredField returns the value of an optional field, and names the field in the request if it is present.
func alteredField[T any](req *streamhousev1.AlterMirrorRequest, field string, given *T) (value T) {
	if given != nil {
		req.Fields, value = append(req.Fields, field), *given
	}
	return value
}
