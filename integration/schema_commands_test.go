package integration_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The binary registers schemas, produces and decodes records with them, and migrates them to a second cluster.
func TestSchemaCommands(t *testing.T) {
	t.Parallel()
	source := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"shards": "1", "http-api": "true"}})
	target := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: map[string]string{"shards": "1"}})
	kafka := target.ListenKafka()[0]
	for _, c := range []*harness.Cluster{source, target} {
		c.Start()
		c.WaitInSync(syncTimeout)
	}
	run := func(c *harness.Cluster, line string) string {
		t.Helper()
		stdout, stderr, code := runCLI(callContext(t), t, c.Nodes[0], strings.Fields(line)...)
		require.Zero(t, code, "%s: %s%s", line, stderr, stdout)
		return stdout
	}
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "input")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}

	run(source, "schema register shop/money "+file(`syntax = "proto3"; package shop; message Money { int32 cents = 1; }`))
	run(source, "schema register orders-value --reference money.proto=shop/money@1 "+
		file(`syntax = "proto3"; package shop; import "money.proto"; message Other {} message Order { Money total = 1; }`))
	run(source, "schema register orders-key "+file(`"long"`))
	run(source, "schema register :.eu:events-value "+file(`{"type":"object"}`))
	run(source, "schema delete :.eu:events-value")
	run(source, "schema config orders-value --compatibility full")
	run(source, "schema mode shop/money --set readonly")
	_, err := client.NewAdmin(source.Client(client.Config{})).RegisterSchema(callContext(t), "contract", client.Schema{
		Text: `"int"`, Metadata: `{"properties":{"owner":"billing"}}`, RuleSet: `{"domainRules":[{"name":"positive","expr":"message > 0"}]}`,
	}, false)
	require.NoError(t, err)
	findings, _, code := runCLI(callContext(t), t, source.Nodes[0], "schema", "check", "orders-key", file(`"string"`))
	require.Equal(t, 1, code)
	require.Contains(t, findings, "TYPE_MISMATCH")

	const encode = " --create 1 --key-subject orders-key --value-subject orders-value --value-message Order"
	run(source, "produce orders --key-separator | --file "+file("7|{\"total\":{\"cents\":250}}\r\n")+encode)
	_, stderr, code := runCLI(callContext(t), t, source.Nodes[0], strings.Fields("produce orders --key 8 --file "+file("\n{\"total\":{\"cents\":true}}")+encode)...)
	require.Equal(t, 1, code)
	require.Regexp(t, `line 2 has an invalid value: .*cents`, stderr)
	run(source, "produce orders --file "+file("text\n"))
	require.Equal(t, "\x00\x00\x00\x00\x02\x02\x02\x0a\x03\x08\xfa\x01\ntext\n", run(source, "consume orders"))
	decoded, stderr, code := runCLI(callContext(t), t, source.Nodes[0], "consume", "orders", "--decode", "--group", "g")
	require.Equal(t, 1, code)
	require.Regexp(t, `1 record could not be decoded.*--partial`, stderr)
	require.Regexp(t, `^\{"total":\{"cents":250\}\}\n\{"value_error":".*","value":"text"\}\n$`, decoded)
	require.Empty(t, run(source, "consume orders --decode --group g"))

	url := source.Nodes[0].URL("")
	require.Equal(t, "5\n", run(target, "schema import -o value "+url))
	var again struct {
		Present  int
		Settings []any
	}
	require.NoError(t, json.Unmarshal([]byte(run(target, "schema import -o json "+url)), &again))
	require.Equal(t, 5, again.Present)
	require.Empty(t, again.Settings)
	for _, line := range []string{"schema list --deleted -o json", "schema get orders-value -o json", "schema get contract -o json"} {
		require.Equal(t, run(source, line), run(target, line), line)
	}
	records := run(source, "consume orders --decode --partial -o json")
	require.Contains(t, records, `"key":7,"key_schema_id":3,`)
	run(target, "produce orders --input json --file "+file(records)+encode)
	require.Equal(t, run(source, "consume orders -o json"), run(target, "consume orders -o json"))
	require.Equal(t, decoded, run(target, "consume orders --decode --partial"))

	// The prefixed decimal is also a valid bare one. Only the flag selects the first reading.
	run(target, "schema register prices-value "+file(`{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`))
	run(target, "produce prices --create 1 --value-subject prices-value --avro-bytes prefixed --file "+file("12.34\n"))
	run(target, "produce prices --value-subject prices-value --file "+file("5.12\n"))
	require.Equal(t, "2633.78\n5.12\n", run(target, "consume prices --decode"))
	const convert = "produce prices-bare --create 1 --input json --value-subject prices-value --file "
	run(target, convert+file(run(target, "consume prices --decode --avro-bytes prefixed --until 1 -o json")))
	require.Equal(t, "12.34\n", run(target, "consume prices-bare --decode --avro-bytes bare"))

	// A Kafka client that deletes all ACLs neither sees nor deletes those on subjects.
	run(target, "acl add --user alice --operation read --subject shop/* --topic orders")
	all := kmsg.DeleteACLsRequestFilter{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}
	described := sendKafka(t, kafka, harness.ClientTLS(), &kmsg.DescribeACLsRequest{
		Version: 3, ResourceType: all.ResourceType, ResourcePatternType: all.ResourcePatternType, Operation: all.Operation, PermissionType: all.PermissionType,
	})
	require.Len(t, described.(*kmsg.DescribeACLsResponse).Resources, 1)
	sendKafka(t, kafka, harness.ClientTLS(), &kmsg.DeleteACLsRequest{Version: 3, Filters: []kmsg.DeleteACLsRequestFilter{all}})
	require.Equal(t, "alice allow read subject:shop/* *\n", run(target, "acl list -o value"))
}
