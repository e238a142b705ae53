package protobuf

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// wellKnown returns the built-in message with a name if that has a JSON form of its own, and nil otherwise.
func wellKnown(name protoreflect.FullName) protoreflect.MessageDescriptor {
	if name.Parent() != "google.protobuf" {
		return nil
	}
	for _, file := range []string{"any", "duration", "field_mask", "struct", "timestamp", "wrappers"} {
		if m := standardFile("google/protobuf/" + file + ".proto").Messages().ByName(name.Name()); m != nil {
			return m
		}
	}
	return nil
}

// checkWellKnown rejects a message that has only the name of a well-known type. Some clients register copies of these
// types. protojson recognizes them by name, and would overflow the stack on an Int32Value that contains itself.
func checkWellKnown(m protoreflect.MessageDescriptor) error {
	builtin := wellKnown(m.FullName())
	if builtin == nil {
		return nil
	}
	same := func(a, b protoreflect.FieldDescriptor) bool {
		return a.Number() == b.Number() && describeType(a) == describeType(b) && !a.HasDefault()
	}
	fields := elements(m.Fields())
	slices.SortFunc(fields, byNumber)
	if !slices.EqualFunc(fields, elements(builtin.Fields()), same) {
		return fmt.Errorf("the schema has no JSON form, because its %s differs from the well-known type", m.FullName())
	}
	return nil
}
