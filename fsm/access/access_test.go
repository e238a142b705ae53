package access

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func apply(t require.TestingT, s *State, c *metav1.ChangeAccess) *State {
	next, err := s.Apply(c)
	require.NoError(t, err)
	return next
}

// After any sequence of changes, the index gives the same decisions as a linear scan of all ACLs.
func TestDecideMatchesLinearScan(t *testing.T) {
	pick := func(t *rapid.T, words string) string { return rapid.SampledFrom(strings.Fields(words)).Draw(t, "") }
	const ops = "read write describe alter-configs describe-configs"
	acls := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) ACL {
		a := ACL{
			User: pick(t, "a * ANONYMOUS b"), Host: pick(t, "* ::1 10.0.0.1"), Type: ResourceType(pick(t, "topic group")), Name: pick(t, "x xy xyz y *"),
			Operation: Operation(pick(t, "all "+ops)), Deny: pick(t, "allow allow deny") == "deny",
		}
		a.Prefix = a.Name != Wildcard && rapid.Bool().Draw(t, "")
		return a
	}), 5, 30)
	implied := map[Operation]Operation{Read: Describe, Write: Describe, AlterConfigs: DescribeConfigs}
	rapid.Check(t, func(t *rapid.T) {
		first, add := acls.Draw(t, "first"), acls.Draw(t, "add")
		s := apply(t, New(), &metav1.ChangeAccess{AddAcls: ACLsToProto(first)})
		s = apply(t, s, &metav1.ChangeAccess{RemoveAcls: ACLsToProto(first[:2]), AddAcls: ACLsToProto(add)})
		model := append(slices.DeleteFunc(slices.Clone(first), func(a ACL) bool { return slices.Contains(first[:2], a) }), add...)
		slices.SortFunc(model, compareACLs)
		require.Equal(t, slices.Compact(slices.Clone(model)), s.ACLs())
		for range 30 {
			user, name, op := pick(t, "a ANONYMOUS"), pick(t, "x xy xyzz z"), Operation(pick(t, ops))
			allowed, denied := false, false
			for _, a := range model {
				if a.Type != Topics || a.Host == "10.0.0.1" || a.User != user && a.User != "*" ||
					a.Name != name && a.Name != "*" && (!a.Prefix || !strings.HasPrefix(name, a.Name)) {
					continue
				}
				named := a.Operation == op || a.Operation == All
				denied = denied || a.Deny && named
				allowed = allowed || !a.Deny && (named || implied[a.Operation] == op) && (a.User == user || user != Anonymous)
			}
			got, deniedBy := s.Decide(user, "::1", op, Topic(name))
			require.Equal(t, allowed && !denied, got)
			require.Equal(t, denied, deniedBy != nil)
			if anyAllowed, _ := s.Decide(user, "::1", op, AnyResource(Topics)); got {
				require.True(t, anyAllowed, "an allowed request must also pass admission")
			}
		}
	})
}

func withAlice() *metav1.ChangeAccess {
	key := make([]byte, 32)
	return &metav1.ChangeAccess{
		PutUsers:  []*metav1.PutUser{{Name: "root", Admin: new(true), CreatedMs: 1}, {Name: "alice", CreatedMs: 2}},
		SetScram:  []*metav1.ScramKeys{{User: "alice", Mechanism: ScramSHA256, Salt: key, Iterations: 4096, StoredKey: key, ServerKey: key}},
		AddTokens: []*metav1.Token{{Id: "t1", User: "alice", Sha256: key}},
		AddAcls:   ACLsToProto([]ACL{{User: "alice", Host: "*", Type: Topics, Name: "t", Operation: Read}}),
		SetQuotas: []*metav1.Quota{{User: "alice", Kind: "requests", PerSecond: 5}},
		Mode:      "enforce",
	}
}

func TestChangesRebuildState(t *testing.T) {
	require.Empty(t, New().Changes())
	s := apply(t, apply(t, New(), withAlice()), withAlice())
	deleted := apply(t, s, &metav1.ChangeAccess{DeleteUsers: []string{"alice"}})
	_, hasToken := deleted.Token("t1")
	require.False(t, hasToken)
	require.False(t, deleted.HasQuotas())
	stripped, _ := s.WithoutPasswords().User("alice")
	require.Empty(t, stripped.Scram)

	again := New()
	for _, c := range s.Changes() {
		again = apply(t, again, c)
	}
	alice, _ := again.User("alice")
	require.Equal(t, User{Name: "alice", CreatedMs: 2, Scram: withAlice().GetSetScram(), Tokens: withAlice().GetAddTokens()}, alice)
	require.Equal(t, []any{Enforce, true, 1, 5.0}, []any{again.Mode(), again.HasAdmin(), len(again.ACLs()), again.Rate("alice", Requests)})
	require.Same(t, s, apply(t, s, &metav1.ChangeAccess{UnlessAdmin: true, Mode: "off"}))
}

func TestRejectedChanges(t *testing.T) {
	s := apply(t, New(), withAlice())
	for want, mutate := range map[string]func(*metav1.ChangeAccess){
		"last administrator":           func(c *metav1.ChangeAccess) { c.PutUsers[0].Disabled = new(true) },
		"reserved for unauthenticated": func(c *metav1.ChangeAccess) { c.PutUsers[1].Name = Anonymous },
		`"\x1b" must have`:             func(c *metav1.ChangeAccess) { c.PutUsers[1].Name = "\x1b" },
		"iterations":                   func(c *metav1.ChangeAccess) { c.SetScram[0].Iterations = 1 << 20 },
		"mechanism":                    func(c *metav1.ChangeAccess) { c.SetScram[0].Mechanism = ScramSHA512 },
		"does not exist":               func(c *metav1.ChangeAccess) { c.AddTokens[0].User = "bob" },
		"got 0 bytes":                  func(c *metav1.ChangeAccess) { c.AddAcls[0].Name, c.AddAcls[0].Prefix = "", true },
		"not valid UTF-8":              func(c *metav1.ChangeAccess) { c.AddAcls[0].Name = "\xff" },
		"NaN":                          func(c *metav1.ChangeAccess) { c.SetQuotas[0].PerSecond = math.NaN() },
		"mode":                         func(c *metav1.ChangeAccess) { c.Mode = "on" },
	} {
		c := withAlice()
		mutate(c)
		_, err := s.Apply(c)
		require.ErrorContains(t, err, want)
	}
}
