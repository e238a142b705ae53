// Package schema defines what the schema registry needs from a schema language, and the framing with which serializers
// name a record's schema.
//
// The subpackages avro, protobuf and jsonschema implement the languages, and the subpackage languages selects one by
// its type. None of them reads a file or opens a connection: a schema can refer only to the dependencies that its
// caller supplies.
package schema
