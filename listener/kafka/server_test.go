package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// With many produce requests in flight on one connection, both the responses and the records stay in order.
func TestResponsesAreInRequestOrder(t *testing.T) {
	f := newFixture(t)
	id := f.Meta.CreateTopic(t, "t", 1, nil).PartitionIDs[0]
	c := f.dial(t)
	const writes = 50
	var all []byte
	for i := range writes {
		all = append(all, encodeRequest(produceRequest(string(rune('a'+i))), int32(i))...)
	}
	_, err := c.Write(all)
	require.NoError(t, err)
	for i := range writes {
		res := readResponse(t, c, int32(i), &kmsg.ProduceResponse{Version: 9})
		p := res.Topics[0].Partitions[0]
		require.Zero(t, p.ErrorCode)
		require.Equal(t, int64(i), p.BaseOffset)
	}
	require.Len(t, f.Shards[0].Batches(t, id), writes)
}

// A write to a partition that another node leads is rejected, so that the client looks up the leader. The other
// partitions of the request are written.
func TestProduceRequiresLeader(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 2, nil)
	parts := roundTrip(t, f.dial(t), produceRequest("a", "b"), &kmsg.ProduceResponse{}).Topics[0].Partitions
	require.Zero(t, parts[0].ErrorCode)
	require.Equal(t, codeNotLeader, parts[1].ErrorCode)
}

// A client that uses another protocol or sends a malformed request is disconnected, and the log says why.
func TestBadInput(t *testing.T) {
	f := newFixture(t)
	unsupportedKey := kmsg.NewPtrLeaderAndISRRequest()
	unsupportedVersion := kmsg.NewPtrFetchRequest()
	truncated := encodeRequest(kmsg.NewPtrMetadataRequest(), 1)
	binary.BigEndian.PutUint32(truncated, 12)
	for message, input := range map[string][]byte{
		"sent HTTP":            []byte("GET / HTTP/1.1\r\nHost: x\r\n\r\n"),
		"sent a TLS handshake": {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3},
		"2147483647 bytes":     {0x7f, 0xff, 0xff, 0xff},
		"0 bytes":              {0, 0, 0, 0},
		"LeaderAndISR":         encodeRequest(unsupportedKey, 1),
		"Fetch, version 0":     encodeRequest(unsupportedVersion, 1),
		"header is truncated":  {0, 0, 0, 9, 0, 3, 0, 9, 0, 0, 0, 1, 0},
		"failed to decode":     truncated[:16],
	} {
		t.Run(message, func(t *testing.T) {
			c := f.dial(t)
			_, err := c.Write(input)
			require.NoError(t, err)
			n, _ := io.Copy(io.Discard, c) // read until the server closes or resets the connection
			require.Zero(t, n)
			require.Eventually(t, func() bool { return strings.Contains(f.log.String(), message) }, 5*time.Second, time.Millisecond, f.log)
		})
	}
	require.Zero(t, f.requests.Bytes(), "request memory was not released")
}

// Clients put one batch per partition into a produce request, so the server must accept a produce request that exceeds
// MaxRequestBytes.
func TestLargeRequest(t *testing.T) {
	f := newFixture(t)
	f.Shards[1].LeaderID = "n1/r"
	f.Meta.CreateTopic(t, "t", 30, nil)
	values := make([]string, 30)
	for i := range values {
		values[i] = strings.Repeat("x", 900<<10)
	}
	for _, p := range roundTrip(t, f.dial(t), produceRequest(values...), &kmsg.ProduceResponse{}).Topics[0].Partitions {
		require.Zero(t, p.ErrorCode)
	}
	slotFree := func() bool { return len(f.oversized) == 0 }
	require.Eventually(t, slotFree, 10*time.Second, time.Millisecond, "the slot for oversized requests was not released")

	// Oversized requests of other types are rejected, and so are oversized produce requests without records. Decoding
	// them would take many times their size in memory.
	metadataRequest := kmsg.NewPtrMetadataRequest()
	metadataRequest.Topics = make([]kmsg.MetadataRequestTopic, 2<<20)
	emptyProduce := produceRequest()
	emptyProduce.Topics = make([]kmsg.ProduceRequestTopic, 2<<20)
	for _, oversized := range []kmsg.Request{metadataRequest, emptyProduce} {
		c := f.dial(t)
		_, _ = c.Write(encodeRequest(oversized, 1)) // the server may close the connection during the write
		n, _ := io.Copy(io.Discard, c)
		require.Zero(t, n)
	}
	require.Eventually(t, func() bool {
		return slotFree() && strings.Contains(f.log.String(), "for Produce") && strings.Contains(f.log.String(), "records make up less than half")
	}, 10*time.Second, time.Millisecond, f.log)
}

