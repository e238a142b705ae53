package httpapi

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
)

// expectVersion checks the number of the version that a request returns.
func (f *registryFixture) expectVersion(want int32, request string) schemaResponse {
	f.t.Helper()
	v := f.schemaOf(request)
	assert.Equal(f.t, want, v.Version, request)
	return v
}

func TestRegistryFindsEquivalentSpellings(t *testing.T) {
	const (
		unit   = `{"type":"enum","name":"lab.Unit","symbols":["G"]}`
		mass   = `{"type":"record","name":"lab.Mass","fields":[{"name":"unit","type":%s}]}`
		empty  = `syntax = "proto3"; package google.protobuf; message Empty {}`
		ping   = `syntax = "proto3"; import "google/protobuf/empty.proto"; message Ping { google.protobuf.Empty e = %d; }`
		digest = `{"type":"fixed","name":"Digest","size":4,%s}`
	)
	f := newRegistryFixture(t)
	f.succeed(`PUT /config {"compatibility":"NONE"}`)
	f.register("unit", unit)
	f.register("mass", fmt.Sprintf(mass, `"Unit"`), schemaReference{"lab.Unit", "unit", 1})
	f.succeed("POST /subjects/empty/versions " + schemaJSON("PROTOBUF", empty))
	for subject, c := range map[string]struct {
		language, stored, same, different string
		references                        []schemaReference
	}{
		"inlined": {
			"AVRO", `["null","lab.Mass"]`, `["null",` + fmt.Sprintf(mass, unit) + `]`, `["null",` + fmt.Sprintf(mass, unit+`,"doc":"d"`) + `]`,
			[]schemaReference{{"lab.Mass", "mass", 1}},
		},
		"properties": {"AVRO", fmt.Sprintf(digest, `"b":{"y":1,"x":2},"a":1`), fmt.Sprintf(digest, `"a":1,"b":{"x":2,"y":1}`), fmt.Sprintf(digest, `"a":1`), nil},
		"aliases":    {"AVRO", fmt.Sprintf(digest, `"aliases":["A","B"]`), fmt.Sprintf(digest, `"aliases":["B","A"]`), fmt.Sprintf(digest, `"aliases":["B"]`), nil},
		"built-in":   {"PROTOBUF", fmt.Sprintf(ping, 1), fmt.Sprintf(ping, 1), fmt.Sprintf(ping, 2), []schemaReference{{"google/protobuf/empty.proto", "empty", 1}}},
		"CR":         {"PROTOBUF", "message A {}\nmessage B {}", "message A {} // first\rmessage B {}\r", "message A {}", nil},
		"numbers":    {"JSON", `{"minimum":0.00001,"maximum":1E+20}`, `{"minimum":1e-05,"maximum":1e20}`, `{"minimum":-1e-05,"maximum":1e20}`, nil},
		"strings":    {"JSON", `{"enum":[0.5,"\",0.5"]}`, `{"enum":[5e-1,"\",0.5"]}`, `{"enum":[0.5,"\",5e-1"]}`, nil},
	} {
		lookUp, register := "POST /subjects/"+subject+" ", "POST /subjects/"+subject+"/versions "
		first := f.schemaOf(register + schemaJSON(c.language, c.stored, c.references...))
		f.expectVersion(2, register+schemaJSON(c.language, c.different))
		assert.Equal(t, first, f.schemaOf(lookUp+schemaJSON(c.language, c.same)))
		assert.Equal(t, first, f.schemaOf(register+schemaJSON(c.language, c.same)))
		f.succeed("DELETE /subjects/" + subject + "/versions/1")
		f.fail(lookUp+schemaJSON(c.language, c.same), registry.CodeSchemaNotFound, subject)
		f.expectVersion(1, "POST /subjects/"+subject+"?deleted=true "+schemaJSON(c.language, c.same))
	}
}

// Earlier releases added a version for each spelling.
func TestRegistryKeepsTheVersionsOfStoredSpellings(t *testing.T) {
	f := newRegistryFixture(t)
	spellings := []string{`{"type":"int","a":1,"b":2}`, `{"type":"int","b":2,"a":1}`}
	f.succeed(`PUT /mode {"mode":"IMPORT"}`)
	for i, text := range spellings {
		f.succeed(fmt.Sprintf(`POST /subjects/s/versions {"schema":%q,"id":%d}`, text, i+1))
	}
	f.succeed("DELETE /mode")
	for i, text := range spellings {
		assert.EqualValues(t, i+1, f.register("s", text).ID)
	}
}

func TestRegistrationWithoutSchemaTakesTheLatest(t *testing.T) {
	const post, rules = "POST /subjects/s/versions ", `{"ruleSet":{"enableAt":"CLIENT","domainRules":[{"name":"r","type":"CEL","tags":["a","b"]}]}}`
	f := newRegistryFixture(t)
	f.fail(post+rules, registry.CodeInvalidSchema, "no version")
	f.succeed("POST /subjects/part/versions " + schemaJSON("JSON", `{"type":"string"}`))
	first := f.schemaOf(post + schemaJSON("JSON", `{"$ref":"part.json"}`, schemaReference{"part.json", "part", 1}))
	f.fail(post+`{"type":"string"}`, registry.CodeInvalidSchema, "empty")
	f.fail(post+`{"metadata":{"sensitive":["pin"]},"schemaTagsToAdd":[{"tags":["A"]}]}`, registry.CodeInvalidSchema, "schemaTagsToAdd")
	f.expectVersion(2, post+`{"metadata":{"sensitive":["pin"]}}`)
	v := f.expectVersion(3, post+rules)
	assert.Equal(t, []any{first.Schema, first.SchemaType, first.References}, []any{v.Schema, v.SchemaType, v.References})
	assert.Contains(t, string(v.Metadata), "pin")
	assert.Contains(t, string(v.RuleSet), "CLIENT")
	f.expectVersion(3, post+`{"ruleSet":{"enableAt":"CLIENT","domainRules":[{"name":"r","type":"CEL","tags":["b","a"],"kind":"TRANSFORM","disabled":false,"doc":null}]}}`)
	f.expect("GET /schemas?ruleType=CEL", "["+f.succeed("GET /subjects/s/versions/3")+"]")
}

