package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// fillSource creates the topic src with four partitions, and writes records of every kind to the first three. Their
// keys are not where the default partitioner puts them.
func fillSource(s *shell) {
	s.t.Helper()
	s.ok("", "topic", "create", "src", "--partitions", "4")
	c, err := client.New(client.Config{Addrs: []string{s.node.Addr()}})
	require.NoError(s.t, err)
	p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(s.t, err)
	contents := [][]byte{nil, {}, []byte("text \"\n"), {0xff, 0}}
	var records []*client.Record
	for i := range 64 {
		records = append(records, &client.Record{
			Topic: "src", Partition: int32(i % 3), Timestamp: time.UnixMilli(int64(i % 7 * 1000)), Key: contents[i%4], Value: contents[i/4%4],
			Headers: []client.Header{{Key: "h", Value: contents[i/16]}, {Key: ""}, {Key: "h", Value: fmt.Append(nil, i)}},
		})
	}
	require.NoError(s.t, p.ProduceSync(s.t.Context(), records...))
	require.NoError(s.t, p.Close(s.t.Context()))
	require.NoError(s.t, c.Close())
}

func writeTemp(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "input")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// withoutFields removes fields that hold a number or a boolean from lines of JSON.
func withoutFields(text string, names ...string) string {
	return regexp.MustCompile(`,"(`+strings.Join(names, "|")+`)":\w+`).ReplaceAllString(text, "")
}

// requireNothingWritten requires that a produce command fails before its first write, with a pipe and with a file.
func (s *shell) requireNothingWritten(text, flags, want string) {
	s.t.Helper()
	args := strings.Fields("produce " + flags)
	for _, r := range []result{s.run(text, args...), s.run("", append(args, "--file", writeTemp(s.t, text))...)} {
		require.Equal(s.t, exitFailed, r.code, "%s: %s", flags, r.stderr)
		require.Regexp(s.t, "streamhouse: nothing was written: "+want, r.stderr)
	}
}

func TestImportKeepsEveryRecordInItsPartition(t *testing.T) {
	s := newShell(t)
	fillSource(s)
	plain, export := s.ok("", "consume", "src", "-o", "json"), s.ok("", "consume", "src", "--export")
	older := withoutFields(export, "more", "export_records")
	require.Equal(t, older, plain)
	edited := "\ufeff\r\n" + strings.TrimSuffix(strings.ReplaceAll(older, "\n", "\r\n"), "\r\n")
	for name, text := range map[string]string{"export": export, "older": older, "edited": edited} {
		s.ok(text, "produce", name+"-pipe", "--import", "--create", "4")
		s.ok("", "produce", name+"-file", "--import", "--create", "4", "--file", writeTemp(t, text))
		for _, topic := range []string{name + "-pipe", name + "-file"} {
			require.Equal(t, strings.ReplaceAll(export, `"src"`, `"`+topic+`"`), s.ok("", "consume", topic, "--export"))
		}
	}
}

// JSON needs six bytes for each of these bytes.
func TestImportOfTheLargestRecord(t *testing.T) {
	s := newShell(t, "src", "dst")
	value := bytes.Repeat([]byte{0}, 8<<20)
	s.write("src", client.Record{Value: value})
	s.ok(s.ok("", "consume", "src", "--export"), "produce", "dst", "--import")
	require.Equal(t, len(value), strings.Count(s.cluster.Values("dst", 0)[0], "\x00"))
}

func TestCopyIntoAnotherPartitionCountWritesNothing(t *testing.T) {
	s := newShell(t)
	fillSource(s)
	s.ok("", "topic", "create", "two", "--partitions", "2")
	plain, export := s.ok("", "consume", "src", "-o", "json"), s.ok("", "consume", "src", "--export")
	for _, text := range []string{plain, export} {
		for _, mode := range []string{" --import", " --input json"} {
			const stated = `line \d+ is from a topic with 4 partitions, but `
			s.requireNothingWritten(text, "two --create 4"+mode, stated+"topic two has 2; .* --repartition")
			s.requireNothingWritten(text, "new --create 3"+mode, stated+"--create is 3") // although the last partition is empty
			s.requireNothingWritten(text, "new --create 5"+mode, stated+"--create is 5")
		}
	}
	s.requireNothingWritten(withoutFields(plain, "topic_partitions"), "two --import", `line \d+ is from partition 2, .* topic two has 2`)
	require.Empty(t, s.ok("", "consume", "two"))
	require.Equal(t, "src\ntwo\n", s.ok("", "topic", "list", "-o", "value"))
}

