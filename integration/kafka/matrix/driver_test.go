package matrix_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// timeout limits each step of a cell. Only a step that hangs should reach it.
const timeout = 2 * time.Minute

// driver is an installed driver program.
type driver struct {
	command []string
	env     []string
	// delay extends the timeout of a command that the test keeps waiting.
	delay time.Duration
}

// record is a record as a consumer sees it.
type record struct {
	partition  int32
	offset     int64
	key, value string
}

// output is the parsed output of a driver.
type output struct {
	acked []string
	// failed maps the key of each failed write to its error message.
	failed  map[string]string
	records []record
}

// run runs a driver command to completion. If the test eventually fails, the end of the client's log is printed.
func (d driver) run(t *testing.T, command, bootstrap, topic string, count int, operands ...string) output {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout+d.delay)
	defer cancel()
	args := slices.Concat(d.command[1:], []string{command, bootstrap, topic, strconv.Itoa(count)}, operands)
	cmd := exec.CommandContext(ctx, d.command[0], args...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr = append(os.Environ(), d.env...), &stderr
	stdout, err := cmd.Output()
	t.Cleanup(func() {
		const tailBytes = 4 << 10
		if log := stderr.Bytes(); t.Failed() && len(log) > 0 {
			t.Logf("end of the client's log for the %s command:\n%s", command, log[max(0, len(log)-tailBytes):])
		}
	})
	require.NoError(t, err, "%s failed after %d lines of output (timeout: %v)", command, bytes.Count(stdout, []byte("\n")), ctx.Err() != nil)
	return parseOutput(t, string(stdout))
}

func parseOutput(t *testing.T, stdout string) output {
	t.Helper()
	out := output{failed: make(map[string]string)}
	for line := range strings.Lines(stdout) {
		switch kind, rest, _ := strings.Cut(strings.TrimSpace(line), " "); kind {
		case "acked":
			out.acked = append(out.acked, rest)
		case "failed":
			key, message, _ := strings.Cut(rest, " ")
			out.failed[key] = message
		case "record":
			var r record
			_, err := fmt.Sscan(rest, &r.partition, &r.offset, &r.key, &r.value)
			require.NoError(t, err, "line %q", line)
			out.records = append(out.records, r)
		default:
			t.Fatalf("the driver printed %q; expected a line that starts with acked, failed or record", line)
		}
	}
	return out
}

// keys returns the keys that a driver writes, count of them for each key prefix.
func keys(count int, prefixes ...string) []string {
	var out []string
	for _, s := range prefixes {
		for i := range count {
			out = append(out, s+"-"+strconv.Itoa(i))
		}
	}
	return out
}

// valueOf returns the value that a driver writes with a key.
func valueOf(key string) string { return strings.Repeat(key, 20) }
