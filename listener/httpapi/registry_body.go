package httpapi

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"net/http"
	"slices"
	"strings"
	"unicode/utf16"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
)

const (
	// maxRegistryBodyBytes leaves room for the escapes in a schema of the largest size, and for its references.
	maxRegistryBodyBytes = 4 * schema.MaxTextBytes
	// registryBodyWeight is how many times a body counts toward the in-flight limit, for the copies that decoding makes.
	registryBodyWeight = 4
	// maxRegistryFieldBytes limits a config, and the parts of a body other than the schema. They are decoded into maps
	// and slices, which are much larger than their text.
	maxRegistryFieldBytes = 256 << 10
)

// registryDecodeOptions accept repeated fields, as the JSON library of Confluent's registry does.
var registryDecodeOptions = jsontext.AllowDuplicateNames(true)

// schemaBody is a schema in a request.
type schemaBody struct {
	Schema     string                            `json:"schema"`
	SchemaType string                            `json:"schemaType"`
	References limited[[]schemaReference]        `json:"references"`
	Metadata   limited[*registry.SchemaMetadata] `json:"metadata"`
	RuleSet    limited[*ruleSetBody]             `json:"ruleSet"`
	// Clients send 0 or -1 for an ID that they do not choose.
	ID      int32  `json:"id"`
	Version int32  `json:"version"`
	GUID    string `json:"guid"`

	TagsToAdd     requested `json:"schemaTagsToAdd"`
	TagsToRemove  requested `json:"schemaTagsToRemove"`
	PropagateTags requested `json:"propagateSchemaTags"`
}

// requested is true unless its JSON value is null, false, zero or empty. A value of the wrong type counts too, because
// rules select the fields to encrypt by their tags, so a request for tags must not succeed without them.
type requested bool

// UnmarshalJSON implements json.Unmarshaler.
func (r *requested) UnmarshalJSON(text []byte) error {
	value := jsontext.Value(text).Clone()
	err := value.Compact()
	*r = requested(!slices.Contains([]string{"null", "false", "0", `""`, "[]", "{}"}, string(value)))
	return err
}

// ruleSetBody is a rule set in a request.
type ruleSetBody struct {
	registry.RuleSet

	Place tolerant[string] `json:"enableAt"`
}

// ruleSet returns nil if b is nil.
func (b *ruleSetBody) ruleSet() *registry.RuleSet {
	if b == nil {
		return nil
	}
	b.EnableAt = b.Place.value
	b.DropUnsupported()
	return &b.RuleSet
}

// schemaReference is a registry.Reference in a request or a response.
type schemaReference struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

// limited is a value whose JSON has at most maxRegistryFieldBytes.
type limited[T any] struct{ value T }

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *limited[T]) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	text, err := d.ReadValue()
	if err != nil {
		return err
	}
	what := cmp.Or(d.StackPointer().LastToken(), "the request body")
	if len(text) > maxRegistryFieldBytes {
		return registry.CodeTooLarge.Errorf("%s has %d bytes; the limit is %d", what, len(text), maxRegistryFieldBytes)
	}
	if err := decodecost.Check(what, len(text), decodecost.JSON(text)); err != nil {
		return registry.CodeTooLarge.Errorf("%s", err)
	}
	if err := json.Unmarshal(text, &l.value, registryDecodeOptions); err != nil {
		return errMalformedBody(string(d.StackPointer()), err)
	}
	return nil
}

// tolerant is a value that counts as absent if it has the wrong type. It is for the fields that an earlier release did not
// know, and therefore accepted with any value.
type tolerant[T any] struct{ value T }

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (t *tolerant[T]) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	text, err := d.ReadValue()
	var value T
	if err == nil && json.Unmarshal(text, &value, registryDecodeOptions) == nil {
		t.value = value
	}
	return err
}

// decodeBody decodes the body into v, whatever its Content-Type. It ignores unknown fields, which newer clients send.
func (q *registryRequest) decodeBody(v any) error {
	body := bytes.TrimSpace(fromUTF16(q.x.body))
	if len(body) == 0 {
		return withStatus(http.StatusUnprocessableEntity, reason.Invalid("body", "is empty; send a JSON object"))
	}
	err := json.Unmarshal(body, v, registryDecodeOptions)
	if e, ok := errors.AsType[*reason.Error](err); ok {
		return e
	}
	if err != nil {
		return errMalformedBody("", err)
	}
	return nil
}

// errMalformedBody describes an error in the JSON value at a JSON pointer, without the names of Go types.
func errMalformedBody(pointer string, err error) error {
	if e, ok := errors.AsType[*json.SemanticError](err); ok {
		switch pointer += string(e.JSONPointer); pointer {
		case "":
			return reason.Invalid("body", "must be a JSON object")
		case "/schema":
			return reason.Invalid("body", "the field schema must be a string that contains the text of the schema")
		default:
			return reason.Invalid("body", "the value at %.200q has the wrong type or is out of range", pointer)
		}
	}
	return reason.Invalid("body", "is not valid JSON: %.300s", strings.TrimPrefix(err.Error(), "jsontext: "))
}

// fromUTF16 converts a body in UTF-16, as Windows PowerShell writes files, to UTF-8. It returns any other body as it is.
// JSON starts with an ASCII character, which reveals the encoding even without a byte order mark.
func fromUTF16(body []byte) []byte {
	var order binary.ByteOrder
	switch {
	case len(body) < 2 || len(body)%2 != 0:
		return body
	case body[1] == 0, body[0] == 0xff && body[1] == 0xfe:
		order = binary.LittleEndian
	case body[0] == 0, body[0] == 0xfe && body[1] == 0xff:
		order = binary.BigEndian
	default:
		return body
	}
	units := make([]uint16, len(body)/2)
	for i := range units {
		units[i] = order.Uint16(body[2*i:])
	}
	return bytes.TrimPrefix([]byte(string(utf16.Decode(units))), byteOrderMark)
}

// schemaInput decodes a body that holds a schema.
func (q *registryRequest) schemaInput() (in registry.Input, body schemaBody, err error) {
	if err := q.decodeBody(&body); err != nil {
		return in, body, err
	}
	if body.TagsToAdd || body.TagsToRemove {
		return in, body, registry.CodeInvalidSchema.Errorf("the fields schemaTagsToAdd and schemaTagsToRemove are not supported; write the tags into the schema instead")
	}
	in = registry.Input{
		Type: schema.Type(body.SchemaType), Text: body.Schema, Metadata: body.Metadata.value, RuleSet: body.RuleSet.value.ruleSet(),
		Normalize: q.flag("normalize"), Version: body.Version, PropagateTags: bool(body.PropagateTags),
	}
	for _, ref := range body.References.value {
		in.References = append(in.References, registry.Reference(ref))
	}
	return in, body, nil
}

// imported returns what the schema keeps in an import.
func (b *schemaBody) imported() (as registry.Imported, err error) {
	as = registry.Imported{ID: b.ID, Version: max(b.Version, 0)}
	if b.GUID != "" {
		if as.GUID, err = uuid.Parse(b.GUID); err != nil {
			return as, registry.CodeInvalidSchema.Errorf("invalid GUID %.64q: must be a UUID", b.GUID)
		}
	}
	return as, nil
}