func TestRepartitionPutsEachKeyWhereProducersPutIt(t *testing.T) {
	s := newShell(t)
	var keyed strings.Builder
	for i := range 30 {
		fmt.Fprintf(&keyed, "k%d:v\n", i)
	}
	placed := func(topic string) []string {
		return slices.Sorted(strings.Lines(regexp.MustCompile(`.*("partition":\d+).*("key":"\w+").*`).
			ReplaceAllString(s.ok("", "consume", topic, "-o", "json"), "$1$2")))
	}
	s.ok(keyed.String(), "produce", "three", "--key-separator", ":", "--create", "3")
	s.ok(keyed.String(), "produce", "five", "--key-separator", ":", "--create", "5")
	export := s.ok("", "consume", "three", "--export")
	s.requireNothingWritten(withoutFields(export, "more", "topic_partitions"), "five --import", "the keys .* with 3 partitions")
	s.ok(export, "produce", "imported", "--import", "--repartition", "--create", "5")
	s.ok(export, "produce", "parsed", "--input", "json", "--repartition", "--create", "5")
	s.ok(withoutFields(export, "partition"), "produce", "unplaced", "--input", "json", "--create", "5")
	for _, topic := range []string{"imported", "parsed", "unplaced"} {
		require.Equal(t, placed("five"), placed(topic), topic)
	}
}

// fillKeyed writes the keys k0, k1 and so on to a new topic with three partitions, and returns its lines of JSON.
func (s *shell) fillKeyed(topic string, keys int) string {
	s.t.Helper()
	var keyed strings.Builder
	for i := range keys {
		fmt.Fprintf(&keyed, "k%d:v\n", i)
	}
	s.ok(keyed.String(), "produce", topic, "--key-separator", ":", "--create", "3")
	return s.ok("", "consume", topic, "-o", "json")
}

func TestJSONInputDoesNotSplitKeys(t *testing.T) {
	s := newShell(t)
	text := s.fillKeyed("src", 30)
	rekeyed, uncounted := strings.ReplaceAll(text, `"key":"k`, `"key":"new`), withoutFields(text, "topic_partitions")
	s.requireNothingWritten(rekeyed, "new --input json --create 3", `line \d+ has a key in partition .* --repartition .* --import`)
	s.requireNothingWritten(uncounted, "new --input json --create 6", `line \d+ .* --repartition`)
	s.requireNothingWritten(uncounted, "new --input json --create 2", `line \d+ .* --repartition`)
	few := withoutFields(s.fillKeyed("few", 5), "topic_partitions")
	s.requireNothingWritten(few, "new --input json --create 6", `line \d+ has a key in partition .* --repartition`)
	s.requireNothingWritten(few, "new --import --create 6", `the keys .* --repartition.* "topic_partitions":6`)
	require.NotContains(t, s.ok("", "topic", "list"), "new")

	s.ok(few, "produce", "few", "--import")
	s.ok(rekeyed, "produce", "rekeyed", "--input", "json", "--create", "3", "--repartition")
	for topic, input := range map[string]string{"counted": text, "uncounted": uncounted} {
		s.ok(input, "produce", topic, "--input", "json", "--create", "3")
		require.Equal(t, strings.ReplaceAll(text, `"src"`, `"`+topic+`"`), s.ok("", "consume", topic, "-o", "json"))
	}
}

func TestJSONInputAcceptsAnotherCountIfNoKeyCanBeSplit(t *testing.T) {
	s := newShell(t)
	text := s.fillKeyed("src", 30)
	keyless := regexp.MustCompile(`"key":"\w+"`).ReplaceAllString(text, `"key":null`)
	for count, input := range map[string]string{"1": text, "2": keyless, "6": keyless} {
		s.ok(input, "produce", "t"+count, "--input", "json", "--create", count)
		s.ok(withoutFields(input, "topic_partitions"), "produce", "t"+count, "--input", "json")
		require.Equal(t, strings.Repeat("v\n", 60), s.ok("", "consume", "t"+count))
	}
}

func TestJSONInputWritesALivePipe(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	in, pipe := io.Pipe()
	done := make(chan int, 1)
	go func() {
		done <- run(t.Context(), []string{"produce", "t", "--input", "json"}, in, io.Discard, io.Discard)
	}()
	for want := 1; want <= 2; want++ {
		_, err := io.WriteString(pipe, `{"value":"v","partition":1}`+"\n")
		require.NoError(t, err)
		require.Eventually(t, func() bool { return len(s.cluster.Values("t", 1)) == want }, time.Minute, 5*time.Millisecond)
	}
	require.NoError(t, pipe.Close())
	require.Equal(t, exitOK, <-done)
}

