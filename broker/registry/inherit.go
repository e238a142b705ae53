package registry

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// This file decides what a registration takes from the subject's latest version and from its config.

// completeInput gives an input without a schema that of the latest version.
func completeInput(state *schemas.State, subject Subject, in Input) (_ *Input, err error) {
	if !in.isEmpty() {
		return &in, nil
	}
	latest, ok := state.Latest(subject, false)
	if !ok {
		return nil, CodeInvalidSchema.Errorf("the schema is empty, and subject %q has no version to take it from", subject)
	}
	// A request that can change nothing is a mistake, such as a schema that was sent as the body itself.
	if in.Metadata == nil && in.RuleSet == nil && in.Version == 0 && !effectiveConfig(state, subject).hasContract() {
		return nil, CodeInvalidSchema.Errorf("the schema is empty")
	}
	s := state.SchemaOf(latest)
	in.Type, in.References = schema.Type(s.GetType()), References(s)
	if in.Text, err = Text(s); err != nil {
		return nil, err
	}
	return &in, in.validate()
}

// contractOf returns the metadata and the rules that a new version gets: those of the request, or else those of the
// latest version, between the defaults and the overrides of the config.
func contractOf(state *schemas.State, subject Subject, in *Input) (*SchemaMetadata, *RuleSet) {
	metadata, rules := in.Metadata, in.RuleSet
	if latest, ok := state.Latest(subject, false); ok {
		s := state.SchemaOf(latest)
		metadata, rules = cmp.Or(metadata, decodeJSON[SchemaMetadata](s.GetMetadata())), cmp.Or(rules, decodeJSON[RuleSet](s.GetRuleSet()))
	}
	config := effectiveConfig(state, subject)
	return mergeMetadata(config.DefaultMetadata, metadata, config.OverrideMetadata), mergeRuleSets(config.DefaultRuleSet, rules, config.OverrideRuleSet)
}

// registrationMatcher selects the versions that are up to date for a registration. A version that lacks the defaults or
// the overrides of the config is not among them.
func registrationMatcher(state *schemas.State, subject Subject, in *Input) matcher {
	return withNumber(state, subject, in, newMatcher(state, subject, in, in.isEmpty() || effectiveConfig(state, subject).hasContract()))
}

// outdatedMatcher selects the versions that a registration may have returned earlier: those from before the config had
// its defaults and overrides, and those of a release that did not store enableAt. It is nil if there can be none.
func outdatedMatcher(state *schemas.State, subject Subject, in *Input) matcher {
	if in.isEmpty() || !effectiveConfig(state, subject).hasContract() && mergeRuleSets(in.RuleSet).EnableAt == "" {
		return nil
	}
	metadata, rules := contractOf(state, subject, in)
	var keys []contractKey
	for _, place := range []string{rules.EnableAt, mergeRuleSets(in.RuleSet).EnableAt, ""} {
		rules.EnableAt = place
		keys = append(keys, newContractKey(metadata, rules))
	}
	sent := newContractKey(in.Metadata, nil)
	return func(v Version) match {
		has := contractKeyOf(v)
		fits := slices.ContainsFunc(keys, func(merged contractKey) bool { return has.fitsGiven(merged, in) })
		if fits && sent.allowsNumber(has, v) {
			return matchesGiven
		}
		return noMatch
	}
}

// withNumber restricts a matcher to the version that a registration names, if it names one.
func withNumber(state *schemas.State, subject Subject, in *Input, rate matcher) matcher {
	number := in.Version
	if number == Latest {
		latest, _ := state.Latest(subject, false)
		number = latest.Number
	}
	return func(v Version) match {
		if number != 0 && v.Number != number {
			return noMatch
		}
		return rate(v)
	}
}

// nextVersion returns the candidate as the subject's next version stores it.
func (c *candidate) nextVersion(state *schemas.State, subject Subject) (*metav1.StoredSchema, error) {
	metadata, rules := contractOf(state, subject, c.Input)
	if c.Version != 0 || metadata.Properties[versionProperty] != "" {
		next, err := state.NextVersion(subject)
		if err != nil {
			return nil, fromState(err)
		}
		if c.Version > 0 && c.Version != next {
			return nil, CodeInvalidSchema.Errorf("version is not one more than previous version: got %d, but the next version of subject %q is %d", c.Version, subject, next)
		}
		metadata.Properties[versionProperty] = strconv.Itoa(int(next))
	}
	return c.stored(metadata, rules)
}

// inlineTags finds a tag in the text of a schema. Protobuf has tags in options such as (confluent.field_meta).
var inlineTags = regexp.MustCompile(`"confluent:tags"|confluent\.\w+_meta\)[^;]*\btags\b`)

// checkPropagation returns an error if a new version asks for the inline tags of the latest one. Rules select the fields
// to encrypt by their tags, so the request must not succeed without them.
func checkPropagation(state *schemas.State, subject Subject, in *Input) error {
	latest, ok := state.Latest(subject, false)
	if !ok || !in.PropagateTags {
		return nil
	}
	text, err := Text(state.SchemaOf(latest))
	if err == nil && inlineTags.MatchString(text) {
		return CodeInvalidSchema.Errorf("the field propagateSchemaTags is not supported, and version %d has tags; write them into the new schema instead", latest.Number)
	}
	return err
}
