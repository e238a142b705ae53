package client

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Security describes the security mode of a cluster and the identity of the calling client.
type Security struct {
	// Mode is "off", "observe" or "enforce".
	Mode string
	// User is the authenticated user, or "ANONYMOUS" for a client without credentials.
	User string
	// Admin reports whether the user is an administrator.
	Admin bool
	// MayDescribeCluster reports whether this client can describe the cluster without a denial, even one that is only
	// audited. Nodes before version 0.6.0 leave it false.
	MayDescribeCluster bool
}

// Security returns the cluster's security mode and the user that this client is authenticated as.
func (a *Admin) Security(ctx context.Context) (Security, error) {
	res, err := request(ctx, a.c, idempotent, api.GetSecurity, &streamhousev1.GetSecurityRequest{})
	return Security{res.GetMode(), res.GetUser(), res.GetAdmin(), res.GetMayDescribeCluster()}, err
}

// ClusterName returns the value of the cluster's --cluster-name, or "" if the node is too old to report it. Unlike
// [Admin.ClusterStatus], it needs no permission and does not wait for unavailable nodes.
func (a *Admin) ClusterName(ctx context.Context) (string, error) {
	res, err := request(ctx, a.c, idempotent, api.GetSecurity, &streamhousev1.GetSecurityRequest{})
	return res.GetClusterName(), err
}

// SetSecurityMode sets how the cluster treats a request that no ACL allows: "off" serves it, "observe" serves it and
// writes it to the audit log, and "enforce" denies it.
func (a *Admin) SetSecurityMode(ctx context.Context, mode string) error {
	_, err := request(ctx, a.c, idempotent, api.SetSecurityMode, &streamhousev1.SetSecurityModeRequest{Mode: mode})
	return err
}

// User describes a user of a cluster.
type User struct {
	// Name is the user name. It is also the common name in the user's certificates.
	Name string
	// Admin grants the user all permissions. Disabled denies all requests from the user.
	Admin, Disabled bool
	// HasPassword reports whether the user has a password, which Kafka clients use to log in.
	HasPassword bool
	// Tokens lists the user's tokens, oldest first.
	Tokens []Token
}

// Token describes a token without its secret.
type Token struct {
	// ID identifies the token and is part of the token string. Label is a free-form description.
	ID, Label string
	// Created and Expires have millisecond precision. Expires is the zero time if the token never expires.
	Created, Expires time.Time
}

func tokenOf(t *streamhousev1.Token) Token {
	out := Token{ID: t.GetId(), Label: t.GetLabel(), Created: time.UnixMilli(t.GetCreatedMs())}
	if t.GetExpiresMs() != 0 {
		out.Expires = time.UnixMilli(t.GetExpiresMs())
	}
	return out
}

// UserChange describes the changes that [Admin.AlterUser] applies.
type UserChange struct {
	// Admin and Disabled are the new values. A nil field keeps the current value.
	Admin, Disabled *bool
}

// CreateUser creates a user without credentials.
func (a *Admin) CreateUser(ctx context.Context, name string, admin bool) error {
	_, err := request(ctx, a.c, nonIdempotent, api.CreateUser, &streamhousev1.CreateUserRequest{Name: name, Admin: admin})
	return err
}

// AlterUser applies change to a user. It fails if the cluster would lose its last administrator.
func (a *Admin) AlterUser(ctx context.Context, name string, change UserChange) error {
	_, err := request(ctx, a.c, idempotent, api.AlterUser, &streamhousev1.AlterUserRequest{Name: name, Admin: change.Admin, Disabled: change.Disabled})
	return err
}

// DeleteUser deletes a user with its password, tokens, quotas and allow ACLs. The cluster rejects certificates and JWTs
// with the user's name until the user is created again. Deny ACLs remain, and so do the ACLs that a mirror copies.
func (a *Admin) DeleteUser(ctx context.Context, name string) error {
	_, err := request(ctx, a.c, nonIdempotent, api.DeleteUser, &streamhousev1.DeleteUserRequest{Name: name})
	return err
}

// ListUsers returns all users, sorted by name.
func (a *Admin) ListUsers(ctx context.Context) ([]User, error) {
	res, err := request(ctx, a.c, idempotent, api.ListUsers, &streamhousev1.ListUsersRequest{})
	return convert(res.GetUsers(), func(u *streamhousev1.User) User {
		return User{u.GetName(), u.GetAdmin(), u.GetDisabled(), u.GetHasPassword(), convert(u.GetTokens(), tokenOf)}
	}), err
}

// SetPassword sets the password that Kafka clients use to log in as user. If password is empty, the cluster generates
// one and SetPassword returns it.
func (a *Admin) SetPassword(ctx context.Context, user, password string) (generated string, err error) {
	res, err := request(ctx, a.c, nonIdempotent, api.SetPassword, &streamhousev1.SetPasswordRequest{User: user, Password: password})
	return res.GetPassword(), err
}