func TestRegistrationAppliesANewConfig(t *testing.T) {
	const metadata, rules = `{"properties":{"tier":"gold"}}`, `{"encodingRules":[{"name":"gold"}]}`
	for field, value := range map[string]string{"defaultMetadata": metadata, "overrideMetadata": metadata, "defaultRuleSet": rules, "overrideRuleSet": rules} {
		f := newRegistryFixture(t)
		f.register("s", `"int"`)
		f.succeed(fmt.Sprintf(`PUT /config {%q:%s}`, field, value))
		for range 2 {
			v := f.expectVersion(2, "POST /subjects/s/versions "+intSchemaBody)
			assert.Contains(t, string(v.Metadata)+string(v.RuleSet), "gold")
		}
		f.expectVersion(1, "POST /subjects/s "+intSchemaBody)
	}
}

func TestRegistrationHonorsItsVersion(t *testing.T) {
	f := newRegistryFixture(t)
	f.succeed(`PUT /config {"compatibility":"NONE"}`)
	post := func(avroType string, version int) string {
		return fmt.Sprintf(`POST /subjects/s/versions {"schema":"\"%s\"","version":%d}`, avroType, version)
	}
	f.expectVersion(1, post("int", 0))
	f.fail(post("long", 3), registry.CodeInvalidSchema, "is 2")
	f.fail(post("long", 1), registry.CodeInvalidSchema, "is 2")
	for _, version := range []int{2, 2, 0, -1} {
		f.expectVersion(2, post("long", version))
	}
	f.expectVersion(3, post("int", -1))
	assert.JSONEq(t, `{"properties":{"confluent:version":"4"}}`, string(f.schemaOf(post("float", 0)).Metadata))
	f.expectVersion(1, `POST /subjects/s {"schema":"\"int\"","metadata":{"properties":{"confluent:version":"1"}}}`)
	f.succeed("DELETE /subjects/s/versions/2")
	f.expect("GET /subjects/s/versions?deletedAsNegative=true", "[1,-2,3,4]")
}

func TestRegistryRejectsWhatItWouldDrop(t *testing.T) {
	const post = `POST /subjects/s/versions {"schema":"\"long\"",`
	f := newRegistryFixture(t)
	f.register("s", `{"type":"int","confluent:tags":["SECRET"]}`)
	for _, node := range []*registryFixture{f, newRegistryFixtureAt(t, fsm.FeatureLevelSafeguards-1)} {
		node.fail(`PUT /config/s {"compatibilityPolicy":"LOGICAL"}`, registry.CodeInvalidConfig, "LOGICAL")
		node.fail(`PUT /config/s {"compatibility":"FULL","compatibilityPolicy":"logical"}`, registry.CodeInvalidConfig, "LOGICAL")
		node.fail("GET /config/s", registry.CodeNoConfig, "no config")
	}
	f.fail(post+`"schemaTagsToAdd":[{"tags":["A"]}]}`, registry.CodeInvalidSchema, "schemaTagsToAdd")
	f.fail(post+`"schemaTagsToAdd":{"tags":["A"]}}`, registry.CodeInvalidSchema, "schemaTagsToAdd")
	f.fail(post+`"schemaTagsToRemove":["A"]}`, registry.CodeInvalidSchema, "schemaTagsToRemove")
	f.fail(post+`"propagateSchemaTags":true}`, registry.CodeInvalidSchema, "version 1 has tags")
	f.fail(post+`"propagateSchemaTags":"true"}`, registry.CodeInvalidSchema, "version 1 has tags")
	f.expectVersion(2, post+`"schemaTagsToRemove":[],"propagateSchemaTags":false}`)
	f.expectVersion(3, `POST /subjects/s/versions {"schema":"\"double\"","propagateSchemaTags":true}`)
	f.succeed(`PUT /mode/imported {"mode":"IMPORT"}`)
	f.fail(`POST /subjects/imported/versions {"schema":"\"string\"","id":9,"schemaTagsToAdd":[{"tags":["A"]}]}`, registry.CodeInvalidSchema, "schemaTagsToAdd")
}

func TestLatestSchemaNeedsNoPropagationToGetNewRules(t *testing.T) {
	const tagged = `{"type":"int","confluent:tags":["SECRET"]}`
	f := newRegistryFixture(t)
	f.register("s", tagged)
	f.succeed(`PUT /config {"defaultRuleSet":{"domainRules":[{"name":"encrypt"}]}}`)
	v := f.expectVersion(2, fmt.Sprintf(`POST /subjects/s/versions {"schema":%q,"propagateSchemaTags":true}`, tagged))
	assert.Contains(t, v.Schema, "SECRET")
	f.fail(`POST /subjects/s/versions {"schema":"\"int\"","propagateSchemaTags":true}`, registry.CodeInvalidSchema, "version 2 has tags")
}
