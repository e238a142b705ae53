package httpapi

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm"
)

// The tests in this file send requests that the first release with a registry accepted.

func TestConfigUpdateIgnoresWhatItCannotStore(t *testing.T) {
	const rule = `"domainRules":[{"name":"r"}]`
	f := newRegistryFixture(t)
	for _, c := range []struct{ sent, stored string }{
		{`"subject":"s"`, ``},
		{`"compatibilityPolicy":"OTHER"`, ``},
		{`"compatibilityPolicy":1,"validateNewSchemas":"no","validateRules":[],"aliasForDeks":{}`, ``},
		{`"defaultMetadata":{"team":"a","sensitive":["b"]}`, `,"defaultMetadata":{"sensitive":["b"]}`},
		{`"defaultRuleSet":{"rules":[],"enableAt":"HOME",` + rule + `}`, `,"defaultRuleSet":{` + rule + `}`},
		{`"overrideRuleSet":{"enableAt":1,` + rule + `}`, `,"overrideRuleSet":{` + rule + `}`},
	} {
		f.expect(`PUT /config/s {"compatibility":"FULL",`+c.sent+`}`, `{"compatibility":"FULL"`+c.stored+`}`)
		f.expect("DELETE /config/s", `{"compatibilityLevel":"FULL"`+c.stored+`}`)
	}
	f.succeed(`PUT /mode {"mode":"READONLY"}`)
	f.expect(`PUT /config/s {"subject":null}`, `{"compatibility":"BACKWARD"}`)
}

func TestConfigUpdateIgnoresNewerFieldsDuringAnUpgrade(t *testing.T) {
	const put = `PUT /config/s {"compatibility":"FULL","compatibilityPolicy":"LENIENT","validateNewSchemas":false,"validateRules":true,` +
		`"aliasForDeks":"a","defaultRuleSet":{"enableAt":"ALL","domainRules":[{"name":"r"}]}}`
	f := newRegistryFixtureAt(t, fsm.FeatureLevelSafeguards-1)
	f.expect(put, `{"compatibility":"FULL","defaultRuleSet":{"domainRules":[{"name":"r"}]}}`)
	f.expect("GET /config/s", `{"compatibilityLevel":"FULL","defaultRuleSet":{"domainRules":[{"name":"r"}]}}`)
}

func TestSchemaRequestsIgnoreWhatTheyCannotStore(t *testing.T) {
	f := newRegistryFixture(t)
	for i, field := range []string{
		`"metadata":{"owner":"a"}`, `"ruleSet":{"rules":[]}`, `"ruleSet":{"enableAt":"HOME"}`, `"ruleSet":{"enableAt":[]}`,
		`"schemaTagsToAdd":[ ]`, `"schemaTagsToRemove":null`, `"propagateSchemaTags":null`, `"propagateSchemaTags":""`,
	} {
		subject, body := fmt.Sprint("/subjects/", i), `{"schema":"\"long\"",`+field+`}`
		f.register(fmt.Sprint(i), `{"type":"int","confluent:tags":["SECRET"]}`)
		f.expect("POST /compatibility"+subject+"/versions "+body, `{"is_compatible":true}`)
		v := f.expectVersion(2, "POST "+subject+"/versions "+body)
		assert.Empty(t, string(v.Metadata)+string(v.RuleSet), field)
		f.expectVersion(2, "POST "+subject+" "+body)
	}
}

func TestProducerOfAnEarlierVersionKeepsItAfterANewConfig(t *testing.T) {
	const metadata, rules = `{"properties":{"tier":"gold"}}`, `{"encodingRules":[{"name":"gold"}]}`
	for field, value := range map[string]string{"defaultMetadata": metadata, "overrideMetadata": metadata, "defaultRuleSet": rules, "overrideRuleSet": rules} {
		for _, level := range []registry.Level{registry.Backward, registry.None} {
			f := newRegistryFixture(t)
			first := f.register("s", `"int"`)
			f.register("s", `"long"`)
			f.succeed(fmt.Sprintf(`PUT /config {"compatibility":%q,%q:%s}`, level, field, value))
			assert.Equal(t, first, f.register("s", `"int"`))
			f.expectVersion(1, `POST /subjects/s/versions {"schema":"\"int\"","version":1}`)
			f.expect("GET /subjects/s/versions", "[1,2]")
			assert.EqualValues(t, 3, f.register("s", `"long"`).Version)
			assert.Equal(t, first, f.register("s", `"int"`))
		}
	}
}

func TestProducerKeepsAVersionThatWasStoredWithoutEnableAt(t *testing.T) {
	post := func(avroType, enableAt string) string {
		return "POST /subjects/s/versions {" + withEnableAt(avroType, enableAt) + "}"
	}
	f := newRegistryFixture(t)
	f.expectVersion(1, post("int", ""))
	f.expectVersion(2, post("long", ""))
	f.expectVersion(1, post("int", "CLIENT"))
	f.expectVersion(3, post("long", "CLIENT"))
}

// withEnableAt returns the fields of a request whose schema has a rule.
func withEnableAt(avroType, enableAt string) string {
	return fmt.Sprintf(`"schema":"\"%s\"","ruleSet":{"enableAt":%q,"domainRules":[{"name":"r"}]}`, avroType, enableAt)
}

func TestProducerWithEnableAtKeepsItsVersionAfterANewConfig(t *testing.T) {
	for _, config := range []string{`{"defaultMetadata":{"sensitive":["a"]}}`, `{"overrideRuleSet":{"enableAt":"ALL"}}`} {
		f := newRegistryFixture(t)
		f.expectVersion(1, "POST /subjects/s/versions {"+withEnableAt("int", "CLIENT")+"}")
		f.expectVersion(2, "POST /subjects/s/versions {"+withEnableAt("long", "CLIENT")+"}")
		f.succeed("PUT /config/s " + config)
		f.expectVersion(1, "POST /subjects/s/versions {"+withEnableAt("int", "CLIENT")+"}")
	}
}

func TestLookupFindsAVersionThatWasStoredWithoutEnableAt(t *testing.T) {
	f := newRegistryFixture(t)
	f.expectVersion(1, "POST /subjects/s/versions {"+withEnableAt("int", "")+"}")
	f.expectVersion(1, "POST /subjects/s {"+withEnableAt("int", "CLIENT")+"}")
	f.expectVersion(2, "POST /subjects/s/versions {"+withEnableAt("int", "CLIENT")+"}")
	f.expectVersion(2, "POST /subjects/s {"+withEnableAt("int", "CLIENT")+"}")
}

func TestProducerKeepsTheLatestVersionIfItCannotBeUpdated(t *testing.T) {
	for _, obstacle := range []string{`PUT /mode/s {"mode":"READONLY"}`, `PUT /config/s {"compatibility":"FULL_TRANSITIVE"}`} {
		f := newRegistryFixture(t)
		f.register("s", `"int"`)
		latest := f.register("s", `"long"`)
		f.succeed(`PUT /config {"defaultMetadata":{"properties":{"tier":"gold"}}}`)
		f.succeed(obstacle)
		assert.Equal(t, latest, f.register("s", `"long"`), obstacle)
		f.send("POST /subjects/s/versions " + schemaJSON("AVRO", `"double"`)).registryError()
	}
}
