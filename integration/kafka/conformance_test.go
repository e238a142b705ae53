package kafka_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// exchange is a request to which Apache Kafka and StreamHouse must give the same response.
type exchange struct {
	name string
	// req builds the request from the run's name, which is also the name of its topic and its group.
	req func(name string) kmsg.Request
	// ignore lists the fields to exclude from the comparison, separated by spaces.
	ignore string
	// If toCoordinator is set, the request goes to the group's coordinator. If toLeader is set, it goes to the leader
	// of the topic's partition 0. Otherwise it goes to the bootstrap node.
	toCoordinator, toLeader bool
	// If waitFor is set, the request is repeated until the response contains this text, because changes reach Apache
	// Kafka's brokers asynchronously.
	waitFor string
	// version is the request version to send. If it is nil, the newest version that both clusters support is sent.
	version *int16
	// topic and group are suffixes of the run's name. They identify the topic whose leader, or the group whose
	// coordinator, receives the request.
	topic, group string
	// run replaces req in an exchange that consists of several dependent requests. It returns the values to compare.
	run func(t *testing.T, p peer) any
}

// peer is the cluster that an exchange talks to: StreamHouse or Apache Kafka. A run is one execution of a list of
// exchanges against a peer.
type peer struct {
	// addr is a bootstrap address.
	addr string
	// name is the run's unique name. The exchanges derive their topic and group names from it.
	name string
	// versions maps each API key to the newest version that both clusters support.
	versions map[int16]int16
	// moveLeader moves the leadership of a topic's partition 0 to another node.
	moveLeader func(t *testing.T, p peer, topic string)
	// secured is the listener for clients that authenticate.
	secured securedListener
}

// request sends a request to a node, in the newest version that both clusters support.
func (p peer) request(t *testing.T, addr string, req kmsg.Request) kmsg.Response {
	t.Helper()
	version, ok := p.versions[req.Key()]
	require.True(t, ok, "both clusters must support %s", kmsg.NameForKey(req.Key()))
	req.SetVersion(version)
	return request(t, addr, req)
}

// volatileFields lists the fields that are never compared: free text, and values that differ between any two clusters.
var volatileFields = []string{
	"ThrottleMillis", "TopicID", "ControllerID", "ClusterID", "Host", "Port", "NodeID", "Brokers", "Leader", "LeaderEpoch", "LeaderID", "MemberID",
	"ErrorMessage", "Replicas", "ISR", "Version", "UnknownTags", "CurrentLeader", "LogAppendTime", "RecordBatches",
}

// normalize removes volatile and ignored fields, replaces the run's name with NAME, and sorts lists by name and
// partition.
func normalize(v any, name, ignore string) any {
	switch v := v.(type) {
	case map[string]any:
		for _, key := range volatileFields {
			delete(v, key)
		}
		for field := range strings.FieldsSeq(ignore) {
			delete(v, field)
		}
		for key := range v {
			v[key] = normalize(v[key], name, ignore)
		}
	case []any:
		for i := range v {
			v[i] = normalize(v[i], name, ignore)
		}
		slices.SortStableFunc(v, func(a, b any) int { return strings.Compare(sortKey(a), sortKey(b)) })
	case string:
		return strings.ReplaceAll(v, name, "NAME")
	}
	return v
}

func sortKey(v any) string {
	if m, ok := v.(map[string]any); ok {
		return fmt.Sprint(m["Name"], m["Partition"])
	}
	return ""
}

// perform performs one exchange and returns the response.
func (p peer) perform(t *testing.T, x exchange) any {
	t.Helper()
	if x.run != nil {
		return x.run(t, p)
	}
	to := p.addr
	switch {
	case x.toLeader:
		to = leaderOf(t, p.addr, p.name+x.topic)
	case x.toCoordinator:
		to = coordinatorOf(t, p.addr, p.name+x.group)
	}
	req := x.req(p.name)
	if read, ok := req.(*kmsg.FetchRequest); ok {
		read.Topics[0].TopicID = topicID(t, p.addr, read.Topics[0].Topic)
	}
	if x.version != nil {
		req.SetVersion(*x.version)
		return request(t, to, req)
	}
	return p.request(t, to, req)
}

