//go:build nightly

package schemas_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

type avroPair struct{ Reader, Writer schema.Source }

// javaSchema is what Apache Avro makes of one schema.
type javaSchema struct {
	Lenient                    bool
	Error, Canonical, Resolved string
}

// javaResult is what Apache Avro makes of a pair. Payload, Blocked and JSON are encodings of one of the writer's values.
type javaResult struct {
	Reader, Writer   javaSchema
	Rules            []string
	CheckError       string
	Payload, Blocked []byte
	JSON             string
}

func TestAvroAgreesWithJava(t *testing.T) {
	// Some schemas are invalid on purpose, so it takes more than 10,000 pairs to compare that many verdicts.
	pairs := make([]avroPair, 13_000)
	for i := range pairs {
		pairs[i] = avroPair{avroSource(uint64(i), 1), avroSource(uint64(i), 2)}
	}
	counts := map[string]int{}
	for seed, java := range runAvroOracle(t, pairs) {
		c := avroComparison{t: t, seed: seed, pair: pairs[seed], counts: counts}
		reader, writer := c.parse(c.pair.Reader, java.Reader), c.parse(c.pair.Writer, java.Writer)
		if reader != nil && writer != nil {
			c.compareVerdict(reader, writer, &java)
			c.compareValue(writer, &java)
		}
		require.Less(t, counts["differences"], 10, "too many differences")
	}
	t.Log(counts)
	assert.GreaterOrEqual(t, counts["compatible"]+counts["incompatible"], 10_000)
	for what, least := range map[string]int{
		"compatible": 3000, "incompatible": 3000, "rejected": 500, "values": 5000, "NAME_MISMATCH": 20, "FIXED_SIZE_MISMATCH": 20,
		"MISSING_ENUM_SYMBOLS": 20, "READER_FIELD_MISSING_DEFAULT_VALUE": 20, "TYPE_MISMATCH": 20, "MISSING_UNION_BRANCH": 20,
	} {
		assert.GreaterOrEqual(t, counts[what], least, "the generator covers too few cases of %s", what)
	}
}

type avroComparison struct {
	t      *testing.T
	seed   int
	pair   avroPair
	counts map[string]int
}

func (c *avroComparison) differs(format string, args ...any) {
	c.t.Helper()
	c.counts["differences"]++
	c.t.Errorf("seed %d: %s", c.seed, fmt.Sprintf(format, args...))
}

// parse returns nil unless both libraries accept the schema.
func (c *avroComparison) parse(source schema.Source, java javaSchema) schema.Schema {
	source.Lenient = java.Lenient
	s, err := avro.Parse(source)
	if (err != nil) != (java.Error != "") {
		c.differs("Go's error is %v, and Java's is %q\n%#v", err, java.Error, source)
		return nil
	}
	if err != nil {
		c.counts["rejected"]++
		return nil
	}
	c.counts["texts"]++
	resolved, _ := s.Render("resolved")
	c.compareText(s.Canonical(), java.Canonical)
	c.compareText(resolved, java.Resolved)
	return s
}

func (c *avroComparison) compareText(ours, java string) {
	if ours == java {
		return
	}
	same := 0
	for same < min(len(ours), len(java)) && ours[same] == java[same] {
		same++
	}
	start := max(same-60, 0)
	c.differs("the texts differ at byte %d\nGo:   %.160s\nJava: %.160s", same, ours[start:], java[start:])
}

func (c *avroComparison) compareVerdict(reader, writer schema.Schema, java *javaResult) {
	found, err := reader.CanRead(writer)
	require.NoError(c.t, err, "seed %d", c.seed)
	if java.CheckError != "" {
		// Java has no verdict if a field matches several of the writer's fields.
		require.Contains(c.t, java.CheckError, "matches multiple fields")
		c.counts["without verdict"]++
		return
	}
	// CanRead reports more than Java, because it also explains why the branch of a union does not match.
	rules := map[string]bool{}
	for _, incompatibility := range found {
		rules[incompatibility.Rule] = true
	}
	same := (len(found) == 0) == (len(java.Rules) == 0)
	for _, rule := range java.Rules {
		c.counts[rule]++
		same = same && rules[rule]
	}
	if !same {
		c.differs("Go found %v, and Java %v\nreader: %s\nwriter: %s", found, java.Rules, java.Reader.Resolved, java.Writer.Resolved)
	}
	if len(found) == 0 {
		c.counts["compatible"]++
	} else {
		c.counts["incompatible"]++
	}
}

func (c *avroComparison) compareValue(s schema.Schema, java *javaResult) {
	if java.JSON == "" {
		return
	}
	c.counts["values"]++
	// Java's library writes the length of a top-level bytes value, which Confluent's serializers omit.
	if strings.HasPrefix(strings.TrimPrefix(s.Canonical(), `{"type":`), `"bytes"`) {
		_, n := binary.Varint(java.Payload)
		java.Payload, java.Blocked = java.Payload[n:], java.Blocked[n:]
	}
	inputs := [][]byte{[]byte(java.JSON)}
	for _, payload := range [][]byte{java.Payload, java.Blocked} {
		decoded, err := s.Decode(payload, 1<<20)
		if err != nil {
			c.differs("decode %x: %v\n%s", payload, err, java.Writer.Resolved)
			return
		}
		inputs = append(inputs, decoded)
	}
	for _, input := range inputs {
		if encoded, err := s.Encode(input, ""); err != nil || !bytes.Equal(encoded, java.Payload) {
			c.differs("encode %s: %v\nGo:   %x\nJava: %x\n%s", input, err, encoded, java.Payload, java.Writer.Resolved)
			return
		}
	}
}

// runAvroOracle passes all pairs to one JVM.
func runAvroOracle(t *testing.T, pairs []avroPair) []javaResult {
	t.Helper()
	var lines bytes.Buffer
	for _, pair := range pairs {
		require.NoError(t, json.NewEncoder(&lines).Encode(pair))
	}
	input, output := filepath.Join(t.TempDir(), "pairs"), filepath.Join(t.TempDir(), "results")
	require.NoError(t, os.WriteFile(input, lines.Bytes(), 0o600))
	runJavaTool(t, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m", "-cp", avroClassPath(t),
		filepath.Join("testdata", "avro", "Oracle.java"), input, output)
	content, err := os.ReadFile(output)
	require.NoError(t, err)
	results := make([]javaResult, len(pairs))
	decoder := json.NewDecoder(bytes.NewReader(content))
	for i := range results {
		require.NoError(t, decoder.Decode(&results[i]))
	}
	return results
}

// avroClassPath returns the class path of Apache Avro. The jars are downloaded again only if pom.xml changes.
func avroClassPath(t *testing.T) string {
	t.Helper()
	project := filepath.Join("testdata", "avro", "pom.xml")
	content, err := os.ReadFile(project)
	require.NoError(t, err)
	cache, err := os.UserCacheDir()
	require.NoError(t, err)
	sum := sha256.Sum256(content)
	dir := filepath.Join(cache, "streamhouse", fmt.Sprintf("avro-%x", sum[:6]))
	if _, err := os.Stat(dir); err != nil {
		partial := dir + ".tmp"
		runJavaTool(t, "mvn", "-q", "-B", "-f", project, "dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+partial)
		require.NoError(t, os.Rename(partial, dir))
	}
	return filepath.Join(dir, "*")
}

func runJavaTool(t *testing.T, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput()
	require.NoError(t, err, "run %s:\n%.4000s", program, out)
}
