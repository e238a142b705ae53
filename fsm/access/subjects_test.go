package access

import (
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func TestDecideForSubjects(t *testing.T) {
	allow := func(op Operation, kind ResourceType, name string) ACL {
		return ACL{User: "a", Host: Wildcard, Type: kind, Name: name, Operation: op}
	}
	deny := func(op Operation, kind ResourceType, name string) ACL {
		a := allow(op, kind, name)
		a.Deny = true
		return a
	}
	inContext := allow(Read, Subjects, ":.eu:shop/")
	inContext.Prefix = true
	for name, c := range map[string]struct {
		acls     []ACL
		op       Operation
		resource Resource
		want     bool
	}{
		"the value inherits":           {[]ACL{allow(Read, Topics, "t")}, Read, Subject("t-value"), true},
		"the key inherits":             {[]ACL{allow(Delete, Topics, "t")}, Delete, Subject("t-key"), true},
		"other subjects do not":        {[]ACL{allow(All, Topics, Wildcard)}, Read, Subject("t"), false},
		"other contexts do not":        {[]ACL{allow(All, Topics, Wildcard)}, Read, Subject(":.eu:t-value"), false},
		"a topic does not inherit":     {[]ACL{allow(All, Subjects, Wildcard)}, Read, Topic("t"), false},
		"write allows reading":         {[]ACL{allow(Write, Topics, "t")}, Read, Subject("t-value"), true},
		"but not reading the topic":    {[]ACL{allow(Write, Topics, "t")}, Read, Topic("t"), false},
		"read does not allow writing":  {[]ACL{allow(Read, Subjects, "s")}, Write, Subject("s"), false},
		"a deny on the topic wins":     {[]ACL{allow(All, Subjects, "t-value"), deny(Read, Topics, "t")}, Read, Subject("t-value"), false},
		"a deny on the subject wins":   {[]ACL{allow(All, Topics, "t"), deny(Write, Subjects, "t-value")}, Write, Subject("t-value"), false},
		"denying write keeps read":     {[]ACL{allow(All, Topics, "t"), deny(Write, Subjects, "t-value")}, Read, Subject("t-value"), true},
		"a prefix can name a context":  {[]ACL{inContext}, Read, Subject(":.eu:shop/money.proto"), true},
		"a topic ACL passes admission": {[]ACL{allow(Write, Topics, "t")}, Read, AnyResource(Subjects), true},
		"a group ACL does not":         {[]ACL{allow(All, Groups, Wildcard)}, Read, AnyResource(Subjects), false},
	} {
		got, _ := apply(t, New(), &metav1.ChangeAccess{AddAcls: ACLsToProto(c.acls)}).Decide("a", "::1", c.op, c.resource)
		require.Equal(t, c.want, got, name)
	}
}
