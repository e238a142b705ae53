package protobuf

import (
	"strings"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// nameCounts tells how many declarations that a file's type references could resolve to have each simple name.
type nameCounts map[protoreflect.Name]int

func countNames(file protoreflect.FileDescriptor, files *protoregistry.Files) nameCounts {
	counts := nameCounts{}
	packages := map[protoreflect.FullName]bool{}
	files.RangeFiles(func(f protoreflect.FileDescriptor) bool {
		for p := f.Package(); p != "" && !packages[p]; p = p.Parent() {
			packages[p] = true
			counts[p.Name()]++
		}
		if f.Package() != file.Package() && !encloses(f.Package(), file.Package()) {
			return true
		}
		_ = walk.Descriptors(f, func(d protoreflect.Descriptor) error {
			if f == file || d.FullName().Parent() == f.Package() {
				counts[d.Name()]++
			}
			return nil
		})
		return true
	})
	return counts
}

func encloses(scope, name protoreflect.FullName) bool {
	return scope == "" || len(name) > len(scope) && name[len(scope)] == '.' && name[:len(scope)] == scope
}

// keywords holds the words that cannot start a type name. A map entry declares key and value.
var keywords = func() map[string]bool {
	words := map[string]bool{}
	for word := range strings.FieldsSeq(`bool bytes double enum export extend extensions fixed32 fixed64 float group int32
		int64 key local map message oneof option optional repeated required reserved sfixed32 sfixed64 sint32 sint64 stream
		string uint32 uint64 value`) {
		words[word] = true
	}
	return words
}()

// relativeName returns the name by which a declaration in scope refers to target. That is the name that people write:
// relative within the package, and the full name otherwise. protoc, protobufjs and Wire search scopes in different ways,
// so the name gets a leading dot if its first part could mean anything else. inScope is false if the search may not
// start in scope itself.
func (c nameCounts) relativeName(target protoreflect.Descriptor, pkg, scope protoreflect.FullName, inScope bool) string {
	full := target.FullName()
	var base protoreflect.FullName
	if target.ParentFile().Package() == pkg {
		for base = scope; !encloses(base, full); {
			base = base.Parent()
		}
	}
	name := strings.TrimPrefix(string(full[len(base):]), ".")
	first, _, _ := strings.Cut(name, ".")
	if c != nil && !keywords[first] && (inScope && base == scope || c[protoreflect.Name(first)] == 1) {
		return name
	}
	return "." + string(full)
}

// defaultJSONName returns the JSON name that protoc derives from a field's name.
func defaultJSONName(name protoreflect.Name) string {
	var b strings.Builder
	upper := false
	for _, c := range []byte(name) {
		if c != '_' {
			if upper && 'a' <= c && c <= 'z' {
				c -= 'a' - 'A'
			}
			b.WriteByte(c)
		}
		upper = c == '_'
	}
	return b.String()
}
