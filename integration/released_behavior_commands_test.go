package integration_test

import (
	"fmt"
	"strings"
	"testing"
)

// commandScript holds commands, one per line and in order. The text after "<" is the input, in
// which "|" ends a line. A line with a list in braces runs once for each element, and counts only if it succeeds. The
// other lines must keep their exit codes, even if they fail.
const commandScript = `
topic create events --partitions 2 --config retention.ms=-1
topic create events
topic create a/b
topic create __UPPER.lower-9
topic alter events --config retention.bytes={5000000000;5GiB}
topic alter events --partitions 3 --unset-config retention.bytes
produce events --partition 0 < one|two||  three |größe
produce events --key-separator : < a:1|b:2:3|:4|c:
produce events --key-separator : < no separator
produce events --partition 1 --key= < empty key
produce missing < nowhere
consume events --partition 0
consume events --partition 1
consume events --partition 0 --max 2 --from {2;-2;1h;2020-01-01T00:00:00Z}
consume events --partition 0 --group billing --max 2
group reset billing --topic events --partition 0 --to {beginning;end}
group reset billing --topic events --partition 0 --to 3 --execute
consume events --partition 0 --group billing --max 1
group describe billing
group delete billing
topic describe events
topic delete missing
topic alter events --config retention.ms={7d;1.5h}
produce events --partition 2 --input whole -H a=1 -H a= < two|lines
produce copy --create 1 --input json < {"key":"k","value":"v","timestamp_ms":5}|{"key":"gone"}|{"value_base64":"/wE="}
produce copy --input json < {{"value":"v","unknown":1};{"value":"v","value":"w"};{"value":"v","value_base64":"/wE="}}
consume events --partition 2
consume copy --until 3
user create alice
acl add --user alice --operation {read;READ} --topic events*
acl add --user alice --operation write --deny --host 127.0.0.1 --topic events
acl list
quota set --user alice --produce-bytes {1000;1.5MB} --requests 0.5
quota list
produce conditional --create 1 --partition 0 --expected-offset 0 --idempotency-key k < once
produce conditional --partition 0 --expected-offset 0 --idempotency-key k < once
schema register :.cli:s - --type avro < "int"
schema register :.cli:s - --type avro < "string"
schema check :.cli:s - --type avro < "string"
schema config :.cli:s --compatibility {NONE;full_transitive}
schema get :.cli:s
schema register bytes-value - --type avro < "bytes"
schema register union-value - --type avro < [{"type":"record","name":"A","fields":[{"name":"n","type":"int"}]},{"type":"record","name":"B","fields":[{"name":"n","type":"double"}]}]
produce bytes --create 1 --value-subject bytes-value < "abcd"
produce union --create 1 --value-subject union-value < {"n":1.0}
consume bytes
consume union
txn describe missing
queue create work --topic conditional --max-deliveries 3
queue alter work --lock {1s;1h}
queue receive work --release
queue receive work --accept
queue describe work
mirror status missing`

// observeCommands runs a version's commands against its own node. The meaning of a command is its exit code and its JSON.
func observeCommands(t *testing.T, v *version) behavior {
	t.Helper()
	b := make(behavior)
	for i, line := range strings.Split(strings.TrimSpace(commandScript), "\n") {
		variants := expandList(line)
		for _, variant := range variants {
			command, stdin, _ := strings.Cut(variant, " < ")
			args := append(strings.Fields(command), "-o", "json", "--addr", v.node.GRPCAddr)
			stdout, code := runProgram(t, strings.ReplaceAll(stdin, "|", "\n")+"\n", v.program, args...)
			if code == 0 || len(variants) == 1 {
				b[fmt.Sprintf("%02d %s", i, variant)] = map[string]any{"exit code": code, "output": jsonValues(stdout)}
			}
		}
	}
	return b
}

// expandList returns one line for each element of the list in a line, such as {a;b}, or else the line itself.
func expandList(line string) []string {
	if !strings.Contains(line, ";") {
		return []string{line}
	}
	start, end := strings.Index(line, "{"), strings.LastIndex(line, "}")
	var lines []string
	for element := range strings.SplitSeq(line[start+1:end], ";") {
		lines = append(lines, line[:start]+element+line[end+1:])
	}
	return lines
}
