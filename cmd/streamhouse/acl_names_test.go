package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestACLNamesAreUnambiguous(t *testing.T) {
	for _, c := range []struct {
		flag, shown     string
		literal, prefix bool
	}{
		{flag: "*", shown: "*"},
		{flag: "eu/web:*", shown: "eu/web:", prefix: true},
		{flag: " all*", literal: true, shown: `" all*"`},
		{flag: "a\n\x1b[2J", shown: `"a\n\x1b[2J"`},
	} {
		acl := new(aclFlags{literal: c.literal}).patterns("group", []string{c.flag})[0]
		require.Equal(t, c.prefix, acl.Prefix, c.flag)
		require.Equal(t, c.shown, aclName(acl))
	}
}
