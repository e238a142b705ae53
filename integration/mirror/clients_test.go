//go:build nightly

package mirror_test

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// kafkaPrograms returns the command lines of a Java and a librdkafka program, which accept these arguments:
//
//	read SERVERS GROUP TOPIC...  prints the committed records as recordLine does, commits, and exits at lag 0
//	write SERVERS TOPIC COUNT    writes numbers from 0, and prints "sent" when they are buffered, and each error
func kafkaPrograms(t *testing.T) map[string][]string {
	t.Helper()
	source, err := filepath.Abs("testdata/Client.java")
	require.NoError(t, err)
	python, packages := install.Pip(t, "confluent-kafka-2.16.2", "confluent-kafka==2.16.2")
	return map[string][]string{
		"java":       install.Java(t, kafka.Version(), source),
		"librdkafka": {"env", "PYTHONPATH=" + packages, python, "testdata/client.py"},
	}
}

// oldestRelease returns the CLI of the first release, which is built on that release's Go client.
func oldestRelease(t *testing.T) string {
	t.Helper()
	return harness.ToolPath(t, "released/ea003af/streamhouse")
}

// outputLines runs a program that must succeed.
func outputLines(t *testing.T, program []string, args ...string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program[0], slices.Concat(program[1:], args)...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = harness.ChildEnv(), &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%v: %s", args, &stderr)
	return strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
}

func recordLine(r *kgo.Record) string {
	encode := func(data []byte) string {
		if data == nil {
			return "null"
		}
		return hex.EncodeToString(data)
	}
	line := fmt.Appendf(nil, "%s %d %d %d %s %s", r.Topic, r.Partition, r.Offset, r.Timestamp.UnixMilli(), encode(r.Key), encode(r.Value))
	for _, h := range r.Headers {
		line = fmt.Appendf(line, " %s=%s", h.Key, encode(h.Value))
	}
	return string(line)
}

// linesByPartition groups the results of recordLine, and keeps their order.
func linesByPartition(lines []string) map[string][]string {
	grouped := make(map[string][]string)
	for _, line := range lines {
		key := strings.Join(strings.Fields(line)[:2], "/")
		grouped[key] = append(grouped[key], line)
	}
	return grouped
}

func TestClientsReadEqualRecordsOnBothSides(t *testing.T) {
	source, c := sharedSource(t), startTarget(t, harness.Options{})
	names := source.writeShapes("clients")
	source.requireAllShapes(names)
	topics := names.topics()
	// Each group reads both sides from the start, so it must not get its offsets from the source.
	c.createMirror("old", source, "--topics", "clients-.*", "--exclude-groups", ".*")
	c.awaitCopied("old", source, topics...)
	t.Logf("franz-go read %d equal records on both sides, and reached every end offset", requireEqualRecords(t, source, c.side, topics...))
	var want []string
	for _, topic := range topics {
		for _, r := range slices.Concat(source.read(topic)...) {
			want = append(want, recordLine(r))
		}
	}

	for name, program := range kafkaPrograms(t) {
		group := "clients-" + name
		for _, s := range []*side{source, c.side} {
			got := outputLines(t, program, append([]string{"read", strings.Join(s.addrs, ","), group}, topics...)...)
			require.Equal(t, linesByPartition(want), linesByPartition(got), "%s at %v", name, s.addrs)
			for _, topic := range topics {
				require.Equal(t, source.ends(topic), s.committed(group, topic), "the offsets of %s for %s at %v", name, topic, s.addrs)
			}
		}
		t.Logf("%s read %d equal records on both sides, and its group has lag 0", name, len(want))
	}

	admin := client.NewAdmin(c.Client(client.Config{}))
	for name, program := range map[string]string{"oldest": oldestRelease(t), "current": harness.Binary(t)} {
		var got []string
		for _, topic := range topics {
			for _, line := range outputLines(t, []string{program}, "consume", topic, "-o", "json", "--group", name, "--addr", c.Nodes[0].GRPCAddr) {
				got = append(got, recordLine(parseConsumed(t, topic, line)))
			}
		}
		require.Equal(t, linesByPartition(want), linesByPartition(got), "the %s Go client", name)
		group, err := admin.DescribeGroup(t.Context(), name)
		require.NoError(t, err)
		require.Len(t, group.Partitions, len(topics)*len(allCodecs))
		for _, p := range group.Partitions {
			require.Zero(t, p.Lag, "%+v", p)
		}
		t.Logf("the %s Go client read the source's %d records from the copy, and its group has lag 0", name, len(got))
	}
}