func TestSurveyOfPlainLinesBuildsFewRecords(t *testing.T) {
	short := strings.Repeat("line\n", 100_000)
	text := short + "longest\n" + short
	var s survey
	allocations := testing.AllocsPerRun(1, func() {
		j := (&produceJob{input: inputLines}).trial()
		require.NoError(t, s.scan(j, j.newReader(strings.NewReader(text))))
	})
	require.Less(t, allocations, 10_000.0)
	require.Equal(t, survey{largestBytes: 7, largestLine: 100_001, keylessLine: 1}, s)
}

func TestImportOfRecordsWithoutKeysCanLeavePartitionsEmpty(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\n", "produce", "t")
	s.ok(s.ok("", "consume", "t", "--export"), "produce", "wide", "--import", "--create", "3")
	require.Equal(t, []string{"a", "b"}, s.cluster.Values("wide", 0))
}

func TestImportNeedsTheEndOfAnExport(t *testing.T) {
	s := newShell(t, "t", "empty", "copy")
	s.ok("a\nb\nc\n", "produce", "t")
	export, empty := s.ok("", "consume", "t", "--export"), s.ok("", "consume", "empty", "--export")
	all := slices.Collect(strings.Lines(export))
	cut := all[0] + all[1]
	for _, text := range []string{all[1] + all[2], all[2], all[1] + all[0] + all[2]} {
		s.requireNothingWritten(text, "new --create 1 --import", "the export is incomplete.* --partial")
		s.ok(text, "produce", "copy", "--import", "--partial")
	}
	for _, text := range []string{cut, cut + all[2][:20], cut + export, export + cut, cut + empty, all[0] + all[2]} {
		for _, mode := range []string{"--import", "--input=json"} {
			r := s.run("", "produce", "new", "--create", "1", mode, "--file", writeTemp(t, text))
			require.Equal(t, exitFailed, r.code, text)
			require.Regexp(t, "nothing was written: the export is incomplete.* --partial", r.stderr)
		}
		r := s.run(text, "produce", "copy", "--import")
		require.Equal(t, exitFailed, r.code, text)
		require.Contains(t, r.stderr, "topic copy now has a part of the export")
		before := len(s.cluster.Values("copy", 0))
		s.ok(text, "produce", "copy", "--import", "--partial")
		require.Len(t, s.cluster.Values("copy", 0), before+strings.Count(text, `"value"`))
	}
	s.requireNothingWritten("", "new --create 1 --import", "the input is empty.* --partial")
	s.requireNothingWritten("\n\n", "new --create 1 --import", "the input is empty")
	require.NotContains(t, s.ok("", "topic", "list"), "new")

	s.ok("", "produce", "new", "--create", "1", "--import", "--partial")
	s.ok("", "produce", "new", "--input", "json")
	s.ok(empty, "produce", "new", "--import")
	s.ok(empty+export+empty+export, "produce", "new", "--import")
	require.Equal(t, []string{"a", "b", "c", "a", "b", "c"}, s.cluster.Values("new", 0))
}

// The console lists the newest record first, and saves the records as it lists them.
func TestImportOfTheConsolesRecordsRestoresTheirOrder(t *testing.T) {
	s := newShell(t)
	var text strings.Builder
	for _, offset := range []int{10, 9, 2} {
		fmt.Fprintf(&text, `{"partition":1,"offset":"%d","timestamp_ms":5,"key":"k","value":"%[1]d","headers":[],"size_bytes":2}`+"\n", offset)
	}
	spoolDir := t.TempDir()
	t.Setenv("TMPDIR", spoolDir)
	s.ok(text.String(), "produce", "pipe", "--input", "json", "--create", "2")
	left, err := os.ReadDir(spoolDir)
	require.NoError(t, err)
	require.Empty(t, left)
	s.ok("", "produce", "file", "--import", "--create", "2", "--file", writeTemp(t, text.String()))
	for _, topic := range []string{"pipe", "file"} {
		require.Equal(t, []string{"2", "9", "10"}, s.cluster.Values(topic, 1))
	}
}

