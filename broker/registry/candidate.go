package registry

import (
	"cmp"
	"context"
	"crypto/md5" //nolint:gosec // A GUID is an identifier that clients expect in this form. SHA-256 decides equality.
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"strings"
	"unicode/utf8"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// maxReferenceNameBytes limits the name of a reference, which may be a URL.
const maxReferenceNameBytes = 1024

// Input is a schema as a client sends it.
type Input struct {
	// Type is the schema language. The default is Avro.
	Type schema.Type
	// Text may be empty in a registration, which then takes the type, the text and the references of the latest version.
	Text       string
	References []Reference
	// If Metadata or RuleSet is nil, a new version inherits that of the latest version.
	Metadata *SchemaMetadata
	RuleSet  *RuleSet
	// Normalize ignores differences of order that have no meaning. A config can enable it too.
	Normalize bool
	// Version is the number that a registration must result in. With Latest, the schema must become the latest version,
	// even if an earlier one has it. Zero accepts any version.
	Version int32
	// PropagateTags asks for the inline tags of the latest version to be copied, which is rejected if there are any.
	PropagateTags bool

	// mirrored means that a mirror copies the schema, so there is no caller to authorize.
	mirrored bool
}

// Reference gives a name to a version that a schema depends on.
type Reference struct {
	Name string
	// Subject is in the context of the schema that has the reference, unless it has a qualifier.
	Subject string
	// Version may be Latest in an Input.
	Version int32
}

// References returns the references of a stored schema.
func References(s *Schema) []Reference {
	var refs []Reference
	for _, ref := range s.GetReferences() {
		subject := ref.GetSubject()
		if ref.GetContext() != "" {
			subject = ":" + ref.GetContext() + ":" + subject
		}
		refs = append(refs, Reference{ref.GetName(), subject, ref.GetVersion()})
	}
	return refs
}

// candidate is an Input that has been parsed.
type candidate struct {
	*Input

	parsed       schema.Schema
	references   []*metav1.SchemaReference
	dependencies []schema.Dependency
	normalize    bool
	// lenient accepts invalid names and defaults.
	lenient bool
	// text is what the registry would store, and canonical is its canonical form. They differ only for an import.
	text, canonical               string
	canonicalHash, normalizedHash []byte
	// outdated is the latest version if the candidate would only bring its metadata and rules up to date.
	outdated *Version
}

func (in *Input) isEmpty() bool { return strings.TrimSpace(in.Text) == "" }

// validate checks everything about an Input that does not depend on the state, and removes a byte order mark.
func (in *Input) validate() error {
	in.Type, in.Text = cmp.Or(in.Type, schema.Avro), strings.TrimPrefix(in.Text, "\ufeff")
	switch {
	case len(in.Text) > schema.MaxTextBytes:
		return CodeTooLarge.Errorf("the schema has %d bytes; the limit is %d", len(in.Text), schema.MaxTextBytes)
	case in.isEmpty():
		return CodeInvalidSchema.Errorf("the schema is empty")
	case strings.ContainsRune(in.Text, 0):
		return CodeInvalidSchema.Errorf("the schema contains NUL characters; if its file is saved as UTF-16, save it as UTF-8")
	case !utf8.ValidString(in.Text):
		return CodeInvalidSchema.Errorf("the schema is not valid UTF-8")
	case len(in.References) > schema.MaxDependencies:
		return CodeInvalidSchema.Errorf("the schema has %d references; the limit is %d", len(in.References), schema.MaxDependencies)
	default:
		return in.RuleSet.validate()
	}
}

// prepare parses an Input for a subject. If lenient is set, it accepts invalid names and defaults, and deleted
// references.
func (r *Registry) prepare(ctx context.Context, state *schemas.State, subject Subject, in *Input, lenient bool) (*candidate, error) {
	config := effectiveConfig(state, subject)
	c := &candidate{Input: in, text: in.Text, normalize: in.Normalize || config.normalizes(), lenient: lenient || config.skipsValidation(in.Type)}
	if in.Type == schema.Protobuf {
		c.text = schema.WithLF(in.Text)
	}
	return c, r.parseCandidate(ctx, state, subject.Context, c, lenient)
}

func (r *Registry) parseCandidate(ctx context.Context, state *schemas.State, context string, c *candidate, withDeleted bool) (err error) {
	if c.references, err = r.resolveReferences(ctx, state, context, c.Input, withDeleted); err != nil {
		return err
	}
	return r.checking.do(ctx, func() error {
		if c.dependencies, err = dependencies(state, context, string(c.Type), c.references); err != nil {
			return err
		}
		return c.parse(schema.Source{Text: c.text, Lenient: c.lenient, Dependencies: c.dependencies})
	})
}

func (c *candidate) parse(source schema.Source) (err error) {
	if c.parsed, err = languages.Parse(c.Type, source); err != nil {
		return CodeInvalidSchema.Errorf("invalid schema: %v", err)
	}
	normalized := c.parsed.Normalized()
	c.text, c.canonical = c.parsed.Canonical(), c.parsed.Canonical()
	if size := max(len(c.text), len(normalized)); size > schema.MaxTextBytes {
		return CodeTooLarge.Errorf("the schema has %d bytes in its canonical form; the limit is %d", size, schema.MaxTextBytes)
	}
	c.canonicalHash, c.normalizedHash = contentHash(c.Type, c.canonical, c.references), contentHash(c.Type, normalized, c.references)
	if !c.normalize || normalized == c.canonical {
		return nil
	}
	// The normalized text is stored, so a request without normalization must find it by the canonical form of that text.
	source.Text = normalized
	if c.parsed, err = languages.Parse(c.Type, source); err != nil {
		return CodeInvalidSchema.Errorf("cannot normalize the schema: %v", err)
	}
	c.text, c.canonical = normalized, c.parsed.Canonical()
	c.canonicalHash = contentHash(c.Type, c.canonical, c.references)
	return nil
}

// resolveReferences validates references and replaces Latest. Whoever may read a schema may read its references, so the
// caller must be allowed to read them already.
func (r *Registry) resolveReferences(ctx context.Context, state *schemas.State, context string, in *Input, withDeleted bool) ([]*metav1.SchemaReference, error) {
	var resolved []*metav1.SchemaReference
	for _, ref := range in.References {
		if ref.Name == "" || len(ref.Name) > maxReferenceNameBytes || ref.Subject == "" {
			return nil, CodeInvalidSchema.Errorf("a reference needs a subject, a version, and a name of at most %d bytes", maxReferenceNameBytes)
		}
		subject := schemas.ParseSubject(ref.Subject, context)
		if !in.mirrored {
			if err := r.authorize(ctx, access.Read, subject); err != nil {
				return nil, err
			}
		}
		v, err := findVersion(state, subject, ref.Version, withDeleted)
		if err != nil {
			return nil, errUnknownReference(ref.Name, subject, ref.Version)
		}
		stored := &metav1.SchemaReference{Name: ref.Name, Subject: subject.Name, Version: v.Number}
		if subject.Context != context || strings.HasPrefix(subject.Name, ":.") {
			stored.Context = subject.Context
		}
		resolved = append(resolved, stored)
	}
	return resolved, nil
}

// contentHash identifies a schema regardless of its metadata and rules, and of the order of its references.
func contentHash(t schema.Type, text string, refs []*metav1.SchemaReference) []byte {
	sum := sha256.Sum256(identity(refs, string(t), text))
	return sum[:]
}

// identity encodes references and strings without ambiguity.
func identity(refs []*metav1.SchemaReference, parts ...string) []byte {
	for _, ref := range sortedByName(refs) {
		parts = append(parts, ref.GetName(), ref.GetContext(), ref.GetSubject(), string(binary.BigEndian.AppendUint32(nil, uint32(ref.GetVersion()))))
	}
	var b []byte
	for _, part := range parts {
		b = append(binary.BigEndian.AppendUint32(b, uint32(len(part))), part...)
	}
	return b
}

func sortedByName(refs []*metav1.SchemaReference) []*metav1.SchemaReference {
	return slices.SortedStableFunc(slices.Values(refs), func(a, b *metav1.SchemaReference) int { return strings.Compare(a.GetName(), b.GetName()) })
}

// hash returns the hash by which the candidate is compared with stored schemas.
func (c *candidate) hash() []byte {
	if c.normalize {
		return c.normalizedHash
	}
	return c.canonicalHash
}

// stored returns the candidate with the given metadata and rules in the form in which it is proposed.
func (c *candidate) stored(metadata *SchemaMetadata, rules *RuleSet) (*metav1.StoredSchema, error) {
	s := &metav1.StoredSchema{
		Type: string(c.Type), References: c.references, CanonicalHash: c.canonicalHash, NormalizedHash: c.normalizedHash,
		Printer: schema.PrinterVersion,
	}
	var err error
	if s.Metadata, err = encodeJSON("metadata", metadata); err != nil {
		return nil, err
	}
	if s.RuleSet, err = encodeJSON("rule set", rules); err != nil {
		return nil, err
	}
	// A GUID is valid in all contexts, and the same reference can stand for a different schema in each of them.
	parts := []string{s.GetType(), c.canonical, s.GetMetadata(), s.GetRuleSet()}
	for _, d := range c.dependencies {
		parts = append(parts, d.Text)
	}
	guid := md5.Sum(identity(c.references, parts...)) //nolint:gosec // see the import
	s.Guid = guid[:]
	return s, nil
}
