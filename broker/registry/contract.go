package registry

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
)

// maxContractBytes limits the JSON of a schema's metadata, of its rule set, and of a config.
const maxContractBytes = 64 << 10

// SchemaMetadata annotates a schema. The registry stores it, and interprets only reservedProperty,
// versionProperty and the property that a config names as its compatibility group.
type SchemaMetadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// RuleSet holds rules that clients execute. The registry only stores them.
type RuleSet struct {
	MigrationRules []Rule `json:"migrationRules,omitempty"`
	DomainRules    []Rule `json:"domainRules,omitempty"`
	EncodingRules  []Rule `json:"encodingRules,omitempty"`
	// EnableAt names where the rules are executed.
	EnableAt string `json:"enableAt,omitempty"`
}

// rulePlaces lists the values of EnableAt.
var rulePlaces = []string{"ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"}

// Rule is a JSON object with a name.
type Rule map[string]any

func (r Rule) name() string {
	name, _ := r["name"].(string)
	return name
}

// validate checks the rules as far as all clients depend on them. A client cannot load a schema with a rule whose kind
// or mode it does not know, even if it executes no rules.
func (s *RuleSet) validate() error {
	if s == nil {
		return nil
	}
	if s.EnableAt != "" && !slices.Contains(rulePlaces, s.EnableAt) {
		return CodeInvalidRuleSet.Errorf("invalid enableAt %.64q: must be one of %s", s.EnableAt, rulePlaces)
	}
	dataModes := []string{"WRITE", "READ", "WRITEREAD"}
	return cmp.Or(
		validateRules(s.MigrationRules, []string{"UPGRADE", "DOWNGRADE", "UPDOWN"}),
		validateRules(s.DomainRules, dataModes),
		validateRules(s.EncodingRules, dataModes),
	)
}

// validateRules checks one list of rules. Their names must be distinct, because rules are merged by name.
func validateRules(rules []Rule, modes []string) error {
	seen := make(map[string]bool)
	for _, rule := range rules {
		if rule.name() == "" || seen[rule.name()] {
			return CodeInvalidRuleSet.Errorf("invalid rule name %.64q: each rule needs a name of its own", rule.name())
		}
		seen[rule.name()] = true
		if err := cmp.Or(rule.validateChoice("kind", []string{"CONDITION", "TRANSFORM"}), rule.validateChoice("mode", modes)); err != nil {
			return err
		}
	}
	return nil
}

// validateChoice returns an error if a field is set to anything but one of the choices.
func (r Rule) validateChoice(field string, choices []string) error {
	if value, _ := r[field].(string); r[field] != nil && !slices.Contains(choices, value) {
		return CodeInvalidRuleSet.Errorf("rule %.64q has the invalid %s %.64q: must be one of %s", r.name(), field, value, choices)
	}
	return nil
}

// HasRuleOfType reports whether one of the rules of a stored schema has a type, such as ENCRYPT.
func HasRuleOfType(s *Schema, ruleType string) bool {
	set := mergeRuleSets(decodeJSON[RuleSet](s.GetRuleSet()))
	return slices.ContainsFunc(slices.Concat(set.MigrationRules, set.DomainRules, set.EncodingRules), func(r Rule) bool { return r["type"] == ruleType })
}

// mergeMetadata combines layers of metadata, any of which may be nil. A later layer overrides properties, and adds to
// tags and sensitive names.
func mergeMetadata(layers ...*SchemaMetadata) *SchemaMetadata {
	union := func(a, b []string) []string { return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b)))) }
	merged := &SchemaMetadata{Tags: make(map[string][]string), Properties: make(map[string]string)}
	for _, m := range layers {
		if m == nil {
			continue
		}
		for path, tags := range m.Tags {
			merged.Tags[path] = union(merged.Tags[path], tags)
		}
		maps.Copy(merged.Properties, m.Properties)
		merged.Sensitive = union(merged.Sensitive, m.Sensitive)
	}
	return merged
}

// mergeRuleSets combines layers of rules, any of which may be nil. A later layer replaces the rules with the same name.
func mergeRuleSets(layers ...*RuleSet) *RuleSet {
	merge := func(base, over []Rule) []Rule {
		replaced := make(map[string]bool, len(over))
		for _, rule := range over {
			replaced[rule.name()] = true
		}
		return append(slices.DeleteFunc(base, func(rule Rule) bool { return replaced[rule.name()] }), over...)
	}
	merged := &RuleSet{}
	for _, s := range layers {
		if s != nil {
			merged.MigrationRules = merge(merged.MigrationRules, s.MigrationRules)
			merged.DomainRules = merge(merged.DomainRules, s.DomainRules)
			merged.EncodingRules = merge(merged.EncodingRules, s.EncodingRules)
			merged.EnableAt = cmp.Or(s.EnableAt, merged.EnableAt)
		}
	}
	return merged
}

// encodeJSON returns the stored form of metadata, a rule set or a config. Equal values have equal forms, because the
// encoder sorts the keys of maps. The form of an empty value is the empty string.
func encodeJSON(what string, value any) (string, error) {
	data, err := json.Marshal(value)
	switch {
	case err != nil:
		return "", err
	case len(data) > maxContractBytes:
		return "", CodeTooLarge.Errorf("the %s has %d bytes; the limit is %d", what, len(data), maxContractBytes)
	case string(data) == "{}":
		return "", nil
	default:
		return string(data), nil
	}
}

// decodeJSON is the inverse of encodeJSON. It returns nil for the empty string.
func decodeJSON[T any](stored string) *T {
	if stored == "" {
		return nil
	}
	value := new(T)
	_ = json.Unmarshal([]byte(stored), value) // The text comes from encodeJSON.
	return value
}
