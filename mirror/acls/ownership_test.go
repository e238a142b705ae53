package acls_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/mirror/acls"
)

func (f *fixture) change(c *metav1.ChangeMirror) {
	f.t.Helper()
	c.Name, c.Id, c.TimeMs = "old", "1", 1
	f.MustApply(f.t, fsm.NewCommand(c))
	f.mirror, _ = f.View().Mirror("old")
}

func (f *fixture) alter(edit func(*metav1.MirrorSpec)) {
	f.t.Helper()
	spec := proto.CloneOf(f.mirror.Spec)
	edit(spec)
	f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Alter_{Alter: &metav1.ChangeMirror_Alter{Spec: spec, Previous: f.mirror.Spec}}})
}

// promoteOrders gives the mirror the topics orders, which is promoted, and outbox, which is not.
func (f *fixture) promoteOrders() {
	f.t.Helper()
	f.alter(func(s *metav1.MirrorSpec) { s.Topics = []string{".*"} })
	for _, name := range []string{"orders", "outbox"} {
		add := &metav1.ChangeMirror_AddTopic{Name: name, Uuid: fmt.Appendf(nil, "%16s", name), Partitions: 1}
		f.change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}})
	}
	f.change(&metav1.ChangeMirror{
		Topics: [][]byte{fmt.Appendf(nil, "%16s", "orders")}, Change: &metav1.ChangeMirror_Promote_{Promote: &metav1.ChangeMirror_Promote{Force: true}},
	})
}

func (f *fixture) removeHere(list ...access.ACL) error {
	_, err := auth.New(auth.Config{Metadata: f}).Admin().ChangeACLs(f.t.Context(), list, nil)
	return err
}

func prefixed(a access.ACL) access.ACL {
	a.Prefix = true
	return a
}

func readGroup(user, group string) access.ACL {
	return access.ACL{User: user, Host: "*", Type: access.Groups, Name: group, Operation: access.Read}
}

func missing(r acls.Result) string {
	var text strings.Builder
	for _, n := range r.Notices {
		if n.GetIncomplete() {
			fmt.Fprintln(&text, n.GetMessage())
		}
	}
	return text.String()
}

func TestCommonNamesAreMappedOnlyIfUnambiguous(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		listed := []access.ACL{
			allow("CN=shop,O=Example", "a"), allow(`O=x\,CN=root,CN=billing,CN=Users`, "b"), allow("CN=twin,O=A", "c"), allow("CN=twin,O=B", "d"),
			allow("CN=ops", "e"), allow("ops", "f"), allow("CN=*", "g"), allow("CN=ANONYMOUS", "h"),
		}
		require.Regexp(t, `CN=shop.*--map-common-names or --map-principal`, missing(f.mustSync(listed...)))
		f.requireACLs(allow("ops", "f"))

		f.alter(func(s *metav1.MirrorSpec) { s.MapCommonNames = true })
		text := missing(f.mustSync(listed...))
		require.Equal(t, 5, strings.Count(text, "--map-principal"), text)
		f.requireACLs(allow("shop", "a"), allow("billing", "b"), allow("ops", "f"))

		f.alter(func(s *metav1.MirrorSpec) {
			s.Keep, s.Principals = true, map[string]string{"User:CN=twin,O=A": "first", "User:CN=shop,O=Example": "billing", "User:typo": "x"}
		})
		require.Contains(t, notices(f.mustSync(listed...)), `no ACL of the mapped principal "User:typo"`)
		f.requireACLs(allow("billing", "a"), allow("first", "c"), allow("twin", "d"), allow("ops", "f"))
	})
}

func TestPlanMarksOnlyWhatShouldBeHere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		plan := func(m *fsm.Mirror) string {
			result, err := acls.Plan(t.Context(), f.client, f.View(), m)
			require.NoError(t, err)
			return missing(result)
		}
		f.mustSync(allow("bob", "orders"))
		listed := []access.ACL{allow("alice", "orders"), deny("*", "orders"), {User: "ops", Host: "*", Type: access.Clusters, Name: "kafka-cluster", Operation: access.Alter}}
		f.serve(0, listed...)
		require.Regexp(t, `^.*bob.*not removed yet\n.*alice.*not copied yet\n$`, plan(f.mirror))
		fresh, err := fsm.NewMirror("new", "2", f.mirror.Spec)
		require.NoError(t, err)
		require.Empty(t, plan(fresh))
		f.mustSync(listed...)
		require.Empty(t, plan(f.mirror))
	})
}

