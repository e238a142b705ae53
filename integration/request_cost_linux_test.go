package integration_test

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/decodecost"
)

const (
	// costRequestBytes is the node's limit on requests. It is small, because the test sends hundreds of that size.
	costRequestBytes = 1 << 20
	// costLimitBytes is the memory that such a request may take.
	costLimitBytes = decodecost.MaxRatio*costRequestBytes + decodecost.AllowanceBytes
	// costSlackBytes allows for the encoded request, a handler's copy of a list, and a garbage collector that is late.
	costSlackBytes = 12 << 20
	// costCapBytes ends a node long before it endangers the machine.
	costCapBytes = 640 << 20
	// costSampleRate is the number of shapes of which CI sends one.
	costSampleRate = 24
	// costName is the name of a topic and of a consumer group that exist.
	costName = "t"
)

// filling is the content of a list's elements. Each makes a different part of the node expensive.
type filling string

const (
	emptyElements    filling = "empty"    // the most elements for the decoder
	existingElements filling = "existing" // the largest results
	distinctElements filling = "distinct" // the largest maps, and nothing to deduplicate
)

var fillings = []filling{emptyElements, existingElements, distinctElements}

// text returns the strings of element i.
func (f filling) text(i int) string {
	switch f {
	case existingElements:
		return costName
	case distinctElements:
		return strconv.FormatInt(int64(i), 36)
	default:
		return ""
	}
}

// number returns the partition of element i.
func (f filling) number(i int) uint64 {
	if f == distinctElements {
		return uint64(i)
	}
	return 0
}

// shape is a request in which one list is as long as possible.
type shape struct {
	name string
	// send sends a request with at most that many elements, padded to the size limit. If the node rejects the request for
	// its cost, send returns the number of elements to try next, and otherwise 0.
	send func(ctx context.Context, n *costNode, elements int) (next int)
}

// timeout returns how long the node may take to respond.
func (s shape) timeout() time.Duration {
	if strings.HasPrefix(s.name, "DeleteGroups ") && strings.HasSuffix(s.name, string(distinctElements)) {
		return 10 * time.Minute // The request names 100,000 groups, and even a missing one takes an entry in the log.
	}
	return 2 * time.Minute
}

// regressionShapes matches the shapes that CI always sends, because they have once taken hundreds of megabytes.
var regressionShapes = regexp.MustCompile(
	`^(ConsumePartitions open|ResetOffsets topics|CommitOffset offsets|ProduceBatch records): empty|` +
		`^OffsetFetch v\d+ \[Topics Partitions\]: empty|^node (ReadSamples selections keys|GetGroups groups): existing|` +
		`^node AwaitRecords from partition_ids: distinct|^DescribeShareGroupOffsets v\d+ \[Groups Topics\]: empty`,
)

// slowShapes matches the shapes that only a nightly run sends, because the node spends many seconds on their elements.
var slowShapes = regexp.MustCompile(`^(ListOffsets|DeleteRecords|OffsetForLeaderEpoch|Fetch) v\d+ \[Topics Partitions\]|` +
	`^(DeleteGroups|ShareGroupDescribe|DescribeShareGroupOffsets) v\d+ \[\w+\]`)

// Every list in every request is filled with short elements up to the size limit, and then shortened until the node
// decodes it, which is the most that a client can make the node spend. The measure is the peak of the node's resident
// memory, as the kernel reports it. The shapes come from the definitions of the protocols, so a new request or field is
// covered without a change here.
func TestCostliestRequestsTakeMemoryInProportion(t *testing.T) {
	t.Parallel()
	first := startCostNode(t)
	idle := first.status("RssAnon")
	t.Logf("an idle node takes %d KiB", idle>>10)
	protocols := []struct {
		name   string
		shapes []shape
		limit  int
	}{
		{"HTTP", httpShapes(t, first.Node), costLimitBytes},
		{"gRPC", grpcShapes(), costLimitBytes},
		{"Kafka", kafkaShapes(t, first.kafka), costLimitBytes + kafkaAllowanceBytes},
	}
	first.Kill()
	for _, p := range protocols {
		t.Run(p.name, func(t *testing.T) {
			require.Greater(t, len(p.shapes), 100, "too few shapes were derived")
			// A node in a container gets this setting from its cap, and collects garbage before it reaches the cap.
			env := fmt.Sprint("GOMEMLIMIT=", idle+p.limit)
			n := startCostNode(t, env)
			for _, s := range sampleShapes(p.shapes) {
				started := time.Now()
				peak := n.peakBytes(s) - idle
				if peak > p.limit+costSlackBytes { // The node may still hold what earlier requests have stored.
					n.Kill()
					n = startCostNode(t, env)
					peak = n.peakBytes(s) - idle
				}
				t.Logf("%s: %d MiB in %s", s.name, peak>>20, time.Since(started).Round(time.Millisecond))
				assert.LessOrEqual(t, peak, p.limit+costSlackBytes, "the peak memory of %s", s.name)
			}
			n.prepare()
			_, err := produce(callContext(t), n.Node, costName, 0, "v", streamhousev1.Acks_ACKS_QUORUM)
			require.NoError(t, err)
		})
	}
}

