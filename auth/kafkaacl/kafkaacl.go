// Package kafkaacl converts ACLs from and to their form in Kafka's protocol.
package kafkaacl

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const userPrefix = "User:"

// Format returns an ACL as Kafka reports it.
func Format(a access.ACL) kmsg.DeleteACLsResponseResultMatchingACL {
	k := kmsg.DeleteACLsResponseResultMatchingACL{
		ResourceName: a.Name, Principal: userPrefix + a.User, Host: a.Host,
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, PermissionType: kmsg.ACLPermissionTypeAllow,
	}
	k.ResourceType, _ = kmsg.ParseACLResourceType(string(a.Type)) // our names are the same as Kafka's
	k.Operation, _ = kmsg.ParseACLOperation(string(a.Operation))
	if a.Prefix {
		k.ResourcePatternType = kmsg.ACLResourcePatternTypePrefixed
	}
	if a.Deny {
		k.PermissionType = kmsg.ACLPermissionTypeDeny
	}
	return k
}

// Parse returns the normalized form of a Kafka ACL, or the reason why it cannot be stored.
func Parse(k *kmsg.CreateACLsRequestCreation) (access.ACL, error) {
	internalName := func(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }
	user, isUser := strings.CutPrefix(k.Principal, userPrefix)
	a := access.ACL{
		User: user, Host: k.Host, Name: k.ResourceName,
		Type: access.ResourceType(internalName(k.ResourceType.String())), Operation: access.Operation(internalName(k.Operation.String())),
		Prefix: k.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed, Deny: k.PermissionType == kmsg.ACLPermissionTypeDeny,
	}
	switch {
	case !isUser || strings.Contains(user, "="):
		return a, reason.Invalid("principal", "got %.64q; must be User:NAME (for a certificate, NAME is only its common name)", k.Principal)
	case !a.Prefix && k.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral:
		return a, reason.Invalid("pattern", "must be literal or prefixed")
	case !a.Deny && k.PermissionType != kmsg.ACLPermissionTypeAllow:
		return a, reason.Invalid("permission", "must be allow or deny")
	}
	return a.Normalize()
}
