package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestLettersHaveThePermissionsOfTheirTopic(t *testing.T) {
	acl := func(name string, deny bool) ACL {
		return ACL{User: "a", Host: Wildcard, Type: Topics, Name: name, Operation: Read, Deny: deny}
	}
	underscores := acl("__", false)
	underscores.Prefix = true
	for name, c := range map[string]struct {
		acls []ACL
		want bool
	}{
		"the letters inherit":        {[]ACL{acl("t", false)}, true},
		"their own name grants none": {[]ACL{acl("__dead.t", false), underscores}, false},
		"a deny on the topic wins":   {[]ACL{acl(Wildcard, false), acl("t", true)}, false},
		"a deny on the letters wins": {[]ACL{acl("t", false), acl("__dead.t", true)}, false},
	} {
		got, _ := apply(t, New(), &metav1.ChangeAccess{AddAcls: ACLsToProto(c.acls)}).Decide("a", "::1", Read, Topic("__dead.t"))
		require.Equal(t, c.want, got, name)
	}
}
