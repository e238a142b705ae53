package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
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

func TestImportKeepsEveryRecordInItsPartition(t *testing.T) {
	s := newShell(t)
	fillSource(s)
	plain, export := s.ok("", "consume", "src", "-o", "json"), s.ok("", "consume", "src", "--export")
	require.Equal(t, plain, strings.NewReplacer(`,"topic_partitions":4`, "", `,"more":true`, "", `,"more":false`, "").Replace(export))
	edited := "\ufeff\r\n" + strings.TrimSuffix(strings.ReplaceAll(plain, "\n", "\r\n"), "\r\n")
	for name, text := range map[string]string{"export": export, "plain": plain, "edited": edited} {
		spoolDir := t.TempDir()
		t.Setenv("TMPDIR", spoolDir)
		s.ok(text, "produce", name+"-pipe", "--import", "--create", "4")
		left, err := os.ReadDir(spoolDir)
		require.NoError(t, err)
		require.Empty(t, left)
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

func TestImportIntoFewerPartitionsWritesNothing(t *testing.T) {
	s := newShell(t)
	fillSource(s)
	s.ok("", "topic", "create", "two", "--partitions", "2")
	plain, export := s.ok("", "consume", "src", "-o", "json"), s.ok("", "consume", "src", "--export")
	for _, c := range []struct{ text, flags, want string }{
		{plain, "two", "needs 3 partitions, but topic two has 2"},
		{export, "two", "needs 4 partitions, but topic two has 2"},
		{export, "two --create 4", "needs 4 partitions, but topic two has 2"},
		{export, "new --create 3", "needs 4 partitions, but --create is 3"}, // although the last partition is empty
	} {
		args := strings.Fields("produce --import " + c.flags)
		for _, r := range []result{s.run(c.text, args...), s.run("", append(args, "--file", writeTemp(t, c.text))...)} {
			require.Equal(t, exitFailed, r.code)
			require.Contains(t, r.stderr, "streamhouse: nothing was written: the input "+c.want)
		}
	}
	require.Empty(t, s.ok("", "consume", "two"))
	require.Equal(t, "src\ntwo\n", s.ok("", "topic", "list", "-o", "value"))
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

func TestImportOfAnExportNeedsNeitherItsEndNorADisk(t *testing.T) {
	s := newShell(t, "t")
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	require.Contains(t, s.run(`{"value":"v","partition":0}`, "produce", "t", "--import").stderr, "set TMPDIR, or use consume --export")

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
	require.Contains(t, stderr.String(), "line 2 needs 2 partitions, but topic t has 1")
}

func TestWarningsOfJSONInput(t *testing.T) {
	s := newShell(t, "one")
	s.ok("", "topic", "create", "four", "--partitions", "4")
	s.ok("", "topic", "create", "stamped", "--config", "message.timestamp.type=LogAppendTime")
	home := client.ByKey(&client.Record{Key: []byte("k")}, 4)
	line := func(key string, partition, partitions int32) string {
		return fmt.Sprintf(`{"key":%s,"timestamp_ms":1,"partition":%d,"topic_partitions":%d}`+"\n", key, partition, partitions)
	}
	for _, c := range []struct{ text, flags, want string }{
		{line(`"k"`, (home+1)%4, 0), "four --input json", "--input json ignores partitions, so line 1"},
		{line("null", 2, 0), "four --input json", "use --import"},
		{line(`"k"`, 2, 4), "one --input json", "use --import"},
		{line(`"k"`, home, 0), "four --input json", ""},
		{line("null", 0, 0), "one --input json", ""},
		{line("null", 2, 0), "four --input json -p 1", ""},
		{`{"value":"v"}` + "\n", "four --input json", ""},
		{line(`"k"`, 1, 2), "four --import", "topic four has 4 partitions, but the exported topic had 2"},
		{line(`"k"`, 1, 0), "four --import", "but the input needs only 2 partitions"},
		{line(`"k"`, 1, 4), "four --import", ""},
		{line(`"k"`, 1, 0) + line(`"k"`, 3, 0), "four --import", ""},
		{line("null", 1, 2), "four --import", ""},
		{"", "four --import", "warning: the input is empty"},
		{line("null", 0, 1), "stamped --import", "topic stamped replaces the timestamps"},
		{`{"value":"v","partition":0,"timestamp_ms":-1}` + "\n", "one --import", "line 1 has no timestamp"},
	} {
		r := s.run(c.text+c.text, strings.Fields("produce "+c.flags)...)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, c.want)
		require.Equal(t, min(len(c.want), 1), strings.Count(r.stderr, "warning"), "%+v: %s", c, r.stderr)
	}
}

func TestImportErrors(t *testing.T) {
	newShell(t, "t").requireFailures(map[string]string{
		"produce t --import -p 0":          "usage: --import cannot be combined with --partition, because the input contains the partitions and the keys",
		"produce t --import --input lines": "usage: --import cannot be combined with --input lines, because an export is JSON",
		"consume t --export -o table":      "usage: --export cannot be combined with -o table, because an export is JSON",
		"produce u --import":               `topic "u" does not exist (TOPIC_NOT_FOUND); create it with as many partitions as the exported topic, or add --create`,
	})
}
