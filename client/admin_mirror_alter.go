package client

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// MirrorField names a field of [MirrorSpec].
type MirrorField string

// The fields of [MirrorSpec].
const (
	MirrorSource            MirrorField = "source"
	MirrorSecret            MirrorField = "secret"
	MirrorTopics            MirrorField = "topics"
	MirrorExcludeTopics     MirrorField = "exclude_topics"
	MirrorGroups            MirrorField = "groups"
	MirrorExcludeGroups     MirrorField = "exclude_groups"
	MirrorAllowTakeover     MirrorField = "allow_takeover"
	MirrorACLs              MirrorField = "acls"
	MirrorClusterACLs       MirrorField = "cluster_acls"
	MirrorMapCommonNames    MirrorField = "map_common_names"
	MirrorPrincipals        MirrorField = "principals"
	MirrorRegistry          MirrorField = "registry"
	MirrorKeep              MirrorField = "keep"
	MirrorInterval          MirrorField = "interval_ms"
	MirrorMaxBytesPerSecond MirrorField = "max_bytes_per_second"
)

// MirrorAlteration holds the options of [Admin.AlterMirror].
type MirrorAlteration struct {
	// Fields names the fields that get their value from Spec. Turning ACLs off also clears the fields that require it.
	Fields []MirrorField
	// Spec holds the new values of those fields.
	Spec MirrorSpec
	// DeleteTopics deletes the copies of the topics that are no longer selected. It is also required to turn Keep off, which
	// deletes what the source has deleted.
	DeleteTopics bool
	// AcceptRemovals removes the ACLs, schema versions and schema configs that the source has lost, and whose removal the
	// mirror holds back.
	AcceptRemovals bool
	// DryRun makes the checks and returns the effect, but changes nothing.
	DryRun bool
}

// AlteredMirror is the result of [Admin.AlterMirror].
type AlteredMirror struct {
	// Mirror has the new spec. Its progress is unknown.
	Mirror Mirror
	// AddedTopics names the topics that the mirror starts to copy, and DeletedTopics those whose copies are deleted.
	AddedTopics, DeletedTopics []string
	// Notices lists what cannot be copied, and what happens to the things that are no longer copied.
	Notices []MirrorNotice
}

// AlterMirror changes the spec of a mirror, which keeps its copies. It needs the source only for a new address or secret,
// or if the mirror may select more than before.
//
// It returns [ErrMirrorSourceFailed] if the source is unreachable or is another cluster, [ErrTopicExists] if a newly selected
// topic exists here, and [ErrWrongMirrorState] during a promotion, or if the change loses data without DeleteTopics.
func (a *Admin) AlterMirror(ctx context.Context, name string, change MirrorAlteration) (AlteredMirror, error) {
	req := &streamhousev1.AlterMirrorRequest{
		Name: name, Spec: change.Spec.proto(), DryRun: change.DryRun, DeleteTopics: change.DeleteTopics, AcceptRemovals: change.AcceptRemovals,
	}
	for _, field := range change.Fields {
		req.Fields = append(req.Fields, string(field))
	}
	res, err := request(ctx, a.c, nonIdempotent, api.AlterMirror, req)
	if err != nil {
		return AlteredMirror{}, explainUnimplemented(err, "the node runs a version that cannot alter mirrors; upgrade all nodes and finish the upgrade")
	}
	return AlteredMirror{
		Mirror: mirrorFrom(res.GetMirror()), AddedTopics: res.GetAddedTopics(), DeletedTopics: res.GetDeletedTopics(),
		Notices: mirrorChangeFrom(nil, res.GetNotices()).Notices,
	}, nil
}
