package kafka

import (
	"cmp"
	"context"
	"net/netip"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth/kafkaacl"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// errACLsDisabled maps to SECURITY_DISABLED, the code that Kafka returns when it has no authorizer. Accepting the
// request instead would mislead the client into believing that ACLs protect the cluster.
var errACLsDisabled = reason.Sentinel(reason.WrongNodeState, "ACLs are disabled in this cluster; enable them with \"streamhouse cluster security observe\"")

// aclState authorizes op on the cluster and returns the access control state. It fails if ACLs are disabled.
func (c *requestContext) aclState(ctx context.Context, op access.Operation) (*access.State, error) {
	s, err := c.auth.Admin().State(ctx, op)
	if err == nil && s.Mode() == access.Off {
		err = errACLsDisabled
	}
	return s, err
}

// describeACLs handles DescribeAcls v1-v3 (KIP-140, KIP-290). It returns the ACLs that match a filter, grouped by
// resource.
//
// Unlike Kafka, it accepts a filter with an unknown value, which matches nothing.
func (c *requestContext) describeACLs(ctx context.Context, r *kmsg.DescribeACLsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeACLsResponse()
	s, err := c.aclState(ctx, access.Describe)
	if res.ErrorCode, res.ErrorMessage = securityError(err); res.ErrorCode != 0 {
		return res, nil
	}
	indexes := make(map[access.ACL]int) // index of each resource in the response
	for _, a := range matchingACLs(s, &kmsg.DeleteACLsRequestFilter{
		ResourceType: r.ResourceType, ResourceName: r.ResourceName, ResourcePatternType: r.ResourcePatternType,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.PermissionType,
	}) {
		k, resource := kafkaacl.Format(a), access.ACL{Type: a.Type, Name: a.Name, Prefix: a.Prefix}
		if _, ok := indexes[resource]; !ok {
			indexes[resource] = len(res.Resources)
			res.Resources = append(res.Resources, kmsg.DescribeACLsResponseResource{ResourceType: k.ResourceType, ResourceName: a.Name, ResourcePatternType: k.ResourcePatternType})
		}
		entry := &res.Resources[indexes[resource]]
		entry.ACLs = append(entry.ACLs, kmsg.DescribeACLsResponseResourceACL{Principal: k.Principal, Host: k.Host, Operation: k.Operation, PermissionType: k.PermissionType})
	}
	return res, nil
}

// createACLs handles CreateAcls v1-v3 (KIP-140, KIP-290). A malformed ACL fails without affecting the others.
//
// Unlike Kafka, it rejects principals that are not of the form User:NAME, including the distinguished name of a
// certificate.
func (c *requestContext) createACLs(ctx context.Context, r *kmsg.CreateACLsRequest) (kmsg.Response, error) {
	_, err := c.aclState(ctx, access.Alter)
	var add []access.ACL
	parseErrs := make([]error, len(r.Creations))
	for i := range r.Creations {
		a, err := kafkaacl.Parse(&r.Creations[i])
		if parseErrs[i] = cmp.Or(err, c.auth.Admin().CheckACLName(a)); parseErrs[i] == nil {
			add = append(add, a)
		}
	}
	if err == nil {
		err = c.auth.Admin().AddKafkaACLs(ctx, add)
	}
	res := kmsg.NewPtrCreateACLsResponse()
	res.Results = make([]kmsg.CreateACLsResponseResult, len(r.Creations))
	for i := range res.Results {
		res.Results[i].ErrorCode, res.Results[i].ErrorMessage = securityError(cmp.Or(err, parseErrs[i]))
	}
	return res, nil
}

// deleteACLs handles DeleteAcls v1-v3 (KIP-140, KIP-290). It deletes and returns the ACLs that match each filter.
//
// Unlike Kafka, it accepts a filter with an unknown value, which matches nothing.
func (c *requestContext) deleteACLs(ctx context.Context, r *kmsg.DeleteACLsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDeleteACLsResponse()
	res.Results = make([]kmsg.DeleteACLsResponseResult, len(r.Filters))
	s, stateErr := c.aclState(ctx, access.Alter)
	for i := range r.Filters {
		out, err := &res.Results[i], stateErr
		var found []access.ACL
		if err == nil {
			found = matchingACLs(s, &r.Filters[i])
			_, err = c.auth.Admin().ChangeACLs(ctx, found, nil)
		}
		if out.ErrorCode, out.ErrorMessage = securityError(err); err != nil {
			continue
		}
		for _, a := range found {
			out.MatchingACLs = append(out.MatchingACLs, kafkaacl.Format(a))
		}
	}
	return res, nil
}

// matchingACLs returns the ACLs that match a filter. It omits those on subjects, because Kafka has no such resource type:
// a client could not decode them, and a tool that synchronizes ACLs would delete them.
func matchingACLs(s *access.State, f *kmsg.DeleteACLsRequestFilter) (found []access.ACL) {
	host := f.Host
	if host != nil {
		if ip, err := netip.ParseAddr(*host); err == nil {
			host = new(access.Host(ip))
		}
	}
	for _, a := range s.ACLs() {
		k := kafkaacl.Format(a)
		if a.Type != access.Subjects && matchesString(f.Principal, k.Principal) && matchesString(host, k.Host) && matchesACLName(f, &k) &&
			(f.ResourceType == kmsg.ACLResourceTypeAny || f.ResourceType == k.ResourceType) &&
			(f.Operation == kmsg.ACLOperationAny || f.Operation == k.Operation) &&
			(f.PermissionType == kmsg.ACLPermissionTypeAny || f.PermissionType == k.PermissionType) {
			found = append(found, a)
		}
	}
	return found
}

// matchesString reports whether text matches a filter. A nil filter matches everything.
func matchesString(filter *string, text string) bool { return filter == nil || *filter == text }

func matchesACLName(f *kmsg.DeleteACLsRequestFilter, a *kmsg.DeleteACLsResponseResultMatchingACL) bool {
	nameMatches := matchesString(f.ResourceName, a.ResourceName)
	if f.ResourcePatternType != kmsg.ACLResourcePatternTypeMatch {
		return nameMatches && (f.ResourcePatternType == kmsg.ACLResourcePatternTypeAny || f.ResourcePatternType == a.ResourcePatternType)
	}
	// MATCH selects every ACL that applies to the resource.
	if a.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
		return nameMatches || strings.HasPrefix(*f.ResourceName, a.ResourceName)
	}
	return nameMatches || a.ResourceName == access.Wildcard
}
