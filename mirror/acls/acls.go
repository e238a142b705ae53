// Package acls copies the ACLs of a mirror's source.
//
// A copy must not grant more than the source does. Changes that restrict access are therefore made first, and if a deny
// cannot be stored, nothing is granted. The one deny that is left out on purpose is described at stopsProducers.
//
// The ACLs of promoted topics no longer follow the source, as package handover decides. If the source adds or removes a prefix
// or a wildcard that also covers mirrored topics, literal ACLs confine the change to the topics that are not promoted.
package acls

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// commandBytes is the size at which a command ends, which is well below the metadata's limit.
	commandBytes = 1 << 20
	// aclOverheadBytes covers the encoding of an ACL, except for its user, host and name.
	aclOverheadBytes = 64
)

// ErrNoAuthorizer means that the source has no ACLs, and allows everything.
var ErrNoAuthorizer = reason.Sentinel(reason.MirrorSourceFailed, "the source has no authorizer, so no ACL is copied or removed")

// Metadata is this node's replica of the metadata.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Propose commits a command and waits until View includes it.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Result describes a copy. It is valid even if the copy has failed.
type Result struct {
	// ACLs counts the source's ACLs that this cluster has, or would have after a dry run.
	ACLs    int
	Notices source.Notices
}

// Plan returns what Sync would copy. The mirror does not need to exist. If the source has no authorizer, or its ACLs
// cannot be stored, that is only a notice. So is each change that a running mirror has yet to make.
func Plan(ctx context.Context, c *source.Client, view *fsm.View, m *fsm.Mirror) (Result, error) {
	current, running := view.Mirror(m.Name)
	if running = running && current.ID == m.ID && !current.Finished && proto.Equal(current.Spec, m.Spec); running {
		m = current
	}
	listed, err := list(ctx, c)
	if errors.Is(err, ErrNoAuthorizer) { // Sync fails for it, so a dry run of a running mirror must not pass.
		return Result{Notices: source.Notices{{Kind: kindACL, Message: err.Error(), Incomplete: running, Lossless: running}}}, nil
	}
	if err != nil {
		return Result{}, err
	}
	p := newPlan(view, m, listed, false)
	if p.blocked != nil {
		var n source.Notices
		n.Missingf(kindACL, "", "%v", p.blocked)
		return Result{Notices: append(n, p.notices.Limited(maxNotices)...)}, nil //nolint:nilerr // The notice reports it.
	}
	if running {
		p.notePending(view.Access())
	}
	return Result{ACLs: len(p.wanted), Notices: p.notices.Limited(maxNotices)}, nil
}

// Sync adds the source's ACLs, and removes those that the mirror has added and the source no longer has. It changes
// nothing unless the source has listed its ACLs. It holds back the removals after a mass loss at the source of a standby.
func Sync(ctx context.Context, c *source.Client, meta Metadata, m *fsm.Mirror) (Result, error) {
	return run(ctx, c, meta, m, false)
}

// AcceptRemovals is like Sync, but holds nothing back.
func AcceptRemovals(ctx context.Context, c *source.Client, meta Metadata, m *fsm.Mirror) (Result, error) {
	return run(ctx, c, meta, m, true)
}

func run(ctx context.Context, c *source.Client, meta Metadata, m *fsm.Mirror, accept bool) (Result, error) {
	listed, err := list(ctx, c)
	if err != nil {
		return Result{ACLs: len(m.ACLs)}, err
	}
	view := meta.View()
	current, ok := view.Mirror(m.Name)
	if !ok || current.ID != m.ID {
		return Result{}, reason.New(reason.MirrorNotFound, "mirror %s was deleted", m.Name)
	}
	if !current.Spec.GetAcls() { // An alteration has overtaken the caller.
		return Result{}, nil
	}
	p := newPlan(view, current, listed, accept)
	if err = propose(ctx, meta, m, p.changes); err == nil {
		err = p.blocked
	}
	result, state := Result{Notices: p.notices.Limited(maxNotices)}, meta.View().Access()
	for _, a := range p.wanted {
		if state.HasACL(a) {
			result.ACLs++
		}
	}
	return result, err
}

func list(ctx context.Context, c *source.Client) (listed []kmsg.CreateACLsRequestCreation, _ error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	res, err := req.RequestWith(ctx, c)
	switch {
	case err != nil:
		return nil, err
	case res.ErrorCode == kerr.SecurityDisabled.Code:
		return nil, ErrNoAuthorizer
	case res.ErrorCode != 0:
		return nil, source.CodeError(res.ErrorCode, "list the ACLs, which requires describe on the cluster")
	}
	if _, err := c.ClusterID(ctx); err != nil {
		return nil, err
	}
	for _, r := range res.Resources {
		for _, a := range r.ACLs {
			listed = append(listed, kmsg.CreateACLsRequestCreation{
				ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
				Principal: a.Principal, Host: a.Host, Operation: a.Operation, PermissionType: a.PermissionType,
			})
		}
	}
	return listed, nil
}

// propose makes the changes in order, and stops at the first failure. They usually fit into one command.
func propose(ctx context.Context, meta Metadata, m *fsm.Mirror, changes []change) error {
	for len(changes) > 0 {
		n := 0
		for size := 0; n < len(changes) && size < commandBytes; n++ {
			size += aclOverheadBytes + len(changes[n].User) + len(changes[n].Host) + len(changes[n].Name)
		}
		add, remove := toProto(changes[:n])
		_, err := meta.Propose(ctx, fsm.NewCommand(&metav1.ChangeMirror{
			Name: m.Name, Id: m.ID, TimeMs: clustertime.Now().UnixMilli(),
			Change: &metav1.ChangeMirror_SyncAcls_{SyncAcls: &metav1.ChangeMirror_SyncAcls{Add: add, Remove: remove}},
		}))
		if err != nil {
			return fmt.Errorf("store the ACLs: %w", err)
		}
		changes = changes[n:]
	}
	return nil
}

func toProto(changes []change) (add, remove []*metav1.Acl) {
	byRemoval := make(map[bool][]access.ACL)
	for _, c := range changes {
		byRemoval[c.remove] = append(byRemoval[c.remove], c.ACL)
	}
	return access.ACLsToProto(byRemoval[false]), access.ACLsToProto(byRemoval[true])
}
