package kafka_test

import (
	"io"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const closedConnectionsMetric = "streamhouse_transaction_connections_closed_total"

// startSingleNode starts a cluster of one node, whose coordinators never move, and returns its Kafka address.
func startSingleNode(t *testing.T, flags map[string]string) (*harness.Cluster, string) {
	t.Helper()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: flags})
	addr := c.ListenKafka()[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	return c, addr
}

// handshake opens a connection and, like every client, exchanges ApiVersions on it.
func handshake(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", addr, syncTimeout)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = roundTrip(conn, kmsg.NewPtrApiVersionsRequest())
	require.NoError(t, err)
	return conn
}

func requireSuccess(t *testing.T, conn net.Conn, req kmsg.Request) {
	t.Helper()
	res, err := roundTrip(conn, req)
	require.NoError(t, err)
	require.Equal(t, "NONE", codeName(firstCode(res)))
}

// A request of the first transaction protocol that arrives on an abandoned connection is not executed (KAFKA-17754).
func TestConnectionRule(t *testing.T) {
	t.Parallel()
	c, addr := startSingleNode(t, nil)
	for name, delayed := range map[string]func(*session) kmsg.Request{
		"EndTxn":             func(s *session) kmsg.Request { return s.endRequest(true) },
		"AddPartitionsToTxn": func(s *session) kmsg.Request { return s.addPartitionsRequest(0) },
		"AddOffsetsToTxn":    (*session).addGroupRequest,
		"TxnOffsetCommit":    func(s *session) kmsg.Request { return s.commitOffsetRequest(1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSession(t, addr, name, v1Versions)
			s.must(s.init())
			abandoned := handshake(t, addr)
			for offset := range int64(2) {
				s.must(s.addGroup())
				s.must(s.commitOffset(offset + 1))
				if offset == 0 {
					s.must(s.end(true))
				}
			}
			before := c.MustSum(closedConnectionsMetric, nil)
			_, err := roundTrip(abandoned, delayed(s))
			require.ErrorIs(t, err, io.EOF, "the node must close the connection without a response")
			require.InDelta(t, before+1, c.MustSum(closedConnectionsMetric, nil), 0)
			state := s.describe()
			require.Equal(t, "Ongoing", state.State)
			require.Empty(t, state.Topics)
			s.must(s.end(true))
			require.EqualValues(t, 2, s.stableOffset())
		})
	}
	t.Run("InitProducerId takes over", func(t *testing.T) {
		s := newSession(t, addr, "takeover", v1Versions)
		older := handshake(t, addr)
		s.must(s.init())
		s.begin()
		requireSuccess(t, older, s.initRequest(-1, -1))
		s.epoch++
		requireSuccess(t, older, s.addPartitionsRequest(0))
		requireSuccess(t, older, s.endRequest(true))
	})
	t.Run("the second protocol is exempt", func(t *testing.T) {
		s := newSession(t, addr, "exempt", v2Versions)
		older := handshake(t, addr)
		s.must(s.init())
		s.must(s.commitOffset(1))
		requireSuccess(t, older, s.commitOffsetRequest(2))
		requireSuccess(t, older, s.endRequest(true))
		require.EqualValues(t, 2, s.stableOffset())
	})
}

func TestTransactionSettings(t *testing.T) {
	t.Parallel()
	_, addr := startSingleNode(t, map[string]string{"transaction-connection-rule": "false", "transaction-max-timeout": "10m"})
	s := newSession(t, addr, "settings", v1Versions)
	older := handshake(t, addr)
	s.timeoutMs = 600_001
	require.Equal(t, "INVALID_TRANSACTION_TIMEOUT", s.init())
	s.timeoutMs = 600_000
	s.must(s.init())
	s.begin()
	requireSuccess(t, older, s.endRequest(true))
}

// Like KafkaJS, this client keeps one connection to each node, looks up the coordinator before every request, and cannot
// continue after a disconnect. The leadership visits every node and returns to the first.
func TestClientThatNeverReconnectsSurvivesLeaderTransfers(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"shards": "1"}})
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	conns := make(map[string]net.Conn)
	for _, addr := range addrs {
		conns[addr] = handshake(t, addr)
	}
	s := newSession(t, addrs[0], "steady", oldestVersions)
	send := func(req kmsg.Request) (res kmsg.Response) {
		s.await(kmsg.NameForKey(req.Key()), func() bool {
			var err error
			res, err = roundTrip(conns[s.coordinator()], req)
			require.NoError(t, err)
			return firstCode(res) == 0
		})
		return res
	}
	s.await("feature level 13", func() bool { // only then is a long id accepted
		long := *s
		long.name = strings.Repeat("x", 1<<15-1)
		return !slices.ContainsFunc(addrs, func(addr string) bool {
			return codeName(firstCode(request(t, addr, long.initRequest(-1, -1)))) == "INVALID_REQUEST"
		})
	})
	producer := send(s.initRequest(-1, -1)).(*kmsg.InitProducerIDResponse)
	s.producerID, s.epoch = producer.ProducerID, producer.ProducerEpoch
	for offset := range int64(len(addrs) + 1) {
		send(s.addGroupRequest())
		send(s.commitOffsetRequest(offset))
		new(cluster{Cluster: c}).transferShard(t)
		if offset%2 == 0 {
			send(s.commitOffsetRequest(offset))
		}
		send(s.endRequest(true))
	}
	require.EqualValues(t, len(addrs), s.stableOffset())
}
