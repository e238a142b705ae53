package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Operation is an action that an ACL allows or denies. The operations are the same as Kafka's.
type Operation string

// The operations that requests require. In an ACL, All matches every operation.
const (
	All             Operation = "all"
	Read            Operation = "read"
	Write           Operation = "write"
	Create          Operation = "create"
	Delete          Operation = "delete"
	Alter           Operation = "alter"
	Describe        Operation = "describe"
	DescribeConfigs Operation = "describe-configs"
	AlterConfigs    Operation = "alter-configs"
)

// Operations that no request requires. They are stored and reported, so that the ACLs of a Kafka cluster can be copied
// unchanged.
const (
	ClusterAction   Operation = "cluster-action"
	IdempotentWrite Operation = "idempotent-write"
)

// ResourceType is the type of resource that an ACL applies to. All but Subjects are the same as
// Kafka's.
type ResourceType string

// The resource types that requests use.
const (
	Topics           ResourceType = "topic"
	Groups           ResourceType = "group"
	Clusters         ResourceType = "cluster"
	TransactionalIDs ResourceType = "transactional-id"
	Subjects         ResourceType = "subject"
)

// The values that an ACL may contain.
var (
	operations    = []Operation{All, Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs, ClusterAction, IdempotentWrite}
	resourceTypes = []ResourceType{Topics, Groups, Clusters, TransactionalIDs, Subjects}
)

const (
	// Wildcard matches every user, host or resource name in an ACL.
	Wildcard = "*"
	// clusterName is the name of the cluster as a resource, as in Kafka.
	clusterName = "kafka-cluster"

	maxACLs = 50_000
)

// ACL allows or denies an operation on a resource for a user.
type ACL struct {
	User, Host string
	Type       ResourceType
	Name       string
	// Prefix applies the ACL to every name that starts with Name.
	Prefix    bool
	Operation Operation
	Deny      bool
}

// String returns a human-readable description of the ACL. A name that is not plain is quoted and truncated.
func (a ACL) String() string {
	verb, name := "allow", a.Name
	if a.Deny {
		verb = "deny"
	}
	if a.CheckPlainName() != nil {
		name = fmt.Sprintf("%+.1024q", name)
	}
	if a.Prefix {
		name += Wildcard
	}
	return fmt.Sprintf("%s %s from %s: %s on %s %s", verb, a.User, a.Host, a.Operation, a.Type, name)
}

// Normalize validates the ACL and returns it in its stored form. An empty host becomes Wildcard, and an empty name of
// the cluster resource becomes "kafka-cluster".
func (a ACL) Normalize() (ACL, error) {
	if a.Host = cmp.Or(a.Host, Wildcard); a.Host != Wildcard {
		ip, err := netip.ParseAddr(a.Host)
		if err != nil {
			return a, reason.Invalid("host", "got %.64q; must be an IP address or %s", a.Host, Wildcard)
		}
		a.Host = Host(ip)
	}
	if a.Type == Clusters {
		a.Name = cmp.Or(a.Name, clusterName)
	}
	return a, a.validate()
}

// Host returns an IP address in the canonical form that ACLs use.
func Host(ip netip.Addr) string { return ip.Unmap().WithZone("").String() }

func (a ACL) validate() error {
	if err := ValidateUser(a.User); err != nil && a.User != Wildcard && a.User != Anonymous {
		return err
	}
	switch {
	case !isName(a.Host, maxTextBytes, ".:*"):
		return reason.Invalid("host", "%.64q is malformed", a.Host)
	case a.Type == Clusters && (a.Name != clusterName || a.Prefix):
		return reason.Invalid("name", "the name of the cluster resource must be %s", clusterName)
	}
	return cmp.Or(validateName(a.Name), oneOf("resource_type", a.Type, resourceTypes), oneOf("operation", a.Operation, operations))
}

// ACLMessage is implemented by the protobuf messages that describe an ACL.
type ACLMessage interface {
	GetUser() string
	GetHost() string
	GetResourceType() string
	GetName() string
	GetPrefix() bool
	GetOperation() string
	GetDeny() bool
}

// ACLsFromProto returns the ACLs of a command or a request.
func ACLsFromProto[M ACLMessage](list []M) []ACL {
	out := make([]ACL, len(list))
	for i, m := range list {
		out[i] = ACL{m.GetUser(), m.GetHost(), ResourceType(m.GetResourceType()), m.GetName(), m.GetPrefix(), Operation(m.GetOperation()), m.GetDeny()}
	}
	return out
}

// ACLsToProto converts ACLs to their form in a metadata command.
func ACLsToProto(list []ACL) []*metav1.Acl {
	out := make([]*metav1.Acl, len(list))
	for i, a := range list {
		out[i] = &metav1.Acl{User: a.User, Host: a.Host, ResourceType: string(a.Type), Name: a.Name, Prefix: a.Prefix, Operation: string(a.Operation), Deny: a.Deny}
	}
	return out
}

// ACLs returns all ACLs, sorted by user and resource. The caller must not modify the result.
func (s *State) ACLs() []ACL { return s.acls.sorted }

// HasACL reports whether an ACL exists.
func (s *State) HasACL(a ACL) bool { return contains(s.acls.sorted, a) }

func contains(sorted []ACL, a ACL) bool {
	_, found := slices.BinarySearchFunc(sorted, a, compareACLs)
	return found
}

func compareACLs(a, b ACL) int {
	number := func(set bool) int {
		if set {
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.Type, b.Type), cmp.Compare(a.Name, b.Name), number(a.Prefix)-number(b.Prefix),
		cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Host, b.Host), number(a.Deny)-number(b.Deny))
}

func (s *State) changeACLs(c *metav1.ChangeAccess) error {
	remove, add := ACLsFromProto(c.GetRemoveAcls()), ACLsFromProto(c.GetAddAcls())
	if len(remove)+len(add) == 0 {
		return nil
	}
	slices.SortFunc(remove, compareACLs)
	slices.SortFunc(add, compareACLs)
	kept := s.acls.sorted
	if len(remove) > 0 {
		kept = slices.DeleteFunc(slices.Clone(kept), func(a ACL) bool { return contains(remove, a) })
	}
	all := make([]ACL, 0, len(kept)+len(add))
	// Merge instead of sorting, because startup may replay thousands of single-ACL changes.
	for _, a := range slices.Compact(add) {
		if err := a.validate(); err != nil {
			return err
		}
		if i, found := slices.BinarySearchFunc(kept, a, compareACLs); !found {
			all, kept = append(append(all, kept[:i]...), a), kept[i:]
		}
	}
	if all = append(all, kept...); len(all) > maxACLs {
		return reason.Invalid("acls", "the cluster would have %d ACLs; the limit is %d", len(all), maxACLs)
	}
	s.acls = &aclSet{sorted: all}
	return checkTotalNameBytes(all)
}
