//go:build nightly && linux

package applications_test

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// Two instances of a Kafka Streams application with a state store use exactly_once_v2.
func TestExactlyOnceStreams(t *testing.T) {
	classPath, stateDir := compileRelay(t, "streams"), t.TempDir()
	c := startRelayCluster(t)
	c.runExactlyOnce(t, longLoad(t), exactlyOnceApp{
		workers: 2, group: "relay", transactionTimeout: 10 * time.Second, write: produceInput(t, c),
		start: func(worker int) *harness.Process {
			name := "streams-" + strconv.Itoa(worker)
			return startJava(t, name, classPath, "Relay", c.bootstrapServers(), filepath.Join(stateDir, name), name)
		},
		parseNumber: parseCounted,
	})
}

// parseCounted returns the number in an output record of the Kafka Streams application, and checks the record's count.
func parseCounted(value []byte) (int, error) {
	var number, earlier int
	if _, err := fmt.Sscan(string(value), &number, &earlier); err != nil {
		return 0, err
	}
	if earlier != number/inputKeys {
		return 0, fmt.Errorf("the store counted %d records with the key of %d; expected %d", earlier, number, number/inputKeys)
	}
	return number, nil
}

// A Flink job with an exactly-once sink is restored from its latest checkpoint after each kill. It then commits the
// checkpoint's transactions, and finds and aborts the later ones in a way that depends on the naming strategy.
func TestExactlyOnceFlink(t *testing.T) {
	classPath := compileRelay(t, "flink")
	for _, naming := range []string{"INCREMENTING", "POOLING"} {
		t.Run(naming, func(t *testing.T) {
			c, checkpoints := startRelayCluster(t), t.TempDir()
			c.runExactlyOnce(t, longLoad(t), exactlyOnceApp{
				workers: 1, group: "relay", transactionTimeout: time.Hour, write: produceInput(t, c), parseNumber: parseDecimal,
				start: func(int) *harness.Process {
					args := []string{"--add-opens=java.base/java.util=ALL-UNNAMED", "Relay", c.bootstrapServers(), naming, "file://" + checkpoints}
					if latest := latestCheckpoint(t, checkpoints); latest != "" {
						args = append(args, "file://"+latest)
					}
					return startJava(t, "flink", classPath, args...)
				},
			})
		})
	}
}

// latestCheckpoint returns the directory of the latest complete checkpoint of any Flink job, or "" if there is none.
func latestCheckpoint(t *testing.T, dir string) string {
	t.Helper()
	complete, err := filepath.Glob(filepath.Join(dir, "*", "chk-*", "_metadata"))
	require.NoError(t, err)
	if len(complete) == 0 {
		return ""
	}
	id := func(path string) int {
		n, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(path)), "chk-"))
		require.NoError(t, err)
		return n
	}
	return filepath.Dir(slices.MaxFunc(complete, func(a, b string) int { return cmp.Compare(id(a), id(b)) }))
}

// With a transactional id prefix, Spring's listener container runs each call of the listener in a transaction.
func TestExactlyOnceSpring(t *testing.T) {
	classPath := compileRelay(t, "spring")
	c := startRelayCluster(t)
	c.runExactlyOnce(t, shortLoad, exactlyOnceApp{
		workers: 1, group: "relay", transactionTimeout: time.Minute, write: produceInput(t, c), parseNumber: parseDecimal,
		start: func(int) *harness.Process {
			return startJava(t, "spring", classPath, "Relay", "--spring.kafka.bootstrap-servers="+c.bootstrapServers(),
				"--spring.kafka.producer.transaction-id-prefix=relay-", "--spring.kafka.consumer.isolation-level=read_committed",
				"--spring.kafka.consumer.auto-offset-reset=earliest", "--spring.kafka.consumer.properties.group.instance.id=relay")
		},
	})
}

// A Kafka Connect worker with exactly-once support runs a source connector that follows a growing file.
func TestExactlyOnceConnect(t *testing.T) {
	manifestDir, err := filepath.Abs(filepath.Join("testdata", "connect")) // the worker finds the connector in META-INF
	require.NoError(t, err)
	classPath := manifestDir + ":" + compileRelay(t, "connect")
	c, restAddr := startRelayCluster(t), harness.FreeAddr(t)
	source, err := os.Create(filepath.Join(t.TempDir(), "numbers"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, source.Close()) })
	properties := propertiesFile(t, map[string]string{
		"bootstrap.servers":           c.bootstrapServers(),
		"listeners":                   "http://" + restAddr,
		"group.id":                    "connect",
		"config.storage.topic":        "connect-configs",
		"offset.storage.topic":        "connect-offsets",
		"status.storage.topic":        "connect-status",
		"key.converter":               "org.apache.kafka.connect.storage.StringConverter",
		"value.converter":             "org.apache.kafka.connect.storage.StringConverter",
		"plugin.discovery":            "service_load",
		"exactly.once.source.support": "enabled",
	})
	created := false
	c.runExactlyOnce(t, shortLoad, exactlyOnceApp{
		workers: 1, transactionTimeout: time.Minute, parseNumber: parseDecimal,
		write: func(_ context.Context, first, end int) error {
			var lines []byte
			for number := first; number < end; number++ {
				lines = fmt.Appendln(lines, number)
			}
			_, err := source.Write(lines)
			return err
		},
		start: func(int) *harness.Process {
			worker := startJava(t, "connect", classPath, "org.apache.kafka.connect.cli.ConnectDistributed", properties)
			if !created {
				harness.Eventually(t, timeout, "the worker accepts the connector", func(ctx context.Context) error {
					require.True(t, worker.Running(), "the worker has exited")
					return putJSON(ctx, "http://"+restAddr+"/connectors/numbers/config", map[string]string{
						"connector.class": "Relay", "file": source.Name(), "exactly.once.support": "required",
					})
				})
				created = true
			}
			return worker
		},
	})
}
