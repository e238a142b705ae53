package kafka

import (
	"bytes"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// scramMechanisms maps the mechanism numbers of the Kafka protocol to their names.
var scramMechanisms = map[int8]string{1: access.ScramSHA256, 2: access.ScramSHA512}

// describeScramCredentials handles DescribeUserScramCredentials v0 (KIP-554). It returns the mechanisms for which each
// user has a password. A request that names no users selects every user with a password.
func (c *requestContext) describeScramCredentials(ctx context.Context, r *kmsg.DescribeUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeUserSCRAMCredentialsResponse()
	s, err := c.auth.Admin().State(ctx, access.Describe)
	if res.ErrorCode, res.ErrorMessage = securityError(err); res.ErrorCode != 0 {
		return res, nil
	}
	for _, requested := range r.Users {
		res.Results = append(res.Results, describeScram(s, requested.Name))
	}
	if len(r.Users) > 0 {
		return res, nil
	}
	for u := range s.Users() {
		if len(u.Scram) > 0 {
			res.Results = append(res.Results, describeScram(s, u.Name))
		}
	}
	return res, nil
}

func describeScram(s *access.State, name string) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	out := kmsg.DescribeUserSCRAMCredentialsResponseResult{User: name}
	u, _ := s.User(name)
	for number := int8(1); scramMechanisms[number] != ""; number++ {
		if keys := u.ScramKeys(scramMechanisms[number]); keys != nil {
			out.CredentialInfos = append(out.CredentialInfos, kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo{Mechanism: number, Iterations: keys.GetIterations()})
		}
	}
	if len(u.Scram) == 0 {
		out.ErrorCode, out.ErrorMessage = securityError(reason.New(reason.UserNotFound, "the user does not exist or has no SCRAM credentials"))
	}
	return out
}

// alterScramCredentials handles AlterUserScramCredentials v0 (KIP-554). It sets and deletes passwords. The changes for
// each user succeed or fail independently.
func (c *requestContext) alterScramCredentials(ctx context.Context, r *kmsg.AlterUserSCRAMCredentialsRequest) (kmsg.Response, error) {
	var users []string
	remove, set := make(map[string][]string), make(map[string][]auth.SaltedPassword)
	for _, d := range r.Deletions {
		users, remove[d.Name] = append(users, d.Name), append(remove[d.Name], scramMechanisms[d.Mechanism])
	}
	for _, u := range r.Upsertions {
		p := auth.SaltedPassword{Mechanism: scramMechanisms[u.Mechanism], Salt: bytes.Clone(u.Salt), Salted: u.SaltedPassword, Iterations: u.Iterations}
		users, set[u.Name] = append(users, u.Name), append(set[u.Name], p)
	}
	_, authErr := c.auth.Admin().State(ctx, access.Alter)
	slices.Sort(users)
	res := kmsg.NewPtrAlterUserSCRAMCredentialsResponse()
	for _, user := range slices.Compact(users) {
		out := kmsg.AlterUserSCRAMCredentialsResponseResult{User: user}
		switch {
		case authErr != nil:
			out.ErrorCode, out.ErrorMessage = securityError(authErr)
		case user == "":
			out.ErrorCode, out.ErrorMessage = codeUnacceptableCredential, new("the user name must not be empty")
		case slices.Contains(remove[user], "") || slices.ContainsFunc(set[user], func(p auth.SaltedPassword) bool { return p.Mechanism == "" }):
			out.ErrorCode, out.ErrorMessage = codeUnsupportedMechanism, new("the mechanism must be 1 (SCRAM-SHA-256) or 2 (SCRAM-SHA-512)")
		default:
			if out.ErrorCode, out.ErrorMessage = securityError(c.auth.Admin().ChangeScram(ctx, user, remove[user], set[user])); out.ErrorCode == codeInvalidRequest {
				out.ErrorCode = codeUnacceptableCredential
			}
		}
		res.Results = append(res.Results, out)
	}
	return res, nil
}
