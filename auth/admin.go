package auth

import (
	"context"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth/handover"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxChanges limits the ACL and quota changes in one request, so that the metadata command stays below its size limit.
const maxChanges = 8000

// Admin manages users, ACLs and quotas. Once an administrator exists, the permissions for these operations are enforced
// in every mode. Otherwise any client could make itself an administrator while the cluster is in observe mode.
type Admin struct{ a *Authorizer }

// Admin returns the API for managing users, ACLs and quotas.
func (a *Authorizer) Admin() Admin { return Admin{a} }

// State authorizes op on the cluster and returns the latest access control state.
func (m Admin) State(ctx context.Context, op access.Operation) (*access.State, error) {
	if err := m.a.cfg.Metadata.Barrier(ctx); err != nil {
		return nil, m.a.Redact(ctx, err)
	}
	if err := m.a.authorize(ctx, accessCheck{op: op, resource: access.Cluster, strict: true}); err != nil {
		return nil, err
	}
	return m.a.state(), nil
}

// Allows reports whether State would authorize op. It neither blocks nor audits.
func (m Admin) Allows(ctx context.Context, op access.Operation) bool {
	return !m.a.decide(callOf(ctx), accessCheck{op: op, resource: access.Cluster, strict: true}).rejects()
}

// change authorizes a change, calls plan to build its command from the latest state, and then proposes and audits the
// command.
func (m Admin) change(ctx context.Context, plan func(*access.State, *metav1.ChangeAccess) error) error {
	s, err := m.State(ctx, access.Alter)
	if err != nil {
		return err
	}
	if level := m.a.cfg.Metadata.View().FeatureLevel(); level < fsm.FeatureLevelAccess {
		return fsm.LevelTooLow("a change of users, ACLs or quotas", fsm.FeatureLevelAccess, level)
	}
	c := &metav1.ChangeAccess{}
	cmd := fsm.NewCommand(c)
	if err := m.a.cfg.Metadata.View().Guard(cmd, precondition.All(ctx)); err != nil {
		return err
	}
	if err := plan(s, c); err != nil {
		return err
	}
	if err := checkChangeCount(len(c.GetAddAcls()) + len(c.GetRemoveAcls()) + len(c.GetSetQuotas())); err != nil {
		return err
	}
	if _, err := s.Apply(c); err != nil { // validate the command first, to keep invalid commands out of the Raft log
		return err
	}
	if err := m.a.audit.checkWritable(ctx); err != nil {
		return err
	}
	_, err = m.a.cfg.Metadata.Propose(ctx, cmd)
	m.a.auditAccessChange(ctx, s, err, c)
	return err
}

func checkChangeCount(n int) error {
	if n > maxChanges {
		return reason.Invalid("changes", "got %d changes in one request; the limit is %d", n, maxChanges)
	}
	return nil
}

// Whoami returns the security mode and the caller's identity. Invalid credentials are an error in every mode, so that
// users can test their credentials before enforcement starts.
func (m Admin) Whoami(ctx context.Context) (access.Mode, Principal, error) {
	if err := m.a.cfg.Metadata.Barrier(ctx); err != nil {
		return "", Principal{}, err
	}
	s := m.a.state()
	p, err := callOf(ctx).principal(s)
	return s.Mode(), p, err
}

// MayDescribeCluster reports whether the caller can describe the cluster without a denial, even one that is only
// audited. It neither blocks nor audits.
func (m Admin) MayDescribeCluster(ctx context.Context) bool {
	return m.a.decide(callOf(ctx), accessCheck{op: access.Describe, resource: access.Cluster}) == nil
}

// SetMode sets the security mode. Only an administrator can enable enforcement, so at least one user still has access
// afterward.
func (m Admin) SetMode(ctx context.Context, mode access.Mode) error {
	return m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		c.Mode = string(mode)
		caller := callOf(ctx)
		switch p, _ := caller.principal(s); { // a caller with invalid credentials is not an administrator
		case mode == "":
			return reason.Invalid("mode", "must be set")
		case mode == access.Enforce && !s.HasAdmin():
			return reason.New(reason.NoAdministrator, "the cluster has no administrator; create one with \"streamhouse user create NAME --admin\"")
		case mode == access.Enforce && !p.Admin:
			err := reason.New(reason.PermissionDenied, "user %s is not an administrator and cannot enable ACL enforcement", p.User)
			return m.a.reportDenial(ctx, caller, &denial{err: err, user: p.User, enforced: true})
		}
		return nil
	})
}

