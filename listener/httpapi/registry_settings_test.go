package httpapi

import (
	"fmt"
	"testing"

	"github.com/streamhouse/streamhouse/broker/registry"
)

func TestRegistryStoresAndRemovesEveryConfigField(t *testing.T) {
	f := newRegistryFixture(t)
	for field, value := range map[string]string{
		"alias": `"b"`, "aliasForDeks": `"b"`, "normalize": "false", "validateFields": "true", "validateNewSchemas": "false",
		"validateRules": "false", "compatibilityPolicy": `"STRICT"`, "compatibilityGroup": `"major"`,
		"defaultMetadata": `{"sensitive":["a"]}`, "overrideMetadata": `{"tags":{"a":["B"]}}`,
		"defaultRuleSet": `{"enableAt":"NONE"}`, "overrideRuleSet": `{"domainRules":[{"name":"r"}]}`,
	} {
		f.succeed(fmt.Sprintf(`PUT /config/s {%q:%s}`, field, value))
		f.succeed(`PUT /config/s {"compatibility":"FULL"}`)
		f.expect("GET /config/s", fmt.Sprintf(`{"compatibilityLevel":"FULL",%q:%s}`, field, value))
		f.succeed(fmt.Sprintf(`PUT /config/s {%q:null}`, field))
		f.expect("GET /config/s", `{"compatibilityLevel":"FULL"}`)
	}
	f.succeed(`PUT /config/s {"compatibility":null}`)
	f.fail("GET /config/s", registry.CodeNoConfig, "no config")
}

func TestLenientPolicyIgnoresOnlyTheContentModel(t *testing.T) {
	const a, closed = `"properties":{"a":{"type":"integer"}}`, `"additionalProperties":false`
	f := newRegistryFixture(t)
	for i, c := range []struct {
		before, after string
		lenient       bool
	}{
		{``, a, true},
		{`"items":{"type":"object"}`, `"items":{"type":"object",` + a + `}`, true},
		{a + "," + closed, closed, true},
		{a, a + "," + closed, true},
		{`"additionalProperties":true`, `"additionalProperties":{"type":"string"}`, true},
		{``, a + `,"required":["a"]`, false},
		{a, `"properties":{"a":{"type":"string"}}`, false},
		{`"additionalProperties":{"type":"integer"}`, `"additionalProperties":{"type":"string"}`, false},
	} {
		f.succeed(fmt.Sprintf("POST /subjects/%d/versions %s", i, schemaJSON("JSON", "{"+c.before+"}")))
		for policy, want := range map[string]bool{"strict": false, "lenient": c.lenient} {
			f.succeed(fmt.Sprintf(`PUT /config {"compatibilityPolicy":%q}`, policy))
			for _, path := range []string{"versions", "versions/1"} {
				f.expect(fmt.Sprintf("POST /compatibility/subjects/%d/%s %s", i, path, schemaJSON("JSON", "{"+c.after+"}")), fmt.Sprintf(`{"is_compatible":%t}`, want))
			}
		}
	}
}

func TestRegistrySkipsValidationOnRequest(t *testing.T) {
	f := newRegistryFixture(t)
	post := "POST /subjects/s/versions " + schemaJSON("AVRO", `{"type":"record","name":"my-db.R","fields":[{"name":"a","type":"int","default":null}]}`)
	f.fail(post, registry.CodeInvalidSchema, "my-db")
	f.succeed(`PUT /config {"validateNewSchemas":false}`)
	f.expectVersion(1, post)
	f.succeed(`PUT /config {"validateNewSchemas":true,"defaultMetadata":{"sensitive":["a"]}}`)
	f.expectVersion(2, post)
}

func TestVersionsWithoutACompatibilityGroupFormOne(t *testing.T) {
	f := newRegistryFixture(t)
	f.succeed(`PUT /config {"compatibilityGroup":"major"}`)
	f.register("s", `"int"`)
	f.succeed(`POST /subjects/s/versions {"schema":"\"string\"","metadata":{"properties":{"major":"2"}}}`)
	f.fail(`POST /subjects/s/versions {"schema":"\"bytes\"","metadata":{}}`, registry.CodeIncompatible, "version 1")
	f.expectVersion(3, `POST /subjects/s/versions {"schema":"\"long\"","metadata":{}}`)
}

func TestRegistryDeletesModesRecursively(t *testing.T) {
	f := newRegistryFixture(t)
	for _, subject := range []string{":.eu:a", ":.europe:a"} {
		f.succeed("PUT /mode/" + subject + ` {"mode":"READONLY"}`)
	}
	f.succeed("DELETE /mode/:.eu:?recursive=true")
	f.fail("GET /mode/:.eu:a", registry.CodeNoMode, "no mode")
	f.expect("GET /mode/:.europe:a", `{"mode":"READONLY"}`)
}