func TestProduceChecksAWholeFileFirst(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--config", "max.message.bytes=10")
	for _, c := range []struct{ text, flag, want string }{
		{"a:1\nb\n", "--key-separator=:", "line 2 has no separator"},
		{"a\neleven byte\n", "--input=lines", "line 2 is a record of 11 bytes"},
		{`{"value":"a"}` + "\n[]\n", "--input=json", "line 2 is not a record"},
	} {
		r := s.run("", "produce", "t", c.flag, "--file", writeTemp(t, c.text))
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "nothing was written: "+c.want)
	}
	require.Empty(t, s.cluster.Values("t", 0))
}

func TestImportChecksAllLinesFirst(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--config", "max.message.bytes=10")
	for line, want := range map[string]string{
		`{"value":"v"}`:                                               `line 3 has no field "partition"`,
		`{"value":"v","partition":-1}`:                                "line 3 has partition -1; expected 0 to 99999",
		`{"value":"v","partition":4294967296}`:                        "line 3 has partition 4294967296",
		`{"value":"v","partition":0,"topic_partitions":-2}`:           "line 3 has topic_partitions -2; expected 1 to 100000",
		`{"value":"v","partition":0,"timestamp_ms":1767225600000000}`: "line 3 has the timestamp 1767225600000000",
		`{"value":"eleven byte","partition":0}`:                       "line 3 is a record of 11 bytes, but topic t accepts at most 10",
		`{"value":"v","parti`:                                         "line 3 is not a record",
	} {
		text := "\n" + `{"value":"v","partition":0}` + "\n" + line
		for _, r := range []result{s.run(text, "produce", "t", "--import"), s.run("", "produce", "t", "--import", "--file", writeTemp(t, text))} {
			require.Equal(t, exitFailed, r.code)
			require.Contains(t, r.stderr, "nothing was written: "+want)
		}
	}
	require.Empty(t, s.cluster.Values("t", 0))
}

func TestImportIntoACompactedTopicRequiresKeys(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--config", "cleanup.policy=compact")
	const keyed, keyless = `{"key":"","value":"v","partition":0}` + "\n", `{"key":null,"value":"v","partition":0}` + "\n"
	r := s.run("", "produce", "t", "--import", "--file", writeTemp(t, keyed+keyless+keyless))
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "nothing was written: line 2 has no key")
	require.Empty(t, s.cluster.Values("t", 0))
	s.ok(keyed, "produce", "t", "--import")
}

func TestImportOfAnExportStartsBeforeItsEndAndNeedsNoDisk(t *testing.T) {
	s := newShell(t, "t")
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	require.Contains(t, s.run(`{"value":"v","partition":0}`, "produce", "t", "--import").stderr, "set TMPDIR, or use --file")

	in, pipe := io.Pipe()
	done := make(chan int, 1)
	var stderr lockedBuffer
	go func() { done <- run(t.Context(), []string{"produce", "t", "--import"}, in, io.Discard, &stderr) }()
	_, err := io.WriteString(pipe, `{"value":"v","partition":0,"topic_partitions":1}`+"\n")
	require.NoError(t, err)
	require.Eventually(t, func() bool { return len(s.cluster.Values("t", 0)) == 1 }, 10*time.Second, 5*time.Millisecond)
	_, err = io.WriteString(pipe, `{"value":"v","partition":0,"topic_partitions":2}`+"\n")
	require.NoError(t, err)
	require.Equal(t, exitFailed, <-done)
	require.Contains(t, stderr.String(), "line 2 is from a topic with 2 partitions, but topic t has 1")
}

func TestImportSaysWhenItReplacesTimestamps(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "topic", "create", "stamped", "--config", "message.timestamp.type=LogAppendTime")
	const line = `{"value":"v","partition":0,"timestamp_ms":-1}` + "\n"
	for topic, want := range map[string]string{"stamped": "topic stamped replaces the timestamps", "t": "has no timestamp"} {
		r := s.run(line+line, "produce", topic, "--import")
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Equal(t, 1, strings.Count(r.stderr, want), r.stderr)
	}
}

func TestImportErrors(t *testing.T) {
	newShell(t, "t").requireFailures(map[string]string{
		"produce t --partial":              "usage: --partial requires --import or --input json",
		"produce t --repartition":          "usage: --repartition requires --import or --input json",
		"produce t --import -p 0":          "usage: --import cannot be combined with --partition, because the input contains the partitions and the keys",
		"produce t --import --input lines": "usage: --import cannot be combined with --input lines, because an export is JSON",
		"consume t --export -o table":      "usage: --export cannot be combined with -o table, because an export is JSON",
		"produce u --import":               `topic "u" does not exist (TOPIC_NOT_FOUND); create it with as many partitions as the exported topic, or add --create`,
	})
}