// SetInitialMode sets the mode that the node's settings name, unless the cluster has left the mode off. As in a new
// cluster, there need not be an administrator, because the admin socket can create one.
func (m Admin) SetInitialMode(ctx context.Context, mode access.Mode) error {
	return m.change(WithCall(ctx, SocketCaller(), "initial-security"), func(s *access.State, c *metav1.ChangeAccess) error {
		if s.Mode() == access.Off {
			c.Mode = string(mode)
		}
		return nil
	})
}

var errUnenforcedACLs = reason.Sentinel(reason.WrongNodeState,
	"the security mode is off, so ACLs would have no effect; first run \"streamhouse cluster security observe\"")

// ChangeACLs atomically removes and adds ACLs. It returns how many of the ACLs in remove existed. It rejects a new
// topic ACL that no topic can match, because a mistyped deny ACL would protect nothing. It also rejects a removal that
// a mirror would undo.
func (m Admin) ChangeACLs(ctx context.Context, remove, add []access.ACL) (removed int, err error) {
	return m.changeACLs(ctx, remove, add, func(a access.ACL) error {
		if a.Type == access.Topics {
			return a.CheckPlainName()
		}
		return m.CheckACLName(a)
	})
}

// AddKafkaACLs atomically adds ACLs. It accepts every name that Kafka accepts, so that the ACLs of a Kafka cluster can be
// copied unchanged.
func (m Admin) AddKafkaACLs(ctx context.Context, add []access.ACL) error {
	_, err := m.changeACLs(ctx, nil, add, m.CheckACLName)
	return err
}

// CheckACLName returns an error if the cluster may contain nodes that reject the name of a normalized ACL in Apply.
func (m Admin) CheckACLName(a access.ACL) error {
	if level := m.a.cfg.Metadata.View().FeatureLevel(); level < fsm.FeatureLevelSafeguards && a.CheckPlainName() != nil {
		return reason.Invalid("name", "a name such as %.64q requires feature level %d, but the cluster is at level %d; upgrade all nodes and finish the upgrade",
			a.Name, fsm.FeatureLevelSafeguards, level)
	}
	return nil
}

func (m Admin) changeACLs(ctx context.Context, remove, add []access.ACL, checkAdded func(access.ACL) error) (removed int, err error) {
	err = m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) (err error) {
		all := slices.Concat(remove, add)
		for i := range all {
			if all[i], err = all[i].Normalize(); err == nil && i >= len(remove) {
				err = checkAdded(all[i])
			}
			if err != nil {
				return err
			}
		}
		// A job that applies the same ACLs on every run must keep working.
		isNew := func(a access.ACL) bool { return !s.HasACL(a) }
		if m.a.cfg.OnNetwork && s.Mode() == access.Off && slices.ContainsFunc(all[len(remove):], isNew) {
			return errUnenforcedACLs
		}
		// An older node rejects this resource type in Apply, so its state would diverge.
		level := m.a.cfg.Metadata.View().FeatureLevel()
		if level < fsm.FeatureLevelSchemas && slices.ContainsFunc(add, func(a access.ACL) bool { return a.Type == access.Subjects }) {
			return fsm.LevelTooLow("an ACL on subjects", fsm.FeatureLevelSchemas, level)
		}
		c.AddAcls = access.ACLsToProto(all[len(remove):])
		existing := slices.DeleteFunc(all[:len(remove)], isNew)
		c.RemoveAcls, removed = access.ACLsToProto(existing), len(existing)
		gone := slices.DeleteFunc(existing, func(a access.ACL) bool { return slices.Contains(all[len(remove):], a) })
		return handover.CheckRemoval(m.a.cfg.Metadata.View(), gone)
	})
	return removed, err
}

// SetQuotas atomically sets quotas. A rate of 0 removes a quota.
func (m Admin) SetQuotas(ctx context.Context, quotas []access.Quota) error {
	return m.change(ctx, func(_ *access.State, c *metav1.ChangeAccess) error {
		if err := checkChangeCount(len(quotas)); err != nil {
			return err
		}
		for _, q := range quotas {
			c.SetQuotas = append(c.SetQuotas, q.Proto())
		}
		return nil
	})
}
