package schema

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// Type names a schema language, as the REST API spells it.
type Type string

// The supported schema languages.
const (
	Avro     Type = "AVRO"
	JSON     Type = "JSON"
	Protobuf Type = "PROTOBUF"
)

// Limits on the work that one schema or one record can cause.
const (
	// MaxTextBytes limits the text of a schema.
	MaxTextBytes = 1 << 20
	// MaxDepth limits the nesting of a schema.
	MaxDepth = 64
	// MaxDependencies limits the direct and indirect references of a schema.
	MaxDependencies = 1000
	// MaxDependencyBytes limits the texts of all direct and indirect references of a schema together.
	MaxDependencyBytes = 4 << 20
	// MaxCheckSteps limits the comparisons in one compatibility check.
	MaxCheckSteps = 1_000_000
	// MaxIncompatibilities limits the findings that one compatibility check reports.
	MaxIncompatibilities = 100
)

// PrinterVersion identifies the canonical and normalized forms that this binary prints. Increase it whenever either
// form changes for any schema. The registry then prints the stored schemas again before it compares them with a new one,
// so that an upgrade does not create duplicate versions.
const PrinterVersion = 1

var (
	// ErrTooComplex is wrapped by the error of a compatibility check that exceeds MaxCheckSteps.
	ErrTooComplex = errors.New("the schemas are too complex to compare")
	// ErrCannotValidate is wrapped by the error of Validate if the cause is the schema and not the payload.
	ErrCannotValidate = errors.New("the schema cannot be used to validate payloads")
	// ErrOutputTooLarge is wrapped by the error of Decode if the JSON would exceed the limit.
	ErrOutputTooLarge = errors.New("the decoded record is too large")
)

// Source is the input of a parser.
type Source struct {
	// Text is valid UTF-8 without a byte order mark, and has at most MaxTextBytes. A Protobuf schema is either the text
	// of a .proto file or a base64-encoded FileDescriptorProto.
	Text string
	// Dependencies holds the direct and indirect references. Each comes after its own dependencies.
	Dependencies []Dependency
	// Lenient accepts the invalid names and defaults that older registries accepted. It is set for imported schemas and
	// for those that are already stored. Dependencies are always parsed leniently.
	Lenient bool
}

// WithLF replaces the line endings CRLF and CR with LF. Only LF ends a comment in Protobuf, so the first comment of a
// file with CR would hide the rest of the schema.
func WithLF(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

// Dependency is a registered schema that another schema refers to.
type Dependency struct {
	// Name is the name by which the schema is referred to: a full name in Avro, an import path in Protobuf, and the URL
	// of a $ref in JSON Schema.
	Name string
	Text string
}

// Schema is a parsed schema. It is immutable and safe for concurrent use.
//
// A payload is what follows the schema ID in a record. For Protobuf, it starts with the message indexes.
type Schema interface {
	// Type returns the schema's language.
	Type() Type
	// Canonical returns the text that the registry stores. Schemas that differ only in white space or in equivalent
	// notation have the same canonical text, and parsing the canonical text yields the same canonical text.
	Canonical() string
	// Normalized returns a canonical text that also does not depend on an order that has no meaning, such as the order
	// of properties or imports.
	Normalized() string
	// Identity returns a text that two schemas share if a lookup of one finds the other in Confluent's registry. It
	// ignores more than the canonical text, or than the normalized one if normalize is set. It is never stored.
	Identity(normalize bool) string
	// Render returns the schema in a format that the REST API's format parameter names: "resolved" for Avro, and
	// "serialized" or "ignore_extensions" for Protobuf. It reports false for a format that the language does not have.
	Render(format string) (text string, ok bool)
	// CanRead returns the reasons why a reader with this schema could fail on data that was written with writer, which
	// has the same type. It returns none if the schemas are compatible in that direction.
	CanRead(writer Schema) ([]Incompatibility, error)
	// RecordName returns the full name of the payload's type, as the record name strategies use it in a subject.
	RecordName(payload []byte) (string, error)
	// FieldNames returns the names of the fields at the top level: those of an Avro record, the properties of a JSON
	// object, or the fields of the Protobuf messages that are not nested.
	FieldNames() []string
	// Validate returns an error that names the cause unless payload is a valid value of the schema.
	Validate(payload []byte) error
	// Decode returns payload as one line of JSON with at most maxBytes.
	Decode(payload []byte, maxBytes int) ([]byte, error)
	// Encode converts a JSON value to a payload. It accepts the output of Decode. For Protobuf, message is the name of
	// the message type, and the empty string selects the first one. The other languages ignore message.
	Encode(value []byte, message string) ([]byte, error)
	// MemorySize returns an estimate of the bytes that the parsed schema and its dependencies occupy.
	MemorySize() int
}

// LenientReader is a Schema whose language has other rules under the compatibility policy LENIENT.
type LenientReader interface {
	// CanReadLeniently is CanRead with those rules.
	CanReadLeniently(writer Schema) ([]Incompatibility, error)
}

// Incompatibility is one reason why a reader cannot read a writer's data.
type Incompatibility struct {
	// Rule names the rule that is violated, such as READER_FIELD_MISSING_DEFAULT_VALUE.
	Rule string
	// Path locates the field in the schema.
	Path string
	// Message explains the problem in a sentence without a final period. It names the field, and calls the two schemas
	// "the reader" and "the writer".
	Message string
}

func (i Incompatibility) String() string {
	return fmt.Sprintf("%s at %s: %s", i.Rule, i.Path, i.Message)
}

// Position describes a byte offset in text for an error message, for example "line 2, column 7". Columns count
// characters. An offset outside the text means its start or its end.
func Position(text string, offset int) string {
	before := text[:min(max(offset, 0), len(text))]
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", strings.Count(before, "\n")+1, utf8.RuneCountInString(line)+1)
}
