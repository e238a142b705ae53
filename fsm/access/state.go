package access

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Mode determines how a cluster treats a request that the ACLs do not allow.
type Mode string

// The security modes.
const (
	Off     Mode = "off"     // the request is served
	Observe Mode = "observe" // the request is served and audited
	Enforce Mode = "enforce" // the request is denied and audited
)

// State holds the users, ACLs and quotas. It is immutable and safe for concurrent use.
type State struct {
	mode   Mode
	users  persistent.SortedMap[string, *User]
	admins int                                   // number of administrators that are not disabled
	tokens persistent.Map[string, *metav1.Token] // by id
	bans   bans
	acls   *aclSet
	quotas persistent.SortedMap[string, map[QuotaKind]float64] // by user
}

// New returns the state of a cluster without users.
func New() *State {
	return &State{
		mode: Off, users: persistent.NewSortedMap[string, *User](), tokens: persistent.NewMap[string, *metav1.Token](),
		bans: bans{names: persistent.NewMap[string, struct{}]()},
		acls: &aclSet{}, quotas: persistent.NewSortedMap[string, map[QuotaKind]float64](),
	}
}

// Mode returns the cluster's mode.
func (s *State) Mode() Mode { return s.mode }

// Apply returns the state after a change, or an error if the change is rejected. Applying a change twice is harmless.
func (s *State) Apply(c *metav1.ChangeAccess) (*State, error) {
	if c.GetUnlessAdmin() && s.HasAdmin() {
		return s, nil
	}
	next := *s
	for _, step := range []func(*metav1.ChangeAccess) error{
		next.putUsers, next.deleteUsers, next.banUsers, next.setScram, next.changeTokens, next.changeACLs, next.setQuotas, next.setMode,
	} {
		if err := step(c); err != nil {
			return nil, err
		}
	}
	if s.HasAdmin() && !next.HasAdmin() {
		return nil, reason.New(reason.NoAdministrator, "cannot remove or disable the last administrator; create another one first")
	}
	return &next, nil
}

func (s *State) setMode(c *metav1.ChangeAccess) error {
	if c.GetMode() == "" {
		return nil
	}
	s.mode = Mode(c.GetMode())
	return oneOf("mode", s.mode, []Mode{Off, Observe, Enforce})
}

func oneOf[T ~string](field string, value T, known []T) error {
	if slices.Contains(known, value) {
		return nil
	}
	return reason.Invalid(field, "got %.64q; must be one of %s", value, known)
}

// These limits on the ACLs of a snapshot item, and on their resource names, keep the item below the item size limit.
const (
	snapshotACLs      = 4000
	snapshotNameBytes = snapshotACLs * maxSubjectBytes
)

// Changes returns the changes that rebuild this state when they are applied to the result of New. It returns none for a
// cluster that does not use access control, so that older releases can still read that cluster's snapshots.
func (s *State) Changes() []*metav1.ChangeAccess {
	var all []*metav1.ChangeAccess
	for u := range s.Users() {
		put := &metav1.PutUser{Name: u.Name, Admin: &u.Admin, Disabled: &u.Disabled, CreatedMs: u.CreatedMs, CreationId: u.creationID}
		all = append(all, &metav1.ChangeAccess{PutUsers: []*metav1.PutUser{put}, SetScram: u.Scram, AddTokens: u.Tokens})
	}
	if names := s.bans.oldestFirst; len(names) > 0 {
		all = append(all, &metav1.ChangeAccess{BanUsers: names})
	}
	for acls := s.ACLs(); len(acls) > 0; {
		n := 0
		for size := 0; n < min(len(acls), snapshotACLs) && size < snapshotNameBytes; n++ {
			size += len(acls[n].Name)
		}
		all, acls = append(all, &metav1.ChangeAccess{AddAcls: ACLsToProto(acls[:n])}), acls[n:]
	}
	for _, q := range s.Quotas() {
		all = append(all, &metav1.ChangeAccess{SetQuotas: []*metav1.Quota{q.Proto()}})
	}
	if s.mode != Off {
		all = append(all, &metav1.ChangeAccess{Mode: string(s.mode)})
	}
	return all
}

// WithoutPasswords returns a copy of the state without SCRAM keys, because the keys would allow offline password
// guessing.
func (s *State) WithoutPasswords() *State {
	next := *s
	for u := range s.Users() {
		u.Scram = nil
		next.users = next.users.Set(u.Name, &u)
	}
	return &next
}
