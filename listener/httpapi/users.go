package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// User is a user of the cluster.
type User struct {
	Name        string  `json:"name" example:"billing" doc:"The user name."`
	Admin       bool    `json:"admin" doc:"Whether the user may do everything, regardless of ACLs."`
	Disabled    bool    `json:"disabled" doc:"Whether all of the user's credentials are rejected."`
	HasPassword bool    `json:"has_password" doc:"Whether the user has a password."`
	Tokens      []Token `json:"tokens" doc:"The user's tokens, without their secrets."`
	ID          string  `json:"id" doc:"A value for if_id. It tells the user from an earlier one of the same name."`
}

// Token describes a token without its secret.
type Token struct {
	ID        string `json:"id" example:"3f9a1c0b7d2e4a65" doc:"The token's id, which is not secret."`
	Label     string `json:"label" example:"ci" doc:"A note about the token's purpose. It may be empty."`
	CreatedMs int64  `json:"created_ms" doc:"When the token was created."`
	ExpiresMs int64  `json:"expires_ms,omitzero" doc:"When the token expires. It is absent if the token never expires."`
}

// UserList is one page of users.
type UserList struct {
	Users []User `json:"users" doc:"The users, sorted by name."`
	Page
}

// NewUser describes a user to create.
type NewUser struct {
	Name  string `json:"name" pattern:"^[a-zA-Z0-9._@-]{1,128}$" patternDescription:"1 to 128 ASCII letters, digits, periods, underscores, hyphens or at signs" example:"billing" doc:"The user name."`
	Admin bool   `json:"admin,omitzero" doc:"Whether the user may do everything, regardless of ACLs."`
}

// UserChange lists the properties of a user to change.
type UserChange struct {
	Admin    *bool `json:"admin,omitzero" doc:"Whether the user may do everything. If absent, it stays unchanged."`
	Disabled *bool `json:"disabled,omitzero" doc:"Whether the user's credentials are rejected. If absent, it stays unchanged."`
}

// Password holds a password that the caller chooses or the node generates.
type Password struct {
	Password string `json:"password,omitzero" minLength:"1" doc:"The password, of 8 to 1,024 bytes. If a request omits it, the response contains a generated one."`
}

// NewToken describes a token to create.
type NewToken struct {
	Label      string `json:"label,omitzero" maxLength:"128" example:"ci" doc:"A note about the token's purpose."`
	ValidForMs int64  `json:"valid_for_ms,omitzero" minimum:"0" example:"86400000" doc:"The token's lifetime. If absent or 0, the token never expires."`
}

// CreatedToken is a new token with its secret.
type CreatedToken struct {
	Secret string `json:"secret" doc:"The value for the Authorization header. It cannot be retrieved again."`
	Token  Token  `json:"token" doc:"The token's description."`
}

// UserPath is the path parameter that names a user.
type UserPath struct {
	User string `path:"user" example:"billing" doc:"The user name."`
}

type alterUserInput struct {
	UserPath
	Body UserChange
}

type setPasswordInput struct {
	UserPath
	Body Password
}

type createTokenInput struct {
	UserPath
	Body *NewToken
}

type deleteTokenInput struct {
	ID string `path:"id" pattern:"^[0-9a-f]{16}$" patternDescription:"16 hexadecimal digits" example:"3f9a1c0b7d2e4a65" doc:"The token's id, not its secret."`
}

func (s *Server) registerUsers() {
	const tag = "Users"
	handle(s, route{ID: "ListUsers", Method: http.MethodGet, Path: "/users", Tag: tag, Summary: "List users and their tokens"}, s.listUsers)
	handle(s, route{ID: "CreateUser", Method: http.MethodPost, Path: "/users", Tag: tag, Summary: "Create a user"}, s.createUser)
	handle(s, route{ID: "AlterUser", Method: http.MethodPatch, Path: "/users/{user}", Tag: tag, Summary: "Change a user"}, s.alterUser)
	handle(s, route{
		ID: "DeleteUser", Method: http.MethodDelete, Path: "/users/{user}", Tag: tag,
		Summary: "Delete a user with its credentials, quotas and allow ACLs",
	}, s.deleteUser)
	handle(s, route{
		ID: "SetPassword", Method: http.MethodPut, Path: "/users/{user}/password", Tag: tag, Summary: "Set a user's password",
		Description: "Sessions that were created with the previous password end.",
	}, s.setPassword)
	handle(s, route{
		ID: "CreateToken", Method: http.MethodPost, Path: "/users/{user}/tokens", Tag: tag, Summary: "Create a token", Status: http.StatusCreated,
	}, s.createToken)
	handle(s, route{ID: "DeleteToken", Method: http.MethodDelete, Path: "/tokens/{id}", Tag: tag, Summary: "Delete a token"}, s.deleteToken)
}

func (s *Server) listUsers(ctx context.Context, in *Paging) (*UserList, error) {
	state, err := s.accessState(ctx)
	if err != nil {
		return nil, err
	}
	users, page, err := pageByKey(*in, slices.Collect(state.Users()), func(u access.User) string { return u.Name })
	out := &UserList{Page: page}
	for _, u := range users {
		user := User{Name: u.Name, ID: u.ID(), Admin: u.Admin, Disabled: u.Disabled, HasPassword: len(u.Scram) > 0}
		for _, t := range u.Tokens {
			user.Tokens = append(user.Tokens, tokenOf(t))
		}
		out.Users = append(out.Users, user)
	}
	return out, err
}

func tokenOf(t *metav1.Token) Token {
	return Token{ID: t.GetId(), Label: t.GetLabel(), CreatedMs: t.GetCreatedMs(), ExpiresMs: t.GetExpiresMs()}
}

func (s *Server) createUser(ctx context.Context, in *struct{ Body NewUser }) (*noContent, error) {
	return nil, s.auth.Admin().CreateUser(ctx, in.Body.Name, in.Body.Admin)
}

func (s *Server) alterUser(ctx context.Context, in *alterUserInput) (*noContent, error) {
	return nil, s.auth.Admin().AlterUser(ctx, in.User, in.Body.Admin, in.Body.Disabled)
}

func (s *Server) deleteUser(ctx context.Context, in *UserPath) (*noContent, error) {
	return nil, s.auth.Admin().DeleteUser(ctx, in.User)
}

func (s *Server) setPassword(ctx context.Context, in *setPasswordInput) (*Password, error) {
	generated := &Password{}
	if in.Body.Password == "" {
		generated.Password = auth.NewPassword()
	}
	return generated, s.auth.Admin().SetPassword(ctx, in.User, cmp.Or(in.Body.Password, generated.Password))
}

func (s *Server) createToken(ctx context.Context, in *createTokenInput) (*CreatedToken, error) {
	body := cmp.Or(in.Body, &NewToken{})
	secret, t, err := s.auth.Admin().CreateToken(ctx, in.User, body.Label, body.ValidForMs)
	return &CreatedToken{Secret: secret, Token: tokenOf(t)}, err
}

func (s *Server) deleteToken(ctx context.Context, in *deleteTokenInput) (*noContent, error) {
	return nil, s.auth.Admin().DeleteToken(ctx, in.ID)
}
