package access

import (
	"strings"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// maxNameBytes limits the resource name of an ACL. It is the longest string in Kafka's protocol.
	maxNameBytes = 1<<15 - 1
	// maxTotalNameBytes limits the resource names of all ACLs. Plain names cannot reach it.
	maxTotalNameBytes = 32 << 20
	// maxResourceBytes limits a plain name, and maxSubjectBytes that of a subject with its context.
	maxResourceBytes = 249
	maxSubjectBytes  = 512
)

func validateName(name string) error {
	switch {
	case name == "" || len(name) > maxNameBytes:
		return reason.Invalid("name", "got %d bytes; must be between 1 and %d", len(name), maxNameBytes)
	case !utf8.ValidString(name):
		return reason.Invalid("name", "%.64q is not valid UTF-8", name)
	}
	return nil
}

// CheckPlainName returns an error unless the resource name is plain. Only a plain name can match a topic, is printed
// without quotes, and is accepted by the releases before feature level 13.
func (a ACL) CheckPlainName() error {
	switch {
	case a.Prefix && strings.Contains(a.Name, Wildcard):
		return reason.Invalid("name", "invalid prefix %.64q: a prefix must not contain %s", a.Name, Wildcard)
	case a.Type == Subjects && !isName(a.Name, maxSubjectBytes, "._-/:") && a.Name != Wildcard:
		return reason.Invalid("name", "%.64q must have 1 to %d ASCII letters, digits, periods, underscores, hyphens, slashes or colons", a.Name, maxSubjectBytes)
	case a.Type != Subjects && !isName(a.Name, maxResourceBytes, "._-") && a.Name != Wildcard:
		return reason.Invalid("name", "%.64q must have 1 to %d ASCII letters, digits, periods, underscores or hyphens", a.Name, maxResourceBytes)
	}
	return nil
}

func checkTotalNameBytes(acls []ACL) error {
	total := 0
	for i := range acls {
		total += len(acls[i].Name)
	}
	if total > maxTotalNameBytes {
		return reason.Invalid("acls", "the resource names of all ACLs would have %d bytes; the limit is %d", total, maxTotalNameBytes)
	}
	return nil
}
