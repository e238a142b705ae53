package integration_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/install"
)

const duckDBVersion = "2.0.1"

// DuckDB changes the form of the times, and writes every missing field as null.
func TestImportOfAnExportThatDuckDBHasRewritten(t *testing.T) {
	t.Parallel()
	python, packages := install.Pip(t, "duckdb-"+duckDBVersion, "duckdb=="+duckDBVersion)
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"shards": "1"}})
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("source", 3, nil)
	c.CreateTopic("empty", 3, nil)
	producer, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	contents := [][]byte{nil, {}, []byte("größe \"\n\x00"), {0xff, 0}}
	var records []*client.Record
	for i := range 80 {
		r := &client.Record{
			Topic: "source", Partition: int32(i % 3), Timestamp: time.UnixMilli(1_799_344_588_000 + int64(i)*125),
			Key: contents[i%4], Value: contents[i/4%4],
		}
		if i < 64 {
			r.Headers = []client.Header{{Key: "h", Value: contents[i/16]}, {Key: "h", Value: fmt.Append(nil, i)}}
		}
		records = append(records, r)
	}
	require.NoError(t, producer.ProduceSync(callContext(t), records...))
	require.NoError(t, producer.Close(callContext(t)))

	dir := t.TempDir()
	run := func(want int, line string) (stdout, stderr string) {
		t.Helper()
		stdout, stderr, code := runCLI(callContext(t), t, c.Nodes[0], strings.Fields(line)...)
		require.Equal(t, want, code, "%s: %s", line, stderr)
		return stdout, stderr
	}
	var export string
	for _, topic := range []string{"empty", "source"} {
		export, _ = run(0, "consume --export "+topic)
		require.NoError(t, os.WriteFile(filepath.Join(dir, topic+".jsonl"), []byte(export), 0o600))
	}
	var last struct{ Partition int }
	require.NoError(t, json.Unmarshal([]byte(export[strings.LastIndex(export, "\n{"):]), &last))
	other := (last.Partition + 1) % 3 // The export does not end in this partition.
	// read returns the lines of a topic's records, ordered by partition, as if they were those of the source.
	read := func(topic string, partitions ...int) (text string) {
		for _, p := range partitions {
			lines, _ := run(0, fmt.Sprintf("consume %s --partition %d -o json", topic, p))
			text += strings.ReplaceAll(lines, `"topic":"`+topic+`"`, `"topic":"source"`)
		}
		return text
	}
	for topic, rewrite := range map[string]struct {
		query      string
		partial    bool
		partitions []int
	}{
		"all":       {"FROM 'source.jsonl'", false, []int{0, 1, 2}},
		"zoneless":  {"SELECT * REPLACE (time::TIMESTAMP AS time) FROM 'source.jsonl'", false, []int{0, 1, 2}},
		"united":    {"FROM read_json(['empty.jsonl', 'source.jsonl'], union_by_name = true)", false, []int{0, 1, 2}},
		"filtered":  {fmt.Sprintf("FROM 'source.jsonl' WHERE partition = %d", other), true, []int{other}},
		"reordered": {fmt.Sprintf(`FROM 'source.jsonl' ORDER BY partition = %d, "offset"`, other), true, []int{0, 1, 2}},
	} {
		file := filepath.Join(dir, topic+".jsonl")
		statements := fmt.Sprintf("SET TimeZone = 'Asia/Kolkata'; COPY (%s) TO '%s' (FORMAT json)", rewrite.query, file)
		install.Run(t, dir, []string{"PYTHONPATH=" + packages}, python, "-c", "import duckdb, sys; duckdb.execute(sys.argv[1])", statements)
		line := "produce --import --create 3 " + topic + " --file " + file
		if rewrite.partial {
			_, stderr := run(1, line)
			require.Regexp(t, "nothing was written: the export is incomplete.*--partial", stderr)
			line += " --partial"
		}
		run(0, line)
		require.Equal(t, read("source", rewrite.partitions...), read(topic, 0, 1, 2), topic)
	}
}
