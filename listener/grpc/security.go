package grpc

import (
	"cmp"
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// securityService implements SecurityService.
type securityService struct {
	streamhousev1.UnimplementedSecurityServiceServer

	admin       auth.Admin
	clusterName string
}

var _ streamhousev1.SecurityServiceServer = (*securityService)(nil)

// GetSecurity implements streamhousev1.SecurityServiceServer.
func (s *securityService) GetSecurity(ctx context.Context, _ *streamhousev1.GetSecurityRequest) (*streamhousev1.GetSecurityResponse, error) {
	mode, p, err := s.admin.Whoami(ctx)
	return &streamhousev1.GetSecurityResponse{
		Mode: string(mode), User: p.User, Admin: p.Admin, ClusterName: s.clusterName, MayDescribeCluster: s.admin.MayDescribeCluster(ctx),
	}, err
}

// SetSecurityMode implements streamhousev1.SecurityServiceServer.
func (s *securityService) SetSecurityMode(ctx context.Context, req *streamhousev1.SetSecurityModeRequest) (*streamhousev1.SetSecurityModeResponse, error) {
	return &streamhousev1.SetSecurityModeResponse{}, s.admin.SetMode(ctx, access.Mode(req.GetMode()))
}

// CreateUser implements streamhousev1.SecurityServiceServer.
func (s *securityService) CreateUser(ctx context.Context, req *streamhousev1.CreateUserRequest) (*streamhousev1.CreateUserResponse, error) {
	return &streamhousev1.CreateUserResponse{}, s.admin.CreateUser(ctx, req.GetName(), req.GetAdmin())
}

// AlterUser implements streamhousev1.SecurityServiceServer.
func (s *securityService) AlterUser(ctx context.Context, req *streamhousev1.AlterUserRequest) (*streamhousev1.AlterUserResponse, error) {
	return &streamhousev1.AlterUserResponse{}, s.admin.AlterUser(ctx, req.GetName(), req.Admin, req.Disabled)
}

// DeleteUser implements streamhousev1.SecurityServiceServer.
func (s *securityService) DeleteUser(ctx context.Context, req *streamhousev1.DeleteUserRequest) (*streamhousev1.DeleteUserResponse, error) {
	return &streamhousev1.DeleteUserResponse{}, s.admin.DeleteUser(ctx, req.GetName())
}

// ListUsers implements streamhousev1.SecurityServiceServer.
func (s *securityService) ListUsers(ctx context.Context, _ *streamhousev1.ListUsersRequest) (*streamhousev1.ListUsersResponse, error) {
	state, err := s.admin.State(ctx, access.Describe)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListUsersResponse{}
	for u := range state.Users() {
		out := &streamhousev1.User{Name: u.Name, Admin: u.Admin, Disabled: u.Disabled, HasPassword: len(u.Scram) > 0}
		for _, t := range u.Tokens {
			out.Tokens = append(out.Tokens, tokenToProto(t))
		}
		res.Users = append(res.Users, out)
	}
	return res, nil
}

// SetPassword implements streamhousev1.SecurityServiceServer.
func (s *securityService) SetPassword(ctx context.Context, req *streamhousev1.SetPasswordRequest) (*streamhousev1.SetPasswordResponse, error) {
	res := &streamhousev1.SetPasswordResponse{}
	if req.GetPassword() == "" {
		res.Password = auth.NewPassword()
	}
	return res, s.admin.SetPassword(ctx, req.GetUser(), cmp.Or(req.GetPassword(), res.GetPassword()))
}

// CreateToken implements streamhousev1.SecurityServiceServer.
func (s *securityService) CreateToken(ctx context.Context, req *streamhousev1.CreateTokenRequest) (*streamhousev1.CreateTokenResponse, error) {
	secret, t, err := s.admin.CreateToken(ctx, req.GetUser(), req.GetLabel(), req.GetValidForMs())
	return &streamhousev1.CreateTokenResponse{Secret: secret, Token: tokenToProto(t)}, err
}

// DeleteToken implements streamhousev1.SecurityServiceServer.
func (s *securityService) DeleteToken(ctx context.Context, req *streamhousev1.DeleteTokenRequest) (*streamhousev1.DeleteTokenResponse, error) {
	return &streamhousev1.DeleteTokenResponse{}, s.admin.DeleteToken(ctx, req.GetId())
}

// ChangeAcls implements streamhousev1.SecurityServiceServer.
func (s *securityService) ChangeAcls(ctx context.Context, req *streamhousev1.ChangeAclsRequest) (*streamhousev1.ChangeAclsResponse, error) {
	removed, err := s.admin.ChangeACLs(ctx, access.ACLsFromProto(req.GetRemove()), access.ACLsFromProto(req.GetAdd()))
	return &streamhousev1.ChangeAclsResponse{Removed: int32(removed)}, err
}

// ListAcls implements streamhousev1.SecurityServiceServer.
func (s *securityService) ListAcls(ctx context.Context, _ *streamhousev1.ListAclsRequest) (*streamhousev1.ListAclsResponse, error) {
	state, err := s.admin.State(ctx, access.Describe)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListAclsResponse{}
	for _, a := range state.ACLs() {
		res.Acls = append(res.Acls, &streamhousev1.Acl{
			User: a.User, Host: a.Host, ResourceType: string(a.Type), Name: a.Name, Prefix: a.Prefix, Operation: string(a.Operation), Deny: a.Deny,
		})
	}
	return res, nil
}

// SetQuotas implements streamhousev1.SecurityServiceServer.
func (s *securityService) SetQuotas(ctx context.Context, req *streamhousev1.SetQuotasRequest) (*streamhousev1.SetQuotasResponse, error) {
	quotas := make([]access.Quota, 0, len(req.GetQuotas()))
	for _, q := range req.GetQuotas() {
		quotas = append(quotas, access.Quota{User: q.GetUser(), Kind: access.QuotaKind(q.GetKind()), PerSecond: q.GetPerSecond()})
	}
	return &streamhousev1.SetQuotasResponse{}, s.admin.SetQuotas(ctx, quotas)
}

// ListQuotas implements streamhousev1.SecurityServiceServer.
func (s *securityService) ListQuotas(ctx context.Context, _ *streamhousev1.ListQuotasRequest) (*streamhousev1.ListQuotasResponse, error) {
	state, err := s.admin.State(ctx, access.Describe)
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.ListQuotasResponse{}
	for _, q := range state.Quotas() {
		res.Quotas = append(res.Quotas, &streamhousev1.Quota{User: q.User, Kind: string(q.Kind), PerSecond: q.PerSecond})
	}
	return res, nil
}

func tokenToProto(t *metav1.Token) *streamhousev1.Token {
	return &streamhousev1.Token{Id: t.GetId(), Label: t.GetLabel(), CreatedMs: t.GetCreatedMs(), ExpiresMs: t.GetExpiresMs()}
}
