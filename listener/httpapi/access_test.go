package httpapi

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestManageUsersAndTokens(t *testing.T) {
	f := newFixture(t)
	f.enforce("root")
	call[noContent](f, http.MethodPost, "/users", `{"name":"alice"}`)
	f.do(http.MethodPost, "/users", `{"name":"alice"}`).requireError(http.StatusConflict, "USER_EXISTS")
	call[noContent](f, http.MethodPatch, "/users/alice", `{"admin":true,"disabled":true}`)
	call[noContent](f, http.MethodPatch, "/users/alice", `{"disabled":false}`)
	require.Empty(t, call[Password](f, http.MethodPut, "/users/alice/password", `{"password":"correct horse"}`).Password)
	password := call[Password](f, http.MethodPut, "/users/alice/password", `{}`).Password
	created := call[CreatedToken](f, http.MethodPost, "/users/alice/tokens", `{"label":"ci","valid_for_ms":3600000}`)
	require.Equal(t, created.Token.CreatedMs+3_600_000, created.Token.ExpiresMs)

	first := call[UserList](f, http.MethodGet, "/users?limit=1", "")
	require.Equal(t, []User{{Name: "alice", ID: first.Users[0].ID, Admin: true, HasPassword: true, Tokens: []Token{created.Token}}}, first.Users)
	require.Equal(t, 2, first.Total)

	f.do(http.MethodDelete, "/tokens/"+created.Secret, "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	call[noContent](f, http.MethodDelete, "/tokens/"+created.Token.ID, "")
	f.do(http.MethodDelete, "/tokens/"+created.Token.ID, "").requireError(http.StatusNotFound, "TOKEN_NOT_FOUND")
	require.Zero(t, call[CreatedToken](f, http.MethodPost, "/users/alice/tokens", "").Token.ExpiresMs)
	call[Session](f, http.MethodPost, "/session", `{"user":"alice","password":"`+password+`"}`)

	call[noContent](f, http.MethodDelete, "/users/alice", "")
	second := call[UserList](f, http.MethodGet, "/users?limit=1&cursor="+first.NextCursor, "")
	require.Equal(t, "root", second.Users[0].Name, "a deletion must not shift the next page")
	require.Empty(t, second.NextCursor)
	f.do(http.MethodGet, "/users?cursor=AAAA", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
}

func TestManageACLsQuotasAndMode(t *testing.T) {
	f := newFixture(t)
	f.enforce("root")
	const (
		read = `{"user":"alice","host":"*","resource_type":"topic","name":"logs-","prefix":true,"operation":"read"}`
		deny = `{"user":"bob","host":"10.0.0.1","resource_type":"group","name":"g","operation":"all","deny":true}`
	)
	require.JSONEq(t, `{"acls":[],"total":0}`, f.do(http.MethodGet, "/acls", "").body)
	call[ACLChangeResult](f, http.MethodPatch, "/acls", `{"add":[`+read+`,`+deny+`]}`)
	first := call[ACLList](f, http.MethodGet, "/acls?limit=1", "")
	second := call[ACLList](f, http.MethodGet, "/acls?limit=1&cursor="+first.NextCursor, "")
	require.ElementsMatch(t, []ACL{
		{User: "alice", Host: "*", ResourceType: "topic", Name: "logs-", Prefix: true, Operation: "read"},
		{User: "bob", Host: "10.0.0.1", ResourceType: "group", Name: "g", Operation: "all", Deny: true},
	}, append(first.ACLs, second.ACLs...))
	require.Equal(t, 1, call[ACLChangeResult](f, http.MethodPatch, "/acls", `{"remove":[`+read+`]}`).Removed)
	require.JSONEq(t, `{"acls":[`+deny+`],"total":1}`, f.do(http.MethodGet, "/acls", "").body)

	call[noContent](f, http.MethodPatch, "/quotas", `{"quotas":[{"kind":"requests","per_second":5},{"user":"bob","kind":"partitions","per_second":0.5}]}`)
	call[noContent](f, http.MethodPatch, "/quotas", `{"quotas":[{"kind":"requests","per_second":0}]}`)
	require.JSONEq(t, `{"quotas":[{"user":"bob","kind":"partitions","per_second":0.5}],"total":1}`, f.do(http.MethodGet, "/quotas", "").body)

	call[noContent](f, http.MethodPut, "/security-mode", `{"mode":"off"}`)
	f.header.Del("Authorization")
	s := call[Session](f, http.MethodGet, "/session", "")
	require.Equal(t, "off", s.SecurityMode)
	require.NotContains(t, s.Actions, "describe_access", "the cluster has an administrator")
	f.do(http.MethodGet, "/acls", "").requireError(http.StatusUnauthorized, "UNAUTHENTICATED")
}
