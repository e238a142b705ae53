package access

import (
	"fmt"
	"slices"
	"strings"
	"sync"
)

// Resource is a topic, a group or the cluster, as the target of an operation.
type Resource struct {
	Type ResourceType
	Name string
	// anyName is set if the value represents any resource of the type.
	anyName bool
}

// Cluster is the cluster as a resource.
var Cluster = Resource{Type: Clusters, Name: clusterName}

// Topic returns a topic as a resource.
func Topic(name string) Resource { return Resource{Type: Topics, Name: name} }

// Group returns a consumer group as a resource.
func Group(name string) Resource { return Resource{Type: Groups, Name: name} }

// TransactionalID returns the resource for a transactional id.
func TransactionalID(id string) Resource { return Resource{Type: TransactionalIDs, Name: id} }

// Subject returns the resource for a subject of the schema registry. The name includes the qualifier of its context.
func Subject(name string) Resource { return Resource{Type: Subjects, Name: name} }

// AnyResource represents a resource whose name is not known yet. An operation on it is allowed if an ACL allows the
// operation on at least one resource of the type.
func AnyResource(t ResourceType) Resource {
	if t == Clusters {
		return Cluster
	}
	return Resource{Type: t, anyName: true}
}

// String returns a human-readable description of the resource. Unusual names are quoted and truncated, because clients
// choose them.
func (r Resource) String() string {
	switch {
	case r.Type == Clusters:
		return "the cluster"
	case r.anyName:
		return "any " + string(r.Type)
	case isName(r.Name, maxResourceBytes, "._-"):
		return string(r.Type) + " " + r.Name
	default:
		return fmt.Sprintf("%s %+.64q", r.Type, r.Name)
	}
}

// Decide reports whether the ACLs allow a user on a host to perform op on r. It also returns the ACL that denies the
// operation, if any.
//
// The rules are Kafka's, with one exception: an ACL for all users grants nothing to Anonymous, because the same port
// serves both authenticated and unauthenticated clients.
func (s *State) Decide(user, host string, op Operation, r Resource) (allowed bool, deniedBy *ACL) {
	if op == Create && r.Type == Topics {
		if allowed, _ := s.Decide(user, host, Create, Cluster); allowed {
			return true, nil
		}
	}
	if r.Type == Subjects {
		return s.decideSubject(verdict{user: user, host: host, op: op}, r)
	}
	if r.Type == Topics && strings.HasPrefix(r.Name, LetterPrefix) {
		return s.decideLetters(verdict{user: user, host: host, op: op}, r)
	}
	v := s.collect(verdict{user: user, host: host, op: op}, r)
	return v.result()
}

// decideSubject decides for a subject of the schema registry. The permission to write includes reading, because a
// producer must look up the schemas with which it writes.
func (s *State) decideSubject(v verdict, r Resource) (allowed bool, deniedBy *ACL) {
	own := s.collectSubject(v, r)
	if allowed, deniedBy = own.result(); allowed || deniedBy != nil || v.op != Read {
		return allowed, deniedBy
	}
	v.op = Write
	allowed, _ = s.decideSubject(v, r)
	return allowed, nil
}

// collectSubject is collect for a subject. The subjects T-key and T-value of the default context inherit the ACLs of
// topic T, and a deny on either resource wins.
func (s *State) collectSubject(v verdict, r Resource) verdict {
	own := s.collect(v, r)
	if r.anyName && !own.allowed && own.deniedBy == nil {
		return s.collect(v, AnyResource(Topics))
	}
	for _, suffix := range [...]string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(r.Name, suffix); ok && isName(topic, maxResourceBytes, "._-") {
			own = s.collect(own, Topic(topic))
		}
	}
	return own
}

// collect adds the ACLs of a resource to a verdict.
func (s *State) collect(v verdict, r Resource) verdict {
	index := s.acls.index()
	for _, principal := range [...]string{v.user, Wildcard} {
		acls := index[aclKey{principal, r.Type}]
		if acls == nil {
			continue
		}
		v.add(acls.literal[Wildcard])
		if r.anyName {
			v.add(acls.allowsByHost[v.host])
			v.add(acls.allowsByHost[Wildcard])
			continue
		}
		v.add(acls.literal[r.Name])
		for _, n := range acls.prefixLengths {
			if n <= len(r.Name) {
				v.add(acls.prefixed[r.Name[:n]])
			}
		}
	}
	return v
}

// AdmitsAnonymous reports whether any ACL grants a permission to unauthenticated clients on a host.
func (s *State) AdmitsAnonymous(host string) bool {
	return slices.ContainsFunc(resourceTypes, func(t ResourceType) bool {
		acls := s.acls.index()[aclKey{Anonymous, t}]
		return acls != nil && len(acls.allowsByHost[host])+len(acls.allowsByHost[Wildcard]) > 0
	})
}

// verdict accumulates a decision over the ACLs of a resource.
type verdict struct {
	user, host string
	op         Operation

	allowed  bool
	deniedBy *ACL
}

func (v *verdict) result() (allowed bool, deniedBy *ACL) {
	return v.allowed && v.deniedBy == nil, v.deniedBy
}

func (v *verdict) add(acls []*ACL) {
	for _, a := range acls {
		matchesOp := a.Operation == All || a.Operation == v.op
		switch {
		case a.Host != Wildcard && a.Host != v.host:
		case a.Deny && matchesOp:
			v.deniedBy = a
		case a.Deny, a.User == Wildcard && v.user == Anonymous:
		case matchesOp, implies(a.Operation, v.op):
			v.allowed = true
		}
	}
}

// implies reports whether permission for one operation includes permission for another.
func implies(granted, requested Operation) bool {
	return requested == Describe && (granted == Read || granted == Write || granted == Delete || granted == Alter) || requested == DescribeConfigs && granted == AlterConfigs
}

// aclSet holds the ACLs, with an index that keeps the cost of a decision independent of their number.
type aclSet struct {
	sorted []ACL

	once  sync.Once // the index is built lazily, so that Apply does not wait for it
	byKey map[aclKey]*aclIndex
}

type aclKey struct {
	user         string
	resourceType ResourceType
}

// aclIndex holds the ACLs of one user for one resource type.
type aclIndex struct {
	literal, prefixed map[string][]*ACL // by name
	prefixLengths     []int             // the lengths of the prefixes
	allowsByHost      map[string][]*ACL // allow ACLs by host, one per operation
}

func (s *aclSet) index() map[aclKey]*aclIndex {
	s.once.Do(func() {
		s.byKey = make(map[aclKey]*aclIndex)
		for i := range s.sorted {
			a := &s.sorted[i]
			key := aclKey{a.User, a.Type}
			if s.byKey[key] == nil {
				s.byKey[key] = &aclIndex{literal: map[string][]*ACL{}, prefixed: map[string][]*ACL{}, allowsByHost: map[string][]*ACL{}}
			}
			s.byKey[key].add(a)
		}
	})
	return s.byKey
}

func (h *aclIndex) add(a *ACL) {
	if !a.Deny && !slices.ContainsFunc(h.allowsByHost[a.Host], func(b *ACL) bool { return b.Operation == a.Operation }) {
		h.allowsByHost[a.Host] = append(h.allowsByHost[a.Host], a)
	}
	if !a.Prefix {
		h.literal[a.Name] = append(h.literal[a.Name], a)
		return
	}
	h.prefixed[a.Name] = append(h.prefixed[a.Name], a)
	if !slices.Contains(h.prefixLengths, len(a.Name)) {
		h.prefixLengths = append(h.prefixLengths, len(a.Name))
	}
}
