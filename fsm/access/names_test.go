package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func groupACL(name string) ACL {
	return ACL{User: "a", Host: Wildcard, Type: Groups, Name: name, Operation: Read}
}

func TestAnyNameIsMatchedLiterallyAndPrintedSafely(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		a := groupACL("x" + rapid.String().Draw(t, "name") + rapid.SampledFrom([]string{"*", "/", "\x1b[2J", "COUNT(*)", "\u202e"}).Draw(t, "suffix"))
		a.Prefix = rapid.Bool().Draw(t, "prefix")
		s, err := New().Apply(&metav1.ChangeAccess{AddAcls: ACLsToProto([]ACL{a})})
		require.NoError(t, err)
		for name, want := range map[string]bool{a.Name: true, a.Name + "y": a.Prefix, a.Name[:len(a.Name)-1] + "y": false} {
			allowed, _ := s.Decide("a", "::1", Read, Group(name))
			require.Equal(t, want, allowed, "%q", name)
		}
		require.Regexp(t, `^[ -~]+$`, a.String())
	})
}

func TestLongNamesAreLimitedAndFitIntoSnapshotItems(t *testing.T) {
	var acls []ACL
	for i := range maxTotalNameBytes/maxNameBytes + 1 {
		acls = append(acls, groupACL(fmt.Sprintf("%04d", i)+strings.Repeat("/", maxNameBytes-4)))
	}
	s := apply(t, New(), &metav1.ChangeAccess{AddAcls: ACLsToProto(acls[1:])})
	_, err := s.Apply(&metav1.ChangeAccess{AddAcls: ACLsToProto(acls[:1])})
	require.ErrorContains(t, err, "the resource names of all ACLs")

	restored := New()
	for _, c := range s.Changes() {
		require.Less(t, proto.Size(c), 4<<20)
		restored = apply(t, restored, c)
	}
	require.Equal(t, s.ACLs(), restored.ACLs())
}
