// Package acls copies the ACLs of a mirror's source.
//
// A copy must not grant more than the source does. Changes that restrict access are therefore made first, and if a deny
// cannot be stored, nothing is granted. The one deny that is left out on purpose is described at stopsProducers.
package acls

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// commandBytes is the size at which a command ends, which is well below the metadata's limit.
	commandBytes = 1 << 20
	// aclOverheadBytes covers the encoding of an ACL, except for its user, host and name.
	aclOverheadBytes = 64
)

var errNoAuthorizer = reason.Sentinel(reason.MirrorSourceFailed, "the source has no authorizer, so no ACL is copied or removed")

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
// cannot be stored, that is only a notice.
func Plan(ctx context.Context, c *source.Client, view *fsm.View, m *fsm.Mirror) (Result, error) {
	listed, err := list(ctx, c)
	if errors.Is(err, errNoAuthorizer) {
		return Result{Notices: source.Notices{{Kind: kindACL, Message: err.Error()}}}, nil
	}
	if err != nil {
		return Result{}, err
	}
	p := newPlan(view, m, listed)
	if p.blocked != nil {
		p.notices.Addf(kindACL, "", "%v", p.blocked)
		return Result{Notices: p.notices}, nil //nolint:nilerr // The notice reports it.
	}
	return Result{ACLs: len(p.wanted), Notices: p.notices}, nil
}

// Sync adds the source's ACLs, and removes those that the mirror has added and the source no longer has. It changes
// nothing unless the source has listed its ACLs.
func Sync(ctx context.Context, c *source.Client, meta Metadata, m *fsm.Mirror) (Result, error) {
	listed, err := list(ctx, c)
	if err != nil {
		return Result{ACLs: len(m.ACLs)}, err
	}
	view := meta.View()
	current, ok := view.Mirror(m.Name)
	if !ok || current.ID != m.ID {
		return Result{}, reason.New(reason.MirrorNotFound, "mirror %s was deleted", m.Name)
	}
	p := newPlan(view, current, listed)
	if err = propose(ctx, meta, m, p.changes); err == nil {
		err = p.blocked
	}
	result, state := Result{Notices: p.notices}, meta.View().Access()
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
		return nil, errNoAuthorizer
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
			Name: m.Name, Id: m.ID, TimeMs: time.Now().UnixMilli(),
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
