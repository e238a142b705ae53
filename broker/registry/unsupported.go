package registry

import (
	"context"
	"slices"
	"strings"
)

// The first release with a registry ignored the fields below in the REST API and in imports, whatever their values. So
// that its requests keep working, those callers drop a value that cannot take effect. The gRPC API has always rejected it.

// isLogical reports whether p is the policy that only Confluent has. It is never dropped, so that its config is rejected:
// the caller would otherwise rely on checks that do not happen.
func (p Policy) isLogical() bool { return strings.EqualFold(string(p), "LOGICAL") }

// DropUnsupported removes an unknown EnableAt. s may be nil.
func (s *RuleSet) DropUnsupported() {
	if s != nil && !slices.Contains(rulePlaces, s.EnableAt) {
		s.EnableAt = ""
	}
}

// LacksOnlyEnableAt reports whether the rule set have is what the first release with a registry stored for want, which has
// an EnableAt. Both are in their stored form.
func LacksOnlyEnableAt(have, want string) bool {
	rules := mergeRuleSets(decodeJSON[RuleSet](want))
	rules.EnableAt = ""
	without, err := encodeJSON("rule set", rules)
	return err == nil && have == without && have != want
}

// DropUnsupported removes an unknown policy, and an unknown EnableAt from the rule sets.
func (c *SubjectConfig) DropUnsupported() {
	if p := Policy(strings.ToUpper(string(c.CompatibilityPolicy))); p != Strict && p != Lenient && !p.isLogical() {
		c.CompatibilityPolicy = ""
	}
	c.DefaultRuleSet.DropUnsupported()
	c.OverrideRuleSet.DropUnsupported()
}

// DropAboveFeatureLevel removes the fields that the cluster cannot store until its upgrade is finished.
func (r *Registry) DropAboveFeatureLevel(ctx context.Context, c *SubjectConfig) error {
	if c.checkFeatureLevel(r.meta.View()) == nil || c.CompatibilityPolicy.isLogical() {
		return nil
	}
	// This node may not know yet that the upgrade is finished.
	if _, err := r.current(ctx); err != nil || c.checkFeatureLevel(r.meta.View()) == nil {
		return err
	}
	c.DropNewerFields()
	return nil
}

// DropNewerFields removes the fields that the first release with a registry lacked. It leaves a config with the policy
// LOGICAL unchanged, because that config must be rejected instead of losing its policy.
func (c *SubjectConfig) DropNewerFields() {
	if c.CompatibilityPolicy.isLogical() {
		return
	}
	c.CompatibilityPolicy, c.ValidateNewSchemas, c.ValidateRules, c.AliasForDeks = "", nil, nil, nil
	for _, rules := range []*RuleSet{c.DefaultRuleSet, c.OverrideRuleSet} {
		if rules != nil {
			rules.EnableAt = ""
		}
	}
}