// sampleShapes returns all shapes in a nightly run. Otherwise the choice depends only on the seed and the name.
func sampleShapes(shapes []shape) []shape {
	if harness.Nightly() {
		return shapes
	}
	seed := cmp.Or(os.Getenv(envSeed), "1")
	return slices.DeleteFunc(shapes, func(s shape) bool {
		chosen := crc32.ChecksumIEEE([]byte(seed+s.name))%costSampleRate == 0 && !slowShapes.MatchString(s.name)
		return !chosen && !regressionShapes.MatchString(s.name)
	})
}

var costError = regexp.MustCompile(`would take (\d+) bytes of memory, which exceeds the limit of (\d+)`)

// affordableElements returns how many elements the node would decode, if response rejects a request for its cost.
func affordableElements(response []byte, elements int) int {
	match := costError.FindSubmatch(response)
	if match == nil {
		return 0
	}
	cost, _ := strconv.Atoi(string(match[1]))
	limit, _ := strconv.Atoi(string(match[2]))
	return elements * limit / cost * 99 / 100
}

// costNode is the only node of a cluster, with a cap on its memory.
type costNode struct {
	*harness.Node

	t       *testing.T
	cluster *harness.Cluster
	kafka   string
	peer    *grpc.ClientConn
}

func startCostNode(t *testing.T, env ...string) *costNode {
	t.Helper()
	require.NotEqual(t, "1", os.Getenv(harness.EnvRace), "the race detector multiplies the memory of a node; select other tests")
	flags := stableLeaderFlags(map[string]string{
		"shards": "1", "http-api": "true", "max-request-bytes": fmt.Sprint(costRequestBytes), "max-record-bytes": "512KiB",
	})
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: flags, Env: env})
	n := &costNode{Node: c.Nodes[0], t: t, cluster: c, kafka: c.ListenKafka()[0]}
	c.Start()
	c.WaitInSync(syncTimeout)
	require.NoError(t, unix.Prlimit(n.Process().PID(), unix.RLIMIT_DATA, &unix.Rlimit{Cur: costCapBytes, Max: costCapBytes}, nil))
	n.peer = dialAsNode(t, n.Node)
	n.prepare()
	return n
}

// prepare creates the topic and the group, which an earlier request may have deleted. The group's offset has long
// metadata, so that a response cannot repeat it unnoticed.
func (n *costNode) prepare() {
	n.t.Helper()
	n.cluster.CreateTopic(costName, 1, nil)
	harness.Eventually(n.t, syncTimeout, "the group has an offset", func(ctx context.Context) error {
		_, err := n.CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{
			Group: costName, Topic: costName, Offsets: []*streamhousev1.CommittedOffset{{Metadata: strings.Repeat("m", 1000)}},
		})
		if hasMembers := []string{"GROUP_NOT_EMPTY", "UNKNOWN_MEMBER"}; slices.Contains(hasMembers, harness.Reason(err)) {
			return nil // An earlier request has joined the group, which keeps its offset.
		}
		return err
	})
}

// peakBytes sends a shape, and returns the node's highest resident memory in the meantime, without that of its binary.
func (n *costNode) peakBytes(s shape) int {
	n.t.Helper()
	n.prepare()
	ctx, cancel := context.WithTimeout(n.t.Context(), s.timeout())
	defer cancel()
	const resetPeak = "5" // see proc_pid_clear_refs(5)
	require.NoError(n.t, os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.Process().PID()), []byte(resetPeak), 0o600))
	binary := n.status("RssFile")
	for elements := costRequestBytes; elements > 0; {
		elements = s.send(ctx, n, elements)
	}
	require.NoError(n.t, ctx.Err(), "no response to %s", s.name)
	require.NoError(n.t, n.CheckLive(ctx), "%s has ended the node", s.name)
	return n.status("VmHWM") - max(binary, n.status("RssFile"))
}

// status returns a size from the kernel's status of the node's process, in bytes.
func (n *costNode) status(field string) int {
	n.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.Process().PID()))
	require.NoError(n.t, err)
	_, value, _ := strings.Cut(string(text), field+":")
	var kib int
	_, err = fmt.Sscan(value, &kib)
	require.NoError(n.t, err, "the status has no %s", field)
	return kib << 10
}