// A leaderless shard delays a request for many topics no longer than it delays a request for one topic.
func TestMetadataWithoutLeader(t *testing.T) {
	f := newFixture(t)
	f.Shards[0].LeaderID, f.Shards[1].LeaderID = "", ""
	r := kmsg.NewPtrMetadataRequest()
	r.Version = 9
	for i := range 100 {
		name := fmt.Sprint("t", i)
		f.Meta.CreateTopic(t, name, 1, nil)
		r.Topics = append(r.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	res := roundTrip(t, f.dial(t), r, &kmsg.MetadataResponse{})
	require.Less(t, f.Peers["n2"].Count("GetReplica"), 90, "the leader must not be looked up separately for each topic")
	require.Len(t, res.Topics, 100)
	require.InDelta(t, 1, testutil.ToFloat64(f.leaderless), 0)
	for i, topic := range res.Topics {
		require.Equal(t, *r.Topics[i].Topic, *topic.Topic)
		require.Equal(t, codeLeaderNotAvailable, topic.Partitions[0].ErrorCode)
	}
}

// Metadata lists the live nodes, plus every node that leads one of the returned partitions.
func TestMetadataOmitsDeadNodes(t *testing.T) {
	f := newFixture(t)
	f.deadNode = "n3"
	c := &requestContext{Server: f.Server}
	nodes := map[string]endpoint{"n1": {number: 1}, "n2": {number: 2}, "n3": {number: 3}}
	require.Len(t, c.brokers(nodes, &kmsg.MetadataResponse{}), 2)
	topic := kmsg.MetadataResponseTopic{Partitions: []kmsg.MetadataResponseTopicPartition{{Leader: 3}}}
	require.Len(t, c.brokers(nodes, &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{topic}}), 3)

	f.Meta.LeaderID = ""
	require.Len(t, c.brokers(nodes, &kmsg.MetadataResponse{}), 3, "a node that may be cut off cannot tell which nodes are dead")
}

// Clients that announce large requests and then stall cannot exceed the memory limit, and eventually time out.
func TestStalledClients(t *testing.T) {
	f := newFixture(t)
	const size = 1 << 20
	f.stallTimeout = 500 * time.Millisecond
	clients := make([]net.Conn, 200)
	for i := range clients {
		clients[i] = f.dial(t)
	}
	for _, c := range clients {
		_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, size), 0, byte(kmsg.Produce)))
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool { return f.requests.Bytes() == f.requests.MaxBytes() }, 10*time.Second, time.Microsecond)
	f.Meta.CreateTopic(t, "t", 1, nil)
	require.Zero(t, roundTrip(t, f.dial(t), produceRequest("a"), &kmsg.ProduceResponse{}).Topics[0].Partitions[0].ErrorCode)
	require.Eventually(t, func() bool { return strings.Contains(f.log.String(), "timed out waiting for the last") }, 10*time.Second, time.Millisecond)
}

// An unsupported version of ApiVersions gets a v0 response that lists all supported versions.
func TestUnsupportedAPIVersionsVersion(t *testing.T) {
	f := newFixture(t)
	c := f.dial(t)
	req := kmsg.NewPtrApiVersionsRequest()
	req.Version, req.ClientSoftwareName, req.ClientSoftwareVersion = 4, "x", "1"
	b := encodeRequest(req, 1)
	binary.BigEndian.PutUint16(b[6:], 99)
	_, err := c.Write(b)
	require.NoError(t, err)
	res := readResponse(t, c, 1, &kmsg.ApiVersionsResponse{})
	require.Equal(t, codeUnsupportedVersion, res.ErrorCode)
	served := 0
	for key := range f.apis {
		if _, ok := f.apiAt(key, f.broker.View().FeatureLevel()); ok {
			served++
		}
	}
	require.Len(t, res.ApiKeys, served)
}

// An incremental fetch returns only the partitions that changed.
func TestFetchSession(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 3, nil)
	c := f.dial(t)
	fetch := func(session, epoch int32, partitions ...int32) *kmsg.FetchResponse {
		r := kmsg.NewPtrFetchRequest()
		r.Version, r.SessionID, r.SessionEpoch, r.MaxBytes = 12, session, epoch, 1<<20
		topic := kmsg.NewFetchRequestTopic()
		topic.Topic = "t"
		for _, number := range partitions {
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.PartitionMaxBytes = number, 1<<20
			topic.Partitions = append(topic.Partitions, p)
		}
		if len(partitions) > 0 {
			r.Topics = append(r.Topics, topic)
		}
		return roundTrip(t, c, r, &kmsg.FetchResponse{})
	}
	first := fetch(0, 0, 0, 2)
	require.NotZero(t, first.SessionID)
	require.Len(t, first.Topics[0].Partitions, 2)
	require.Empty(t, fetch(first.SessionID, 1).Topics, "nothing has changed")

	roundTrip(t, f.dial(t), produceRequest("a"), &kmsg.ProduceResponse{})
	changed := fetch(first.SessionID, 2)
	require.Len(t, changed.Topics[0].Partitions, 1)
	require.NotEmpty(t, changed.Topics[0].Partitions[0].RecordBatches)

	require.Equal(t, codeInvalidSessionEpoch, fetch(first.SessionID, 9).ErrorCode)
	require.Equal(t, codeFetchSessionNotFound, fetch(first.SessionID+1, 1).ErrorCode)
	require.Zero(t, fetch(first.SessionID, -1, 0).SessionID)
	require.Equal(t, codeFetchSessionNotFound, fetch(first.SessionID, 3).ErrorCode, "the session must be closed")
}

