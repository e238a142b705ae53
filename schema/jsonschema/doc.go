// Package jsonschema implements JSON Schema for the schema registry: drafts 4, 6, 7, 2019-09 and 2020-12. A schema
// without $schema, or with a custom meta-schema, is read as draft 7.
//
// A $ref resolves inside the document and to the dependencies that the caller supplies, and to nothing else: not even
// the meta-schemas are built in. The package reads no file and opens no connection.
//
// # Validation
//
// The validator counts its steps, so that no pair of schema and payload can occupy a broker for long. It asserts format
// up to draft 7; later drafts define it as an annotation. If an object repeats a key, the last value counts.
//
// Some schemas can be registered and compared, but Validate returns [schema.ErrCannotValidate] for them: those with
// look-around or backreferences in a pattern, those that apply more than 10,000 subschemas to one value, and those that
// refer to themselves without descending into the value.
//
// # Compatibility
//
// A reader is compatible with a writer if it accepts every value that the writer accepts. CanRead reports an
// incompatibility whenever it cannot prove that, for example if a pattern is replaced by a wider one.
//
// In three cases CanRead reports nothing although the reader can reject a value, because Confluent's registry accepts
// these changes and users migrate their subjects from it:
//
//   - The reader's oneOf is treated like anyOf, so a value may match several of its alternatives.
//   - The reader may require a property for which it has a default.
//   - A reader with properties may require a name that neither schema lists in properties.
//
// For the same reason, CanRead compares additionalItems even if items is not an array, where it has no effect.
package jsonschema