// responses performs the exchanges in order and returns their normalized responses.
func (p peer) responses(t *testing.T, list []exchange) []string {
	t.Helper()
	out := make([]string, len(list))
	for i, x := range list {
		var raw []byte
		harness.Eventually(t, time.Minute, x.name, func(context.Context) (err error) {
			if raw, err = json.Marshal(p.perform(t, x)); err == nil && !bytes.Contains(raw, []byte(x.waitFor)) {
				err = fmt.Errorf("%s", raw)
			}
			return err
		})
		var v any
		require.NoError(t, json.Unmarshal(raw, &v))
		raw, err := json.MarshalIndent(normalize(v, p.name, x.ignore), "", "  ")
		require.NoError(t, err)
		out[i] = string(raw)
	}
	return out
}

// Apache Kafka and StreamHouse return the same responses, field by field.
func TestConformance(t *testing.T) {
	c := startCluster(t)
	ours := peer{addr: c.addrs[0], moveLeader: c.transferPartition, secured: startSecuredNode(t)}
	theirs := peer{addr: startKafkaWithoutRetention(t), moveLeader: electAnotherReplica, secured: apacheSecuredListener()}
	ours.versions = commonVersions(versionsOf(t, ours.addr), versionsOf(t, theirs.addr))
	theirs.versions = ours.versions
	for _, suite := range []struct {
		name      string
		exchanges func() []exchange
	}{
		{"basics", basicExchanges},
		{"produce", produceExchanges},
		{"fetch", fetchExchanges},
		{"groups", groupExchanges},
		{"migration", migrationExchanges},
		{"transactions", transactionExchanges},
		{"share-groups", shareGroupExchanges},
		{"topics", topicExchanges},
		{"cluster", clusterExchanges},
		{"share-fetch", shareFetchExchanges},
		{"epochs", epochExchanges},
		{"logins", loginExchanges},
		{"quotas", quotaExchanges},
	} {
		t.Run(suite.name, func(t *testing.T) {
			exchanges := suite.exchanges()
			require.NotEmpty(t, exchanges)
			ours.name = fmt.Sprintf("conformance-%d", time.Now().UnixNano())
			theirs.name = ours.name
			// Both sides mostly wait, so they run concurrently. Each builds its own exchanges, because some keep state, so
			// a list must have the same order every time.
			var want, got []string
			var kafkaSide sync.WaitGroup
			kafkaSide.Go(func() { t.Run("kafka", func(t *testing.T) { want = theirs.responses(t, suite.exchanges()) }) })
			t.Run("streamhouse", func(t *testing.T) { got = ours.responses(t, exchanges) })
			kafkaSide.Wait()
			require.Len(t, want, len(exchanges))
			require.Len(t, got, len(exchanges))
			for i, x := range exchanges {
				assert.Equal(t, want[i], got[i], x.name)
			}
		})
	}
}

// startKafkaWithoutRetention starts Apache Kafka and returns a bootstrap address. The exchanges write records with
// fixed, old timestamps, which Kafka's first retention check would delete 30 seconds after startup. Postponing the check
// leaves the default topic configs, which some exchanges compare, unchanged.
func startKafkaWithoutRetention(t *testing.T) string {
	t.Helper()
	if os.Getenv(kafka.EnvAddrs) != "" {
		return kafka.Start(t)[0]
	}
	t.Setenv("JAVA_TOOL_OPTIONS", "-XX:TieredStopAtLevel=1") // Kafka starts sooner, and its speed does not matter here.
	// One partition of share state is ready much sooner than the default of 50.
	return kafka.Start(t, "log.initial.task.delay.ms=3600000", "share.coordinator.state.topic.num.partitions=1")[0]
}
