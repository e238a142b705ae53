package registry

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// versionProperty is the metadata property that holds the number of a version. It gives a schema a new identity, so that
// an earlier schema can become the latest version again.
const versionProperty = "confluent:version"

// match says how well the metadata and the rules of a version fit a request. A higher value is better.
type match int

const (
	noMatch match = iota
	// matchesGiven means that the version differs only in what the request omits.
	matchesGiven
	// matchesMerged means that the version has what a new version would get.
	matchesMerged
	// matchesSent means that the version has exactly what the request has.
	matchesSent
)

// matcher rates the versions that have the requested schema.
type matcher func(Version) match

// newMatcher returns the matcher for a request. If onlyMerged is set, no other match counts.
func newMatcher(state *schemas.State, subject Subject, in *Input, onlyMerged bool) matcher {
	sent, merged := newContractKey(in.Metadata, in.RuleSet), newContractKey(contractOf(state, subject, in))
	return func(v Version) match {
		switch has := contractKeyOf(v); {
		case !sent.allowsNumber(has, v):
			return noMatch
		case !onlyMerged && has.metadata == sent.metadata && has.rules == sent.rules:
			return matchesSent
		case has.metadata == merged.metadata && has.rules == merged.rules:
			return matchesMerged
		case !onlyMerged && has.fitsGiven(merged, in):
			return matchesGiven
		default:
			return noMatch
		}
	}
}

// contractKey holds metadata and rules in a form that does not depend on how a client spells them. The zero value stands
// for none.
type contractKey struct {
	metadata, rules string
	// version is the value of versionProperty, which is not part of metadata.
	version string
}

func contractKeyOf(v Version) contractKey {
	return newContractKey(decodeJSON[SchemaMetadata](v.Schema.GetMetadata()), decodeJSON[RuleSet](v.Schema.GetRuleSet()))
}

// allowsNumber reports whether the versionProperty of a request, if it has one, names a version with the key has.
func (k contractKey) allowsNumber(has contractKey, v Version) bool {
	return k.version == "" || k.version == cmp.Or(has.version, strconv.Itoa(int(v.Number)))
}

// fitsGiven reports whether k differs from merged only in what a request omits.
func (k contractKey) fitsGiven(merged contractKey, in *Input) bool {
	return (in.Metadata == nil || k.metadata == merged.metadata) && (in.RuleSet == nil || k.rules == merged.rules)
}

func newContractKey(metadata *SchemaMetadata, rules *RuleSet) (key contractKey) {
	encode := func(value any) string {
		if data, _ := json.Marshal(value); string(data) != "{}" { // The value was decoded from JSON.
			return string(data)
		}
		return ""
	}
	if metadata != nil {
		metadata = mergeMetadata(metadata)
		key.version = metadata.Properties[versionProperty]
		delete(metadata.Properties, versionProperty)
		key.metadata = encode(metadata)
	}
	if rules != nil {
		rules = mergeRuleSets(rules)
		for _, list := range [][]Rule{rules.MigrationRules, rules.DomainRules, rules.EncodingRules} {
			for i := range list {
				list[i] = list[i].withDefaults()
			}
		}
		key.rules = encode(rules)
	}
	return key
}

// withDefaults returns a copy of a rule with the fields that some clients omit, and with sorted tags.
func (r Rule) withDefaults() Rule {
	out := Rule{"kind": "TRANSFORM", "mode": "WRITEREAD", "disabled": false, "params": map[string]any{}, "tags": []string(nil)}
	for field, value := range r {
		if value != nil {
			out[field] = value
		}
	}
	if list, ok := out["tags"].([]any); ok {
		var tags []string
		for _, tag := range list {
			tags = append(tags, fmt.Sprint(tag))
		}
		slices.Sort(tags)
		out["tags"] = slices.Compact(tags)
	}
	return out
}
