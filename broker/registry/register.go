package registry

import (
	"cmp"
	"context"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// Register adds a schema to a subject as a new version, unless the subject has it already. It returns the version.
func (r *Registry) Register(ctx context.Context, name Subject, in Input) (Version, error) {
	v, _, err := r.Ensure(ctx, name, in)
	return v, err
}

// Ensure is like Register, but also reports whether it has created the version.
func (r *Registry) Ensure(ctx context.Context, name Subject, in Input) (v Version, created bool, err error) {
	defer func() { r.metrics.countRegistration(created, err) }()
	if err := r.authorize(ctx, access.Write, name); err != nil {
		return v, false, err
	}
	if in.Version < Latest {
		return v, false, CodeInvalidVersion.Errorf("invalid version %d: must be positive, 0 or -1", in.Version)
	}
	// completeInput validates an input that takes its schema from the subject.
	if !in.isEmpty() {
		if err := in.validate(); err != nil {
			return v, false, err
		}
	}
	// Most requests come from a producer that has just started, and whose schema exists.
	subject, missing := name, false
	find := func(state *schemas.State) (_ Version, err error) {
		missing = false
		if subject, err = r.resolve(ctx, state, access.Write, name); err != nil {
			return Version{}, err
		}
		existing, _, err := r.findRegistered(ctx, state, subject, &in)
		if missing = err == nil && existing == nil; missing || err != nil {
			return Version{}, cmp.Or(err, errSchemaNotInSubject(subject))
		}
		return *existing, nil
	}
	v, err = findOrCopy(ctx, r, func() (Version, error) { return currentOrLocal(ctx, r, find) })
	if code, _ := CodeOf(err); !missing || code != CodeSchemaNotFound {
		return v, false, err
	}
	return r.addVersion(ctx, subject, &in)
}

// Registered returns the version that Register would return without a change, or nil if it would add one or fail.
func (r *Registry) Registered(ctx context.Context, name Subject, in Input) (*Version, error) {
	state, subject, err := r.open(ctx, access.Read, name)
	if err != nil {
		return nil, err
	}
	if err := in.validate(); err != nil {
		return nil, err
	}
	existing, _, err := r.findRegistered(ctx, state, subject, &in)
	if code, _ := CodeOf(err); code == CodeNotPermitted {
		return nil, nil //nolint:nilnil // The subject's mode allows no registration.
	}
	return existing, err
}

// findRegistered returns the version that a registration would return without a change, or nil and the candidate for a
// new version. It fails if the subject's mode allows no new version.
func (r *Registry) findRegistered(ctx context.Context, state *schemas.State, subject Subject, in *Input) (*Version, *candidate, error) {
	mode := effectiveMode(state, subject)
	if mode == Import {
		return nil, nil, CodeNotPermitted.Errorf("subject %q is in mode %s, so the request must have a schema ID", subject, mode)
	}
	rate, rateOutdated, inherits := registrationMatcher(state, subject, in), outdatedMatcher(state, subject, in), in.isEmpty()
	in, err := completeInput(state, subject, *in)
	if err != nil {
		return nil, nil, err
	}
	c, err := r.prepare(ctx, state, subject, in, inherits)
	if err != nil {
		if c = r.findImported(ctx, state, subject, in, err); c == nil {
			return nil, nil, err
		}
	}
	existing, err := r.find(ctx, state, subject, c, false, rate)
	if existing != nil || err != nil {
		return existing, nil, err
	}
	if rateOutdated != nil {
		if c.outdated, err = r.find(ctx, state, subject, c, false, withNumber(state, subject, in, rateOutdated)); err != nil {
			return nil, nil, err
		}
	}
	// Only the latest version is brought up to date. Otherwise, a producer that restarts with an earlier schema would
	// fail the compatibility check, or make its schema the latest.
	readOnly := checkWritable(state, subject)
	if latest, _ := state.Latest(subject, false); c.outdated != nil && (c.outdated.Number != latest.Number || readOnly != nil) {
		return c.outdated, nil, nil //nolint:nilerr // A read-only subject still returns the version that it has.
	}
	if c.outdated != nil { // The candidate is the latest schema, so it has that schema's tags.
		return nil, c, nil
	}
	return nil, c, cmp.Or(readOnly, checkPropagation(state, subject, in))
}

// findImported looks for a schema that only a lenient parser accepts, because its producers must keep working after it
// has been imported. It returns the candidate, or nil if the subject does not have the schema.
func (r *Registry) findImported(ctx context.Context, state *schemas.State, subject Subject, in *Input, strictErr error) *candidate {
	live, _ := state.CountVersions(subject)
	if code, _ := CodeOf(strictErr); code != CodeInvalidSchema || live == 0 {
		return nil
	}
	if c, err := r.prepare(ctx, state, subject, in, true); err == nil {
		if existing, _ := r.find(ctx, state, subject, c, false, func(Version) match { return matchesGiven }); existing != nil {
			return c
		}
	}
	return nil
}

func (r *Registry) addVersion(ctx context.Context, subject Subject, in *Input) (v Version, created bool, err error) {
	var existing *Version
	var c *candidate
	var stored *metav1.StoredSchema
	result, err := r.change(ctx, subject, func(state *schemas.State) (_ *metav1.ChangeSchemas, err error) {
		if existing, c, err = r.findRegistered(ctx, state, subject, in); existing != nil || err != nil {
			return nil, err
		}
		if stored, err = c.nextVersion(state, subject); err != nil {
			return nil, err
		}
		problems, err := r.checkAll(ctx, state, subject, c, stored)
		if err != nil {
			return nil, err
		}
		if len(problems) > 0 {
			return nil, CodeIncompatible.Errorf("schema being registered is incompatible with an earlier schema for subject %q at level %s: %s",
				subject, effectiveConfig(state, subject).Compatibility, strings.Join(problems, "; "))
		}
		return registerCommand(c, stored, 0), nil
	})
	if existing != nil && err == nil {
		return *existing, false, nil
	}
	// A producer keeps its version if the registry rejects the new one. After a transient failure, it retries instead.
	if code, _ := CodeOf(err); c != nil && c.outdated != nil && slices.Contains([]Code{CodeIncompatible, CodeInvalidSchema, CodeNotPermitted, CodeTooLarge}, code) {
		return *c.outdated, false, nil
	}
	if err = r.auth.AuditChange(ctx, err, "register a schema in subject %q with ID %d", subject, result.GetSchemaId()); err != nil {
		return v, false, err
	}
	return r.registered(subject, stored, result), true, nil
}

func registerCommand(c *candidate, stored *metav1.StoredSchema, version int32) *metav1.ChangeSchemas {
	stored.CompressedText = compressor().EncodeAll([]byte(c.text), nil)
	return &metav1.ChangeSchemas{Change: &metav1.ChangeSchemas_Register{Register: &metav1.RegisterSchema{Schema: stored, Version: version}}}
}

// registered returns the version that a command has created.
func (r *Registry) registered(subject Subject, proposed *metav1.StoredSchema, result *metav1.Result) Version {
	state := r.local()
	if v, ok := state.Version(subject, result.GetSchemaVersion()); ok && v.ID == result.GetSchemaId() {
		return versionOf(state, v)
	}
	proposed.Id = result.GetSchemaId() // Another request has deleted the version already.
	return Version{schemas.Version{Subject: subject, Number: result.GetSchemaVersion(), ID: proposed.GetId()}, &Schema{StoredSchema: proposed, Context: subject.Context}}
}

// Imported holds what a schema keeps when it is copied from another registry.
type Imported struct {
	ID int32
	// Version is zero for the next version.
	Version int32
	// GUID is computed if it is zero.
	GUID [16]byte
}

// Import adds a version with a given ID to a subject in mode Import. It keeps the text as it is, checks no
// compatibility, and accepts the invalid names and defaults that older registries accepted.
func (r *Registry) Import(ctx context.Context, name Subject, in Input, as Imported) (v Version, err error) {
	defer func() { r.metrics.countRegistration(true, err) }()
	// An import chooses IDs, which belong to the whole context.
	if err := r.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return v, err
	}
	if err := in.validate(); err != nil {
		return v, err
	}
	if as.ID <= 0 || as.Version < 0 {
		return v, CodeInvalidVersion.Errorf("got ID %d and version %d; an import needs a positive ID and version", as.ID, as.Version)
	}
	_, subject, err := r.open(ctx, access.Write, name)
	if err != nil {
		return v, err
	}
	var stored *metav1.StoredSchema
	result, err := r.change(ctx, subject, func(state *schemas.State) (*metav1.ChangeSchemas, error) {
		if mode := effectiveMode(state, subject); mode != Import {
			return nil, CodeNotPermitted.Errorf("subject %q is in mode %s; a request with a schema ID needs mode %s", subject, mode, Import)
		}
		c, err := r.planImport(ctx, state, subject, &in, as)
		stored = c.GetRegister().GetSchema()
		return c, err
	})
	if err := r.auth.AuditChange(ctx, err, "import schema ID %d into subject %q", as.ID, subject); err != nil {
		return v, err
	}
	return r.registered(subject, stored, result), r.awaitSafeIDs(ctx)
}

func (r *Registry) planImport(ctx context.Context, state *schemas.State, subject Subject, in *Input, as Imported) (*metav1.ChangeSchemas, error) {
	c := &candidate{Input: in, text: in.Text, lenient: true}
	if err := r.parseCandidate(ctx, state, subject.Context, c, true); err != nil {
		return nil, err
	}
	c.text = in.Text
	stored, err := c.stored(mergeMetadata(in.Metadata), mergeRuleSets(in.RuleSet))
	if have, ok := state.Schema(subject.Context, as.ID); ok && err == nil && LacksOnlyEnableAt(have.GetRuleSet(), stored.GetRuleSet()) {
		// The content of an ID never changes, so the version gets the rules that the ID has.
		stored, err = c.stored(mergeMetadata(in.Metadata), mergeRuleSets(decodeJSON[RuleSet](have.GetRuleSet())))
	}
	if err != nil {
		return nil, err
	}
	if stored.Id = as.ID; as.GUID != [16]byte{} {
		stored.Guid = as.GUID[:]
	}
	return registerCommand(c, stored, as.Version), nil
}
