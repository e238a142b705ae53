package httpapi

import (
	"encoding/base64"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
)

func (f *registryFixture) useBasic(user, password string) {
	f.header.Set("Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
}

func aliceMay(op access.Operation, kind access.ResourceType, name string) access.ACL {
	return access.ACL{User: "alice", Operation: op, Type: kind, Name: name}
}

func TestRegistryBasicAuthentication(t *testing.T) {
	f := newRegistryFixture(t)
	f.base = "http://localhost"
	f.useBasic("someone", "for a previous registry")
	f.register("a", `"int"`)

	token := f.enforce("alice", aliceMay(access.Read, access.Subjects, "a"))
	f.expect("GET /subjects", `["a"]`)
	f.useBasic("alice", token)
	f.fail("GET /subjects", codeUnauthenticated, "requires TLS")
	f.base = "https://localhost"
	f.expect("GET /subjects", `["a"]`)
	f.fail("DELETE /subjects/a", codeDenied, "user alice")
	f.fail("GET /subjects/b/versions", codeDenied, "user alice")
	f.send("GET /api/v1/topics").requireError(http.StatusUnauthorized, "UNAUTHENTICATED")

	f.useBasic("root", token)
	f.fail("GET /subjects", codeUnauthenticated, "invalid user name or password")
	f.header.Set("Authorization", "Basic alice:"+token)
	f.fail("GET /subjects", codeUnauthenticated, "BASE64")
	f.header.Del("Authorization")
	f.fail("GET /subjects", codeUnauthenticated, "no credentials")
	assert.Equal(t, "Bearer", f.send("GET /subjects").header.Get("WWW-Authenticate"), "a Basic challenge would make browsers store the password")
}

func TestRegistrySubjectsInheritTopicACLs(t *testing.T) {
	f := newRegistryFixture(t)
	f.register("secret-value", `"long"`)
	f.register("logs-value", `"string"`)
	denied := aliceMay(access.Write, access.Subjects, "orders-key")
	denied.Deny = true
	f.enforce("alice", aliceMay(access.Write, access.Topics, "orders"), aliceMay(access.Read, access.Topics, "logs"), denied)

	f.register("orders-value", `"int"`)
	for _, subject := range []string{"orders-key", "orders", "logs-value", ":.eu:orders-value"} {
		f.fail("POST /subjects/"+subject+"/versions "+intSchemaBody, codeDenied, "write permission")
	}
	f.fail("DELETE /subjects/orders-value", codeDenied, "delete permission")
	f.expect("GET /subjects", `["logs-value","orders-value"]`)
	assert.NotContains(t, f.succeed("GET /schemas"), "secret")
	f.expect("GET /schemas/ids/2/schema", `"string"`)
	f.fail("GET /schemas/ids/1", codeDenied, "read permission")
	f.fail("GET /subjects/secret-value/versions/1", codeDenied, "read permission")
}

func TestRegistryReadsReferencesThroughTheirReferrer(t *testing.T) {
	f := newRegistryFixture(t)
	money := f.register("money", avroRecord("Money", "cents int"))
	later := f.register("money", avroRecord("Money", "cents long"))
	reference := schemaReference{"Money", "money", 1}
	f.register("orders-value", avroRecord("Order", "total Money"), reference)
	f.register("secret-value", avroRecord("Secret", "total Money"), reference)
	f.register(":.secret:a", `"int"`)
	f.enforce("alice", aliceMay(access.Read, access.Topics, "orders"), aliceMay(access.Write, access.Topics, "mine"))

	for _, path := range []string{"/schemas/ids/1", "/schemas/guids/" + money.GUID, "/subjects/money/versions/1"} {
		assert.Equal(t, money.Schema, f.schemaOf("GET "+path).Schema, path)
	}
	for _, path := range []string{"/schemas/ids/2", "/schemas/guids/" + later.GUID, "/subjects/money/versions/2", "/subjects/money/versions/latest"} {
		f.fail("GET "+path, codeDenied, "read permission")
	}
	f.expect("GET /schemas/ids/1/subjects", "[]")
	f.expect("GET /contexts", `["."]`)
	f.fail("POST /subjects/mine-value/versions "+schemaJSON("AVRO", avroRecord("Mine", "m Money"), schemaReference{"Money", "money", 2}), codeDenied, "read permission")
}

func TestRegistryImportRequiresAlteringTheCluster(t *testing.T) {
	const importSchema = `POST /subjects/a/versions {"schema":"\"int\"","id":7}`
	f := newRegistryFixture(t)
	f.succeed(`PUT /mode/a {"mode":"IMPORT"}`)
	f.enforce("alice", aliceMay(access.All, access.Subjects, "*"))
	for _, request := range []string{importSchema, `PUT /mode/b {"mode":"IMPORT"}`, `PUT /mode/:.eu: {"mode":"READONLY"}`, `PUT /config/:.: {"compatibility":"NONE"}`} {
		f.fail(request, codeDenied, "alter permission on")
	}
	f.succeed(`PUT /mode/b {"mode":"READONLY"}`)
	_, err := f.auth.Admin().ChangeACLs(f.asSocket(), nil, []access.ACL{aliceMay(access.Alter, access.Clusters, access.Cluster.Name)})
	require.NoError(t, err)
	assert.EqualValues(t, 7, f.schemaOf(importSchema).ID)
}

// KafkaJS sets the level of a subject after it has registered the first version.
func TestRegistryLetsAProducerConfirmTheLevel(t *testing.T) {
	f := newRegistryFixture(t)
	f.enforce("alice", aliceMay(access.Write, access.Topics, "orders"))
	f.fail("GET /config/orders-value", registry.CodeNoConfig, "no config")
	f.register("orders-value", `"int"`)
	f.expect(`PUT /config/orders-value {"compatibility":"BACKWARD"}`, `{"compatibility":"BACKWARD"}`)
	f.fail(`PUT /config/orders-value {"compatibility":"NONE"}`, codeDenied, "alter-configs permission")
	f.fail(`PUT /config/orders-value {"compatibility":"BACKWARD","alias":"other"}`, codeDenied, "alter-configs permission")
	f.fail("GET /config/orders-value", registry.CodeNoConfig, "no config")
}