// A UTF-8 sequence that is split across two fields is rejected, because a shard could store neither field.
func TestJoinRejectsSplitUTF8(t *testing.T) {
	f := newFixture(t)
	f.Shards[f.Coordinator(t, "g")].LeaderID = "n1/r"
	instance := "\xc3"
	r := kmsg.NewPtrJoinGroupRequest()
	r.Version, r.Group, r.SessionTimeoutMillis, r.InstanceID, r.ProtocolType = 5, "g", 10_000, &instance, "\xa9"
	require.Equal(t, codeInvalidRequest, roundTrip(t, f.dial(t), r, &kmsg.JoinGroupResponse{}).ErrorCode)
}

// An error message that quotes a long string may exceed the protocol's string limit. That closes the connection and
// must not crash the node.
func TestOversizedResponseStringClosesConnection(t *testing.T) {
	f := newFixture(t)
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	f.apis[kmsg.IncrementalAlterConfigs] = newAPI(0, 1, func(*requestContext, context.Context, *kmsg.IncrementalAlterConfigsRequest) (kmsg.Response, error) {
		long := kmsg.IncrementalAlterConfigsResponseResource{ErrorMessage: new(strings.Repeat("x", math.MaxInt16+1))}
		return &kmsg.IncrementalAlterConfigsResponse{Resources: []kmsg.IncrementalAlterConfigsResponseResource{long}}, nil
	})
	c := f.dial(t)
	_, err := c.Write(encodeRequest(r, 1))
	require.NoError(t, err)
	n, _ := io.Copy(io.Discard, c)
	require.Zero(t, n)
	require.Eventually(t, func() bool { return strings.Contains(f.log.String(), "IncrementalAlterConfigs") }, 5*time.Second, time.Millisecond, f.log)
}

// Parsing the header and decoding the body never panic.
func FuzzRequest(f *testing.F) {
	f.Add(encodeRequest(kmsg.NewPtrMetadataRequest(), 1)[4:])
	f.Add(encodeRequest(produceRequest("a"), 1)[4:])
	f.Add([]byte{0, 3, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff})
	table := apis()
	f.Fuzz(func(_ *testing.T, b []byte) {
		var r request
		if len(b) < 8 || r.parse(b) != nil {
			return
		}
		if a, ok := table[r.key]; ok && r.version >= a.min && r.version <= a.max {
			req := r.key.Request()
			req.SetVersion(r.version)
			_ = req.ReadFrom(r.body) // it must not panic
		}
	})
}

func TestFetchSessionMemoryIsLimited(t *testing.T) {
	s, r := newSessionCache(), kmsg.NewPtrFetchRequest()
	for r.SessionEpoch = 0; ; r.SessionEpoch++ {
		r.Topics = []kmsg.FetchRequestTopic{{Topic: strings.Repeat("x", 1<<20), Partitions: []kmsg.FetchRequestTopicPartition{{Partition: r.SessionEpoch}}}}
		ss, code := s.apply(r)
		if code == codeFetchSessionNotFound {
			break
		}
		require.Less(t, int(r.SessionEpoch), maxSessionBytes>>20)
		r.SessionID = ss.id
	}
	require.Zero(t, s.bytes)
}

func TestErrorsHideInternalDetails(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_ChangeAccess{ChangeAccess: &metav1.ChangeAccess{
		Mode: string(access.Enforce), AddAcls: access.ACLsToProto([]access.ACL{{User: access.Anonymous, Host: "*", Type: access.Topics, Name: "t", Operation: access.Create}}),
	}}})
	f.Meta.Down = fmt.Errorf("%w: dial 192.0.2.1:7000", metadata.ErrNoLeader)
	r := kmsg.NewPtrCreateTopicsRequest()
	r.Version, r.TimeoutMillis, r.Topics = 5, 1000, []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: -1}}
	require.Equal(t, "no leader is available; nothing was written", *roundTrip(t, f.dial(t), r, &kmsg.CreateTopicsResponse{}).Topics[0].ErrorMessage)
}