// parseConsumed parses a line of the consume command's JSON output.
func parseConsumed(t *testing.T, topic, line string) *kgo.Record {
	t.Helper()
	var parsed struct {
		Partition  int32
		Offset     int64
		Millis     int64 `json:"timestamp_ms"`
		Key, Value *string
		Headers    []struct{ Key, Value string }
	}
	require.NoError(t, json.Unmarshal([]byte(line), &parsed), line)
	r := &kgo.Record{Topic: topic, Partition: parsed.Partition, Offset: parsed.Offset, Timestamp: time.UnixMilli(parsed.Millis)}
	if parsed.Key != nil {
		r.Key = []byte(*parsed.Key)
	}
	if parsed.Value != nil {
		r.Value = []byte(*parsed.Value)
	}
	for _, h := range parsed.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: h.Key, Value: []byte(h.Value)})
	}
	return r
}

// A write to a mirrored topic fails without retries. During a promotion, producers retry instead, and their pipelined
// batches are then stored once and in order.
func TestProducersAreRejectedUntilThePromotion(t *testing.T) {
	const history, count = 10, 20_000
	source, c := sharedSource(t), startTarget(t, harness.Options{})
	programs, servers := kafkaPrograms(t), strings.Join(c.addrs, ",")
	for name, program := range map[string]string{"oldest": oldestRelease(t), "current": harness.Binary(t)} {
		// The script gives the CLI the interface of the other programs.
		programs[name] = []string{"sh", "-c", `echo sent; seq 0 $(($5 - 1)) | "$0" produce "$4" --addr "$1" 2>&1 || true`, program, c.Nodes[0].GRPCAddr}
	}
	for name := range programs {
		source.createTopic("writers-"+name, 1)
		source.write("writers-"+name, 0, history)
	}
	source.createTopic("writers-open", 1)
	c.createMirror("old", source, "--topics", "writers-.*")
	for name, program := range programs {
		c.awaitCopied("old", source, "writers-"+name)
		out := strings.Join(outputLines(t, program, "write", servers, "writers-"+name, "1"), "; ")
		require.Regexp(t, "read-only until it is promoted|POLICY_VIOLATION", out, name)
		t.Logf("%s: %s", name, out)
	}

	// An open transaction at the source delays the promotion until all producers have started.
	open := source.newBatchWriter("writers-open", 0, kgo.TransactionalID("writers"), kgo.TransactionTimeout(10*time.Minute))
	open.begin()
	open.write(variedRecords(1)...)
	c.startPromotion("old")
	writers := make(map[string]*harness.Process)
	for name, program := range programs {
		writers[name] = harness.Start(t, harness.Command{
			Name: name, Path: program[0], LogPath: filepath.Join(t.ArtifactDir(), name+".log"),
			Args: slices.Concat(program[1:], []string{"write", servers, "writers-" + name, strconv.Itoa(count)}),
		})
	}
	for name, p := range writers {
		harness.Eventually(t, waitTimeout, name+" has started", func(context.Context) error {
			if !strings.Contains(p.Log(), "sent\n") {
				return errors.New("its records are not buffered yet")
			}
			return nil
		})
		require.Equal(t, []int64{history}, c.ends("writers-"+name))
	}
	open.end(kgo.TryCommit)
	for name, p := range writers {
		require.NoError(t, p.Wait(waitTimeout))
		require.Equal(t, []int64{history + count}, c.ends("writers-"+name), name)
		for i, r := range c.read("writers-" + name)[0][history:] {
			require.Equal(t, strconv.Itoa(i), string(r.Value), name)
		}
		t.Logf("%s started during the promotion, and its %d records are stored once and in order", name, count)
	}
	require.Equal(t, 1, requireEqualRecords(t, source, c.side, "writers-open"))
}
