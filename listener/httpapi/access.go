package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// accessListTimeout limits how long a list of users, ACLs or quotas waits for the metadata leader.
const accessListTimeout = 5 * time.Second

// SecurityMode holds the cluster's security mode.
type SecurityMode struct {
	Mode string `json:"mode" enum:"off,observe,enforce" doc:"Whether a request that no ACL allows is served, served and audited, or denied."`
}

// ACL allows or denies an operation on a resource for a user.
type ACL struct {
	User         string `json:"user" example:"billing" doc:"The user name, * for every authenticated user, or ANONYMOUS."`
	Host         string `json:"host,omitzero" example:"*" doc:"The client's IP address. The default is *, which matches any address."`
	ResourceType string `json:"resource_type" enum:"topic,group,cluster,transactional-id,subject" doc:"The type of the resource."`
	Name         string `json:"name,omitzero" example:"invoices" doc:"The name of the resource, or * for all names. The cluster needs no name."`
	Prefix       bool   `json:"prefix,omitzero" doc:"Whether the ACL applies to every name that starts with name."`
	Operation    string `json:"operation" enum:"all,read,write,create,delete,alter,describe,describe-configs,alter-configs,cluster-action,idempotent-write" doc:"The operation."`
	Deny         bool   `json:"deny,omitzero" doc:"Whether the ACL denies the operation. A deny ACL takes precedence."`
}

// ACLList is one page of ACLs.
type ACLList struct {
	ACLs []ACL `json:"acls" doc:"The ACLs."`
	Page
}

// ACLChange lists ACLs to add and to remove in one atomic step.
type ACLChange struct {
	Add    []ACL `json:"add,omitzero" doc:"The ACLs to add."`
	Remove []ACL `json:"remove,omitzero" doc:"The ACLs to remove. Each must match an ACL exactly."`
}

// ACLChangeResult is the result of an ACLChange.
type ACLChangeResult struct {
	Removed int `json:"removed" doc:"How many of the ACLs to remove existed."`
}

// Quota limits the rate at which a user can use each node.
type Quota struct {
	User      string  `json:"user,omitzero" example:"billing" doc:"The user name. It is absent for the default quota."`
	Kind      string  `json:"kind" enum:"produce-bytes,consume-bytes,requests,partitions" doc:"What the quota limits."`
	PerSecond float64 `json:"per_second" minimum:"0" example:"1048576" doc:"The limit per second and node. In a request, 0 removes the quota."`
}

// QuotaList is one page of quotas.
type QuotaList struct {
	Quotas []Quota `json:"quotas" doc:"The quotas, sorted by user and kind."`
	Page
}

// QuotaChange lists quotas to set in one atomic step.
type QuotaChange struct {
	Quotas []Quota `json:"quotas" doc:"The quotas to set or remove. Other quotas stay unchanged."`
}

func (s *Server) registerAccess() {
	const tag = "Access"
	handle(s, route{
		ID: "SetSecurityMode", Method: http.MethodPut, Path: "/security-mode", Tag: tag, Summary: "Set the security mode",
		Description: "Only an administrator can set the mode to enforce.",
	}, s.setSecurityMode)
	handle(s, route{ID: "ListACLs", Method: http.MethodGet, Path: "/acls", Tag: tag, Summary: "List ACLs"}, s.listACLs)
	handle(s, route{ID: "ChangeACLs", Method: http.MethodPatch, Path: "/acls", Tag: tag, Summary: "Add and remove ACLs"}, s.changeACLs)
	handle(s, route{ID: "ListQuotas", Method: http.MethodGet, Path: "/quotas", Tag: tag, Summary: "List quotas"}, s.listQuotas)
	handle(s, route{ID: "SetQuotas", Method: http.MethodPatch, Path: "/quotas", Tag: tag, Summary: "Set and remove quotas"}, s.setQuotas)
}

// accessState returns the current users, ACLs and quotas, if the caller may see them.
func (s *Server) accessState(ctx context.Context) (*access.State, error) {
	ctx, cancel := context.WithTimeout(ctx, accessListTimeout)
	defer cancel()
	return s.auth.Admin().State(ctx, access.Describe)
}

func (s *Server) setSecurityMode(ctx context.Context, in *struct{ Body SecurityMode }) (*noContent, error) {
	return nil, s.auth.Admin().SetMode(ctx, access.Mode(in.Body.Mode))
}

func (s *Server) listACLs(ctx context.Context, in *Paging) (*ACLList, error) {
	state, err := s.accessState(ctx)
	if err != nil {
		return nil, err
	}
	acls, page, err := pageByIndex(*in, state.ACLs())
	out := &ACLList{Page: page}
	for _, a := range acls {
		out.ACLs = append(out.ACLs, ACL{
			User: a.User, Host: a.Host, ResourceType: string(a.Type), Name: a.Name, Prefix: a.Prefix, Operation: string(a.Operation), Deny: a.Deny,
		})
	}
	return out, err
}

func (s *Server) changeACLs(ctx context.Context, in *struct{ Body ACLChange }) (*ACLChangeResult, error) {
	removed, err := s.auth.Admin().ChangeACLs(ctx, toAccessACLs(in.Body.Remove), toAccessACLs(in.Body.Add))
	return &ACLChangeResult{Removed: removed}, err
}

func toAccessACLs(acls []ACL) []access.ACL {
	out := make([]access.ACL, len(acls))
	for i, a := range acls {
		out[i] = access.ACL{
			User: a.User, Host: a.Host, Type: access.ResourceType(a.ResourceType), Name: a.Name, Prefix: a.Prefix,
			Operation: access.Operation(a.Operation), Deny: a.Deny,
		}
	}
	return out
}

func (s *Server) listQuotas(ctx context.Context, in *Paging) (*QuotaList, error) {
	state, err := s.accessState(ctx)
	if err != nil {
		return nil, err
	}
	quotas, page, err := pageByKey(*in, state.Quotas(), func(q access.Quota) string { return q.User + " " + string(q.Kind) })
	out := &QuotaList{Page: page}
	for _, q := range quotas {
		out.Quotas = append(out.Quotas, Quota{User: q.User, Kind: string(q.Kind), PerSecond: q.PerSecond})
	}
	return out, err
}

func (s *Server) setQuotas(ctx context.Context, in *struct{ Body QuotaChange }) (*noContent, error) {
	quotas := make([]access.Quota, len(in.Body.Quotas))
	for i, q := range in.Body.Quotas {
		quotas[i] = access.Quota{User: q.User, Kind: access.QuotaKind(q.Kind), PerSecond: q.PerSecond}
	}
	return nil, s.auth.Admin().SetQuotas(ctx, quotas)
}
