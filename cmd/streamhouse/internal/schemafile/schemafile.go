// Package schemafile reads schema files as editors and shells save them, and infers their type.
package schemafile

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/schema"
)

// maxFileBytes leaves room for UTF-16 and for CRLF, each of which can double the size of a schema.
const maxFileBytes = 4 * schema.MaxTextBytes

var errTooLarge = fmt.Errorf("the schema exceeds the limit of %d bytes", schema.MaxTextBytes)

// Read returns the text of a file as UTF-8, with LF line endings and without a byte order mark.
func Read(r io.Reader) (string, error) {
	data, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	if err != nil {
		return "", err
	}
	if len(data) > maxFileBytes {
		return "", errTooLarge
	}
	if data, err = toUTF8(data); err != nil {
		return "", err
	}
	text := schema.WithLF(strings.TrimLeft(string(data), "\ufeff"))
	switch {
	case len(text) > schema.MaxTextBytes:
		return "", errTooLarge
	case strings.TrimSpace(text) == "":
		return "", errors.New("the file is empty")
	default:
		return text, checkText(text)
	}
}

// toUTF8 converts UTF-16. Every schema starts with an ASCII character, so a zero byte reveals UTF-16 without a mark.
func toUTF8(data []byte) ([]byte, error) {
	starts := func(prefix string) bool { return bytes.HasPrefix(data, []byte(prefix)) }
	switch {
	case len(data) < 2:
		return data, nil
	case starts("\x00\x00\xfe\xff"), starts("\xff\xfe\x00\x00"), starts("\x00\x00\x00"), bytes.HasPrefix(data[1:], []byte("\x00\x00\x00")):
		return nil, errors.New("the file is UTF-32 or binary; save the schema as UTF-8")
	case starts("\xfe\xff"), data[0] == 0:
		return fromUTF16(data, binary.BigEndian)
	case starts("\xff\xfe"), data[1] == 0:
		return fromUTF16(data, binary.LittleEndian)
	default:
		return data, nil
	}
}

func fromUTF16(data []byte, order binary.ByteOrder) (text []byte, err error) {
	if len(data)%2 != 0 {
		return nil, errors.New("the file starts as UTF-16 but has an odd number of bytes; save it as UTF-8")
	}
	for i := 0; i < len(data); i += 2 {
		r := rune(order.Uint16(data[i:]))
		if utf16.IsSurrogate(r) {
			var second rune
			if i+2 < len(data) {
				second = rune(order.Uint16(data[i+2:]))
			}
			if r = utf16.DecodeRune(r, second); r == unicode.ReplacementChar {
				return nil, fmt.Errorf("the file is UTF-16 with an unpaired surrogate at byte %d; save it as UTF-8", i+1)
			}
			i += 2
		}
		text = utf8.AppendRune(text, r)
	}
	return text, nil
}

func checkText(text string) error {
	if strings.HasPrefix(text, "Obj\x01") {
		return errors.New("the file is an Avro data file; extract its schema with avro-tools getschema")
	}
	line := 1
	for i, r := range text {
		switch {
		case r == '\n':
			line++
		case r == 0:
			return fmt.Errorf("line %d contains a NUL character; the schema must be a text file", line)
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(utf8.RuneError)):
			return fmt.Errorf("line %d is not valid UTF-8 (byte 0x%02X); save the file as UTF-8", line, text[i])
		}
	}
	return nil
}

// InferType returns the type of a schema from the extension of its file, or else from its text. Both Avro and JSON Schema
// are saved as .json, so that extension decides nothing.
func InferType(path, text string) (schema.Type, error) {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".avsc", ".avro":
		return schema.Avro, nil
	case ".proto":
		return schema.Protobuf, nil
	case ".avdl":
		return "", errors.New("the file is Avro IDL; convert it with avro-tools idl2schemata")
	}
	var value json.RawMessage
	err := json.Unmarshal([]byte(text), &value)
	if err != nil && strings.IndexAny(strings.TrimSpace(text), `{["`) != 0 && !strings.EqualFold(filepath.Ext(path), ".json") {
		return schema.Protobuf, nil
	}
	if syntaxErr, ok := errors.AsType[*json.SyntaxError](err); ok {
		return "", fmt.Errorf("invalid JSON on line %d: %w", 1+strings.Count(text[:max(syntaxErr.Offset-1, 0)], "\n"), err)
	}
	if t := typeOfJSON(value, schema.MaxDepth); t != "" {
		return t, nil
	}
	return "", errors.New("the schema could be Avro or JSON Schema; choose one with --type avro or --type json")
}

var (
	avroTypes     = []string{"record", "error", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"}
	jsonTypes     = []string{"object", "integer", "number"}
	jsonKeywords  = []string{"$id", "$ref", "$defs", "definitions", "properties", "oneOf", "anyOf", "allOf", "enum", "const", "title"}
	otherKeywords = []string{"type", "$schema", "logicalType", "items"}
)

// keywords holds the fields of a schema that reveal its language. Decoding the others would take many times their size.
type keywords map[string]json.RawMessage

// keywordsOf requires a valid JSON object. It omits fields that are null.
func keywordsOf(object []byte) keywords {
	found := make(keywords)
	dec := jsontext.NewDecoder(bytes.NewBuffer(object), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for _, err := dec.ReadToken(); err == nil && dec.PeekKind() == '"'; {
		token, _ := dec.ReadToken() // An error also fails the next read.
		name := token.String()
		var value jsontext.Value
		value, err = dec.ReadValue()
		if end := int(dec.InputOffset()); value.Kind() != 'n' && (slices.Contains(jsonKeywords, name) || slices.Contains(otherKeywords, name)) {
			found[name] = object[end-len(value) : end]
		}
	}
	return found
}

// typeOfJSON returns "" for a schema that is valid in both languages, such as {"type":"string"}. It follows the items
// of at most depth arrays.
func typeOfJSON(value []byte, depth int) schema.Type {
	switch byte(jsontext.Value(value).Kind()) {
	case '"', '[':
		return schema.Avro
	case 't', 'f':
		return schema.JSON
	case '{':
		v, name := keywordsOf(value), ""
		_ = json.Unmarshal(v["type"], &name) // The name stays empty unless the type is a string.
		switch {
		case v["$schema"] != nil:
			return schema.JSON
		case slices.Contains(avroTypes, name), v["logicalType"] != nil:
			return schema.Avro
		case slices.Contains(jsonTypes, name), slices.ContainsFunc(jsonKeywords, func(k string) bool { return v[k] != nil }):
			return schema.JSON
		case depth > 0:
			return typeOfJSON(v["items"], depth-1)
		}
	}
	return ""
}
