package kafka_test

import (
	"encoding/binary"
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// frame returns the wire encoding of a request.
func frame(req kmsg.Request) []byte { return frameAs("test", req) }

func frameAs(clientID string, req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, req, 7)
}

// request sends a request on a new connection and returns the response.
func request(t *testing.T, addr string, req kmsg.Request) kmsg.Response {
	t.Helper()
	c, err := net.DialTimeout("tcp", addr, 10*time.Second)
	require.NoError(t, err)
	defer func() { _ = c.Close() }()
	res, err := roundTrip(c, req)
	require.NoError(t, err, "%T", req)
	return res
}

// roundTrip sends a request on an open connection and reads its response.
func roundTrip(c net.Conn, req kmsg.Request) (kmsg.Response, error) {
	return roundTripAs(c, "test", req)
}

// roundTripAs is like roundTrip with the given client id.
func roundTripAs(c net.Conn, clientID string, req kmsg.Request) (kmsg.Response, error) {
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		return nil, err
	}
	if _, err := c.Write(frameAs(clientID, req)); err != nil {
		return nil, err
	}
	head := make([]byte, 4)
	if _, err := io.ReadFull(c, head); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(head))
	if _, err := io.ReadFull(c, body); err != nil {
		return nil, err
	}
	res := req.ResponseKind()
	body = body[4:]
	if res.IsFlexible() && res.Key() != 18 {
		body = body[1:]
	}
	return res, res.ReadFrom(body)
}

// versionsOf returns the newest version that a node supports for each API key.
func versionsOf(t *testing.T, addr string) map[int16]int16 {
	t.Helper()
	out := make(map[int16]int16)
	for _, k := range request(t, addr, kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		out[k.ApiKey] = k.MaxVersion
	}
	return out
}

// commonVersions returns, for each API key, the newest version that both a and b support.
func commonVersions(a, b map[int16]int16) map[int16]int16 {
	out := make(map[int16]int16)
	for key, version := range a {
		if other, ok := b[key]; ok {
			out[key] = min(version, other)
		}
	}
	return out
}

func hostPort(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }

// topicID returns a topic's id, which newer request versions use instead of its name.
func topicID(t *testing.T, addr, topic string) [16]byte {
	t.Helper()
	r := kmsg.NewPtrMetadataRequest()
	r.Version, r.Topics = 10, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	return request(t, addr, r).(*kmsg.MetadataResponse).Topics[0].TopicID
}

// leaderOf waits until the node at addr knows the leader of a topic's partition 0, and returns the leader's address.
func leaderOf(t *testing.T, addr, topic string) string {
	t.Helper()
	r := kmsg.NewPtrMetadataRequest()
	r.Version, r.Topics = 9, []kmsg.MetadataRequestTopic{{Topic: &topic}}
	var leader string
	require.Eventually(t, func() bool {
		res := request(t, addr, r).(*kmsg.MetadataResponse)
		for _, b := range res.Brokers {
			if p := res.Topics[0].Partitions; len(p) > 0 && b.NodeID == p[0].Leader {
				leader = hostPort(b.Host, b.Port)
			}
		}
		return leader != ""
	}, 30*time.Second, 100*time.Millisecond)
	return leader
}

// coordinatorOf waits until a group's coordinator is ready, and returns its address.
func coordinatorOf(t *testing.T, addr, group string) string {
	t.Helper()
	r := kmsg.NewPtrFindCoordinatorRequest()
	r.Version, r.CoordinatorKey = 3, group
	var res *kmsg.FindCoordinatorResponse
	require.Eventually(t, func() bool {
		res = request(t, addr, r).(*kmsg.FindCoordinatorResponse)
		return res.ErrorCode == 0
	}, 60*time.Second, 200*time.Millisecond)
	addr = hostPort(res.Host, res.Port)
	probe := kmsg.NewPtrOffsetFetchRequest()
	probe.Version, probe.Group = 7, group
	require.Eventually(t, func() bool {
		return request(t, addr, probe).(*kmsg.OffsetFetchResponse).ErrorCode == 0
	}, 60*time.Second, 200*time.Millisecond, "the coordinator did not finish loading its groups")
	return addr
}

// newTopic creates a topic and returns its id.
func newTopic(t *testing.T, addr, name string, partitions int32) [16]byte {
	t.Helper()
	req := createTopic("", partitions)(name)
	req.SetVersion(7)
	res := request(t, addr, req).(*kmsg.CreateTopicsResponse)
	require.Zero(t, res.Topics[0].ErrorCode)
	return res.Topics[0].TopicID
}
