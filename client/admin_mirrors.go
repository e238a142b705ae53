package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Reasons that concern mirrors.
const (
	// ErrTopicMirrored means that a mirror copies the topic, which is read-only until it is promoted. Nothing was written.
	ErrTopicMirrored Reason = "TOPIC_MIRRORED"
	// ErrTopicPromoting means that the topic is about to become writable. Nothing was written, and producers retry.
	ErrTopicPromoting Reason = "TOPIC_PROMOTING"
	// ErrGroupMirrored means that a mirror has not taken the consumer group over from its source yet. A Consumer waits.
	ErrGroupMirrored Reason = "GROUP_MIRRORED"
	// ErrMirrorNotFound means that the mirror does not exist.
	ErrMirrorNotFound Reason = "MIRROR_NOT_FOUND"
	// ErrMirrorExists means that a mirror with this name already exists.
	ErrMirrorExists Reason = "MIRROR_EXISTS"
	// ErrWrongMirrorState means that the state of a mirror or its topics prevents a change, or that a promotion failed.
	ErrWrongMirrorState Reason = "WRONG_MIRROR_STATE"
	// ErrMirrorSourceFailed means that a mirror's source is unreachable, is not trusted, or has rejected a request.
	ErrMirrorSourceFailed Reason = "MIRROR_SOURCE_FAILED"
)

// MirrorSpec says what a mirror copies, and from where. Its patterns are RE2 regular expressions, each of which must
// match a whole name.
type MirrorSpec struct {
	// Source lists bootstrap brokers of Apache Kafka, or Kafka listeners of another StreamHouse cluster, as HOST:PORT.
	Source []string
	// Secret names a secret in every node's --mirror-secrets-dir. Without it, the mirror uses neither TLS nor credentials.
	Secret string
	// Topics holds at least one pattern. Matching topics that the source creates later are copied too.
	Topics []string
	// Groups holds the patterns of the consumer groups whose offsets are copied. By default, those are the groups that
	// have offsets in a selected topic. To copy none, put ".*" into ExcludeGroups.
	Groups []string
	// ACLs copies the ACLs on topics, consumer groups and transactional IDs.
	ACLs bool
	// ClusterACLs also copies the ACLs on the cluster, which can make a user an administrator. It requires ACLs.
	ClusterACLs bool
	// Registry is the URL of a schema registry to copy, without credentials.
	Registry string
	// Keep applies this cluster's retention, instead of following the source's log start offsets.
	Keep bool
	// Interval is how long records are collected before they are uploaded. The default is 2 seconds.
	Interval time.Duration
	// MaxBytesPerSecond limits the rate of the whole mirror. The default is no limit.
	MaxBytesPerSecond int64
	// ExcludeTopics and ExcludeGroups hold the patterns of names that are not copied although they are selected.
	ExcludeTopics, ExcludeGroups []string
	// AllowTakeover holds the patterns of the consumer groups that a mirror with Keep may take over before their topics
	// are promoted.
	AllowTakeover []string
	// MapCommonNames copies the ACLs of a certificate's subject, such as User:CN=shop,O=Example, to the user with its common
	// name, unless another principal would become the same user. It requires ACLs.
	MapCommonNames bool
	// Principals maps principals of the source to users here. It takes precedence over MapCommonNames, and requires ACLs.
	Principals map[string]string
}

// MirrorScope selects what a change of a mirror applies to. The zero value applies it to the whole mirror.
type MirrorScope struct {
	// Topics holds patterns as in [MirrorSpec]. Each must match a topic of the mirror.
	Topics []string
	// DryRun makes the checks and returns what the change would affect, but changes nothing.
	DryRun bool
}

// MirrorChange is the result of a change of a mirror.
type MirrorChange struct {
	// Topics lists the affected topics.
	Topics []MirrorTopic
	// Notices lists what needs the attention of an operator.
	Notices []MirrorNotice
}

