package schemas

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const (
	// DefaultContext is the context of a subject whose name has no qualifier.
	DefaultContext = "."
	// GlobalContext has no subjects. Its settings are the defaults of all other contexts.
	GlobalContext = ".__GLOBAL"
	// MaxNameBytes limits the name of a subject and the name of a context.
	MaxNameBytes = 255
)

// Subject identifies a subject. With an empty Name, it stands for the context itself.
type Subject struct {
	// Context starts with a period.
	Context, Name string
}

// ParseSubject parses a name of the form ":.context:subject". A name without that qualifier is in the given context.
func ParseSubject(name, context string) Subject {
	if !strings.HasPrefix(name, ":.") {
		return Subject{context, name}
	}
	context, name, _ = strings.Cut(name[1:], ":")
	return Subject{context, name}
}

// String returns the name, with a qualifier unless the subject is in the default context.
func (s Subject) String() string {
	if s.Context == DefaultContext && !strings.HasPrefix(s.Name, ":.") {
		return s.Name
	}
	return ":" + s.Context + ":" + s.Name
}

// Validate returns an error unless the context and the name are well formed. It accepts an empty name.
func (s Subject) Validate() error {
	invalid := func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune("._-", c)
	}
	switch {
	case !strings.HasPrefix(s.Context, ".") || len(s.Context) > MaxNameBytes || strings.ContainsFunc(s.Context, invalid):
		return fmt.Errorf("context %.64q must consist of at most %d letters, digits, periods, underscores and hyphens", s.Context, MaxNameBytes)
	case len(s.Name) > MaxNameBytes:
		return fmt.Errorf("the subject has %d bytes; the limit is %d", len(s.Name), MaxNameBytes)
	case !utf8.ValidString(s.Name) || strings.ContainsFunc(s.Name, unicode.IsControl):
		return fmt.Errorf("subject %.64q contains a control character or invalid UTF-8", s.Name)
	case s.Context == GlobalContext && s.Name != "":
		return errors.New("context " + GlobalContext + " holds only settings, and cannot have subjects")
	default:
		return nil
	}
}

// key returns a string that orders subjects by context and then by name, and is not a prefix of another subject's key.
func (s Subject) key() string { return s.Context + "\x00" + s.Name + "\x00" }

func subjectOfKey(key string) Subject {
	context, rest, _ := strings.Cut(key, "\x00")
	name, _, _ := strings.Cut(rest, "\x00")
	return Subject{context, name}
}

// ReferencedSubject returns the subject that a reference of a schema in the given context points to.
func ReferencedSubject(context string, ref *metav1.SchemaReference) Subject {
	return Subject{cmp.Or(ref.GetContext(), context), ref.GetSubject()}
}