// CreateToken creates a token for a user. The cluster stores only a hash of the secret, so the secret cannot be
// retrieved later. If validFor is 0, the token never expires.
func (a *Admin) CreateToken(ctx context.Context, user, label string, validFor time.Duration) (secret string, token Token, err error) {
	if validFor != 0 && validFor < time.Millisecond {
		return "", Token{}, invalidFieldError("valid_for_ms", "got %s; must be 0 or at least 1ms", validFor)
	}
	res, err := request(ctx, a.c, nonIdempotent, api.CreateToken, &streamhousev1.CreateTokenRequest{User: user, Label: label, ValidForMs: validFor.Milliseconds()})
	return res.GetSecret(), tokenOf(res.GetToken()), err
}

// DeleteToken deletes the token with the given ID.
func (a *Admin) DeleteToken(ctx context.Context, id string) error {
	_, err := request(ctx, a.c, nonIdempotent, api.DeleteToken, &streamhousev1.DeleteTokenRequest{Id: id})
	return err
}

// ACL allows or denies a user an operation on a resource, as in Kafka.
type ACL struct {
	// User is a user name, "*" for all users, or "ANONYMOUS".
	User string
	// Host is the client's IP address. An empty string or "*" matches any address.
	Host string
	// ResourceType is "topic", "group", "cluster", "transactional-id" or "subject".
	ResourceType string
	// Name is the name of the resource, or "*" for all resources of the type. It is not needed for the type "cluster".
	Name string
	// Prefix applies the ACL to all resources whose names start with Name.
	Prefix bool
	// Operation is "all", "read", "write", "create", "delete", "alter", "describe", "describe-configs" or
	// "alter-configs".
	Operation string
	// Deny makes the ACL deny the operation instead of allowing it. Deny ACLs take precedence over allow ACLs.
	Deny bool
}

func (a ACL) proto() *streamhousev1.Acl {
	return &streamhousev1.Acl{User: a.User, Host: a.Host, ResourceType: a.ResourceType, Name: a.Name, Prefix: a.Prefix, Operation: a.Operation, Deny: a.Deny}
}

// AddACLs adds ACLs atomically. Adding an ACL that already exists is not an error.
func (a *Admin) AddACLs(ctx context.Context, acls ...ACL) error {
	_, err := request(ctx, a.c, idempotent, api.ChangeAcls, &streamhousev1.ChangeAclsRequest{Add: convert(acls, ACL.proto)})
	return err
}

// RemoveACLs removes the ACLs that are identical to the given ones and returns how many it removed.
func (a *Admin) RemoveACLs(ctx context.Context, acls ...ACL) (removed int, err error) {
	res, err := request(ctx, a.c, nonIdempotent, api.ChangeAcls, &streamhousev1.ChangeAclsRequest{Remove: convert(acls, ACL.proto)})
	return int(res.GetRemoved()), err
}

// ListACLs returns all ACLs, sorted by user and resource.
func (a *Admin) ListACLs(ctx context.Context) ([]ACL, error) {
	res, err := request(ctx, a.c, idempotent, api.ListAcls, &streamhousev1.ListAclsRequest{})
	return convert(res.GetAcls(), func(a *streamhousev1.Acl) ACL {
		return ACL{a.GetUser(), a.GetHost(), a.GetResourceType(), a.GetName(), a.GetPrefix(), a.GetOperation(), a.GetDeny()}
	}), err
}

// Quota is a rate limit for a user. Each node enforces it separately.
type Quota struct {
	// User is the user that the quota applies to. An empty name sets the default for users who have no quota of the
	// same Kind. The default does not apply to administrators.
	User string
	// Kind is "produce-bytes", "consume-bytes", "requests" or "partitions".
	Kind string
	// PerSecond is the allowed rate. Setting it to 0 removes the quota.
	PerSecond float64
}

// SetQuotas sets quotas atomically.
func (a *Admin) SetQuotas(ctx context.Context, quotas ...Quota) error {
	_, err := request(ctx, a.c, idempotent, api.SetQuotas, &streamhousev1.SetQuotasRequest{Quotas: convert(quotas, func(q Quota) *streamhousev1.Quota {
		return &streamhousev1.Quota{User: q.User, Kind: q.Kind, PerSecond: q.PerSecond}
	})})
	return err
}

// ListQuotas returns all quotas, sorted by user and kind.
func (a *Admin) ListQuotas(ctx context.Context) ([]Quota, error) {
	res, err := request(ctx, a.c, idempotent, api.ListQuotas, &streamhousev1.ListQuotasRequest{})
	return convert(res.GetQuotas(), func(q *streamhousev1.Quota) Quota { return Quota{q.GetUser(), q.GetKind(), q.GetPerSecond()} }), err
}

func convert[From, To any](list []From, fn func(From) To) (out []To) {
	for _, item := range list {
		out = append(out, fn(item))
	}
	return out
}