// MirrorDeletion holds the options of [Admin.DeleteMirror].
type MirrorDeletion struct {
	// DeleteTopics also deletes the topics that are not promoted.
	DeleteTopics bool
	// DryRun makes the checks and returns the topics that would be deleted, but changes nothing.
	DryRun bool
}

const mirrorsUnimplemented = "the node runs a version without mirrors; upgrade all nodes and finish the upgrade"

func mirrorRequest[Req, Res any](
	ctx context.Context, a *Admin, policy retryPolicy, method func(api, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req,
) (*Res, error) {
	res, err := request(ctx, a.c, policy, method, req)
	return res, explainUnimplemented(err, mirrorsUnimplemented)
}

// CreateMirror starts to copy topics from another cluster, so that every record keeps its offset. It returns what the
// mirror found at the source. The copies are read-only until [Admin.PromoteMirror] is called.
//
// It returns [ErrMirrorExists] if the name is in use, [ErrTopicExists] if a selected topic exists here, and
// [ErrMirrorSourceFailed] if the source is unreachable or rejects the credentials.
func (a *Admin) CreateMirror(ctx context.Context, name string, spec MirrorSpec) (MirrorStatus, error) {
	return a.createMirror(ctx, &streamhousev1.CreateMirrorRequest{Name: name, Spec: spec.proto()})
}

// PlanMirror returns what [Admin.CreateMirror] would return, but changes nothing.
func (a *Admin) PlanMirror(ctx context.Context, name string, spec MirrorSpec) (MirrorStatus, error) {
	return a.createMirror(ctx, &streamhousev1.CreateMirrorRequest{Name: name, Spec: spec.proto(), DryRun: true})
}

func (a *Admin) createMirror(ctx context.Context, req *streamhousev1.CreateMirrorRequest) (MirrorStatus, error) {
	if s := req.GetSpec(); needsAlterableMirrors(s) { // An older node would ignore these fields, and copy too much.
		plan, err := mirrorRequest(ctx, a, nonIdempotent, api.CreateMirror, &streamhousev1.CreateMirrorRequest{Name: req.GetName(), Spec: s, DryRun: true})
		switch {
		case err != nil:
			return MirrorStatus{}, err
		case !needsAlterableMirrors(plan.GetMirror().GetSpec()):
			return MirrorStatus{}, fmt.Errorf("%w: the node runs a version without exclusions and mapped principals; upgrade all nodes and finish the upgrade",
				ErrFeatureLevelTooLow)
		case req.GetDryRun():
			return mirrorStatusFrom(plan), nil
		}
	}
	// A dry run is idempotent, but the short timeout of such an attempt would hide why a source does not respond.
	res, err := mirrorRequest(ctx, a, nonIdempotent, api.CreateMirror, req)
	if err != nil {
		return MirrorStatus{}, err
	}
	return mirrorStatusFrom(res), nil
}

func needsAlterableMirrors(s *streamhousev1.MirrorSpec) bool {
	return len(s.GetExcludeTopics())+len(s.GetExcludeGroups())+len(s.GetPrincipals()) > 0 || s.GetMapCommonNames()
}

// PauseMirror stops copying until [Admin.ResumeMirror] is called, and cancels a promotion in progress. If the scope
// selects no topics, it also stops the copying of offsets, configs, ACLs and schemas.
func (a *Admin) PauseMirror(ctx context.Context, name string, scope MirrorScope) (MirrorChange, error) {
	res, err := mirrorRequest(ctx, a, idempotent, api.PauseMirror, &streamhousev1.PauseMirrorRequest{Name: name, Topics: scope.Topics, DryRun: scope.DryRun})
	return mirrorChangeFrom(res.GetTopics(), nil), err
}

// ResumeMirror continues after a pause or a fault. A topic stops again if its fault persists. With skip, it accepts the
// loss of records in topics with a gap, and of tombstones in stale topics.
func (a *Admin) ResumeMirror(ctx context.Context, name string, scope MirrorScope, skip bool) (MirrorChange, error) {
	res, err := mirrorRequest(ctx, a, idempotent, api.ResumeMirror, &streamhousev1.ResumeMirrorRequest{
		Name: name, Topics: scope.Topics, DryRun: scope.DryRun, Skip: skip,
	})
	return mirrorChangeFrom(res.GetTopics(), res.GetNotices()), err
}

// ResetMirror deletes the copies of topics, and copies them again. The scope must select topics. Promoted topics are
// never reset.
func (a *Admin) ResetMirror(ctx context.Context, name string, scope MirrorScope) (MirrorChange, error) {
	res, err := mirrorRequest(ctx, a, nonIdempotent, api.ResetMirror, &streamhousev1.ResetMirrorRequest{Name: name, Topics: scope.Topics, DryRun: scope.DryRun})
	return mirrorChangeFrom(res.GetTopics(), nil), err
}

// DeleteMirror deletes a mirror, and returns the names of the topics that it deleted too. Promoted topics remain, and so
// do the copied offsets, ACLs and schemas. It returns [ErrWrongMirrorState] if a topic is not promoted, unless
// DeleteTopics is set.
func (a *Admin) DeleteMirror(ctx context.Context, name string, opts MirrorDeletion) ([]string, error) {
	res, err := mirrorRequest(ctx, a, nonIdempotent, api.DeleteMirror, &streamhousev1.DeleteMirrorRequest{
		Name: name, DryRun: opts.DryRun, DeleteTopics: opts.DeleteTopics,
	})
	return res.GetDeletedTopics(), err
}

func (s *MirrorSpec) proto() *streamhousev1.MirrorSpec {
	return &streamhousev1.MirrorSpec{
		Source: s.Source, Secret: s.Secret, Topics: s.Topics, Groups: s.Groups, Acls: s.ACLs, ClusterAcls: s.ClusterACLs, Registry: s.Registry,
		Keep: s.Keep, IntervalMs: nonzeroMilliseconds(s.Interval), MaxBytesPerSecond: s.MaxBytesPerSecond,
		ExcludeTopics: s.ExcludeTopics, ExcludeGroups: s.ExcludeGroups, MapCommonNames: s.MapCommonNames, Principals: s.Principals,
		AllowTakeover: s.AllowTakeover,
	}
}

// nonzeroMilliseconds keeps a short duration from being rounded to 0, which would select the node's default.
func nonzeroMilliseconds(d time.Duration) int64 {
	if d > 0 {
		return max(d.Milliseconds(), 1)
	}
	return d.Milliseconds()
}

func mirrorSpecFrom(s *streamhousev1.MirrorSpec) MirrorSpec {
	return MirrorSpec{
		Source: s.GetSource(), Secret: s.GetSecret(), Topics: s.GetTopics(), Groups: s.GetGroups(), ACLs: s.GetAcls(), ClusterACLs: s.GetClusterAcls(),
		Registry: s.GetRegistry(), Keep: s.GetKeep(), Interval: time.Duration(s.GetIntervalMs()) * time.Millisecond, MaxBytesPerSecond: s.GetMaxBytesPerSecond(),
		ExcludeTopics: s.GetExcludeTopics(), ExcludeGroups: s.GetExcludeGroups(), MapCommonNames: s.GetMapCommonNames(), Principals: s.GetPrincipals(),
		AllowTakeover: s.GetAllowTakeover(),
	}
}

func mirrorChangeFrom(topics []*streamhousev1.MirrorTopic, notices []*streamhousev1.MirrorNotice) MirrorChange {
	var out MirrorChange
	for _, t := range topics {
		out.Topics = append(out.Topics, mirrorTopicFrom(t))
	}
	for _, n := range notices {
		out.Notices = append(out.Notices, MirrorNotice{
			Kind: n.GetKind(), Name: n.GetName(), Message: n.GetMessage(), Incomplete: n.GetIncomplete(), Lossless: n.GetLossless(),
		})
	}
	return out
}