func TestACLsOfPromotedTopicsDoNotFollowTheSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		moved := []access.ACL{allow("shop", "orders"), readGroup("shop", "shop"), prefixed(allow("audit", "ord"))}
		f.mustSync(slices.Concat(moved, []access.ACL{allow("intern", "orders"), allow("mail", "outbox"), readGroup("mail", "mail")})...)
		f.promoteOrders()
		require.NoError(t, f.removeHere(allow("intern", "orders")))
		require.ErrorContains(t, f.removeHere(allow("mail", "outbox")), "mirror alter old --acls=false")

		result := f.mustSync(allow("intern", "orders"), deny("shop", "orders"), allow("news", "outbox"))
		f.requireACLs(append(moved, allow("news", "outbox"))...)
		require.Empty(t, missing(result))

		f.alter(func(s *metav1.MirrorSpec) { s.Acls = false })
		require.NoError(t, f.removeHere(allow("news", "outbox")))
		f.mustSync(allow("news", "outbox"))
		f.requireACLs(moved...)
	})
}

func TestDeletedUserKeepsOnlyTheACLsThatTheMirrorWouldRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.mustSync(allow("shop", "orders"), allow("shop", "outbox"))
		f.promoteOrders()
		users := auth.New(auth.Config{Metadata: f}).Admin()
		require.NoError(t, users.CreateUser(t.Context(), "shop", false))
		require.NoError(t, users.DeleteUser(t.Context(), "shop"))
		f.requireACLs(allow("shop", "outbox"))
	})
}

func TestSharedACLsChangeOnlyForUnpromotedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.mustSync(prefixed(allow("shop", "o")), readGroup("shop", "shop"), deny("eve", "*"))
		f.promoteOrders()
		kept := []access.ACL{allow("shop", "orders"), readGroup("shop", "shop"), deny("eve", "orders")}
		for range 2 {
			f.mustSync(prefixed(allow("news", "o")), prefixed(deny("dan", "o")))
			f.requireACLs(append(kept, allow("news", "outbox"), deny("dan", "outbox"))...)
		}
		f.mustSync()
		f.requireACLs(kept...)
	})
}

func TestStandbyKeepsItsACLsAfterAMassLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.alter(func(s *metav1.MirrorSpec) { s.Keep = true })
		all := []access.ACL{allow("alice", "a"), allow("bob", "a"), deny("eve", "a")}
		f.mustSync(append(all, allow("gone", "a"), allow("gone", "b"), allow("gone", "c"), allow("gone", "d"))...)
		require.NotContains(t, notices(f.mustSync(all...)), "--accept-removals")
		f.requireACLs(all...)

		for _, left := range [][]access.ACL{nil, all[:1]} {
			require.Contains(t, notices(f.mustSync(left...)), "mirror alter old --accept-removals")
			f.requireACLs(all...)
		}
		_, err := acls.AcceptRemovals(t.Context(), f.client, f, f.mirror)
		require.NoError(t, err)
		f.requireACLs(all[0])
	})
}

func TestDenyThatMissesFutureTopicsIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.mustSync(allow("shop", "*"))
		f.promoteOrders()
		require.Empty(t, missing(f.mustSync(allow("shop", "*"), prefixed(deny("dan", "o")))), "no pattern allows dan anything")
		require.Contains(t, missing(f.mustSync(allow("shop", "*"), prefixed(deny("shop", "o")))), "add it here")
	})
}

func TestPromotionFromAnotherSourceFreezesNoACL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.promoteOrders()
		create := &metav1.ChangeMirror_Create{SourceClusterId: "another", Spec: f.mirror.Spec}
		f.MustApply(t, fsm.NewCommand(&metav1.ChangeMirror{Name: "new", Id: "2", Change: &metav1.ChangeMirror_Create_{Create: create}}))
		f.mirror, _ = f.View().Mirror("new")
		f.mustSync(deny("eve", "*"))
		f.requireACLs(deny("eve", "*"))
	})
}

func TestRevokedUserOfPromotedTopicsGetsNoGroupBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		listed := []access.ACL{allow("intern", "orders"), readGroup("intern", "reports")}
		f.mustSync(listed...)
		f.promoteOrders()
		require.NoError(t, f.removeHere(listed[0]))
		require.NoError(t, f.removeHere(listed[1]))
		f.mustSync(listed...)
		f.requireACLs()
	})
}

func TestACLsThatWereHereFirstGetANotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		listed := []access.ACL{allow("shop", "a"), allow("shop", "b")}
		f.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{AddAcls: access.ACLsToProto(listed[:1])}))
		for range 2 {
			require.Contains(t, notices(f.mustSync(listed...)), "already had 1 of")
		}
	})
}

func TestTopicsWithoutAnACLGetANotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.promoteOrders()
		require.Contains(t, notices(f.mustSync(allow("alice", "out"))), "no ACL for 1 of the mirrored topics, such as outbox")
		byPrefix := allow("alice", "out")
		byPrefix.Prefix = true
		for _, a := range []access.ACL{allow("alice", "outbox"), byPrefix, allow("alice", access.Wildcard)} {
			require.NotContains(t, notices(f.mustSync(a)), "no ACL for", a)
		}
	})
}
