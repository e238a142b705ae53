package offsetreset

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/decodecost/costtest"
)

func target(topic string, partition int32, offset int64, origin string) Target {
	return Target{client.TopicPartition{Topic: topic, Partition: partition}, offset, origin}
}

var validFiles = map[string][]Target{
	"t,0,5\nu,1,0\n\n": {target("t", 0, 5, "line 1"), target("u", 1, 0, "line 2")},
	"\uFEFFTOPIC,PARTITION,OFFSET\r\n \r\n\"t\", 3 ,7\r\n,,\r\n":   {target("t", 3, 7, "line 3")},
	"other,t,0,1\n\"g\",t,0,9223372036854775807":                   {target("t", 0, 1<<63-1, "line 2")},
	`{"topic":"t","partitions":[{"partition":1,"from":8,"to":0}]}`: {target("t", 1, 0, "partitions[0]")},
	`{"partitions":[{"topic":"t","partition":0,"committed_offset":null},{"topic":"t","partition":1,"committed_offset":4}]}`: {
		target("t", 1, 4, "partitions[1]"),
	},
}

var invalidFiles = map[string]string{
	"":                                      `the file has no offsets for group "g"`,
	"other,t,0,1":                           `the file has no offsets for group "g"`,
	"t,0,1\nt;1;2":                          `line 2: got "t;1;2"; expected TOPIC,PARTITION,OFFSET`,
	"t,0,1\ng,t,1,2":                        "line 2: got 4 columns; expected 3",
	"t,0,1\n\nt,0,2":                        `line 3: partition 0 of topic "t" already has an offset in line 1`,
	"t,0,-1":                                `line 1: the offset is "-1"`,
	"t,0,":                                  `line 1: the offset is ""`,
	"g,t,0,1\nother,t,0,1e3":                `line 2: the offset is "1e3"`,
	"t,2147483648,1":                        `line 1: the partition is "2147483648"`,
	",0,1":                                  "line 1: the topic is missing",
	"t,0,1\n\"t,1,1":                        "line 2",
	"\xff\xfet\x00":                         "UTF-16",
	"{\n\"partitions\": [\n,]}":             "line 3: invalid character",
	"{\n\"partitions\": 3}":                 `line 2: unexpected number in the field "partitions"`,
	`{"partitions":[{"to":1}]}`:             "partitions[0]: the topic is missing",
	`{"topic":"t","partitions":[{"to":1}]}`: `partitions[0]: the partition is ""`,
}

func TestReadFile(t *testing.T) {
	for text, want := range validFiles {
		got, err := ReadFile(strings.NewReader(text), "g")
		require.NoError(t, err, text)
		require.Equal(t, want, got, text)
	}
	for text, want := range invalidFiles {
		_, err := ReadFile(strings.NewReader(text), "g")
		require.ErrorContains(t, err, want, text)
	}
	_, err := ReadFile(strings.NewReader("t,0,1"+strings.Repeat("\n", maxFileBytes)), "g")
	require.ErrorContains(t, err, "larger than the limit of 32 MiB")
}

func TestLayoutOfACSVFileDoesNotChangeItsOffsets(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		pick := func(options ...string) string { return options[random.IntN(len(options))] }
		text, prefix := pick("", "\uFEFF"), pick("", "g,", `"g",`)
		var want []Target
		for partition := range 1 + random.Int32N(10) {
			text += pick("", "\n", " \r\n")
			next := target(pick("a", "b.c"), partition, random.Int64(), fmt.Sprint("line ", 1+strings.Count(text, "\n")))
			quote := pick("", `"`)
			text += fmt.Sprintf("%s%s,%s%d,%d%s", prefix, quote+next.Topic+quote, pick("", " "), partition, next.Offset, pick("\n", "\r\n"))
			want = append(want, next)
		}
		got, err := ReadFile(strings.NewReader(text), "g")
		require.NoError(t, err, "seed %d", seed)
		require.Equal(t, want, got, "seed %d", seed)
	}
}

func FuzzReadFile(f *testing.F) {
	for text := range validFiles {
		f.Add(text)
	}
	for text := range invalidFiles {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		targets, err := ReadFile(strings.NewReader(text), "g")
		require.Equal(t, err == nil, len(targets) > 0)
		seen := make(map[client.TopicPartition]bool)
		for _, got := range targets {
			require.True(t, got.Topic != "" && got.Partition >= 0 && got.Offset >= 0 && !seen[got.TopicPartition], "%+v", got)
			seen[got.TopicPartition] = true
		}
	})
}

func TestFilesOfEmptyElementsTakeLittleMemory(t *testing.T) {
	for text, want := range map[string]string{
		strings.Repeat(",", 1<<20):                                "line 1: got more than 1000 columns",
		strings.Repeat("\"\n\",", 1<<18):                          "got more than 1000 columns",
		strings.Repeat("t,0,0\n", 1<<18):                          "already has an offset in line 1",
		`{"partitions":[` + strings.Repeat("{},", 1<<18) + "{}]}": "too many elements",
	} {
		costtest.RequireProportional(t, len(text), func() {
			_, err := ReadFile(strings.NewReader(text), "g")
			require.ErrorContains(t, err, want)
		})
	}
}
