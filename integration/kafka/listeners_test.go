package kafka_test

import (
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// The nodes run in three zones with automatic topic creation disabled. Each node has two listeners, and the external
// one advertises an address other than the one that it listens on.
func TestListenersZonesAndProduceOptions(t *testing.T) {
	t.Parallel()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"kafka-partitions": "0", "shards": "1"}})}
	var external []string
	for i, n := range c.Nodes {
		c.addrs, external = append(c.addrs, harness.FreeAddr(t)), append(external, harness.FreeAddr(t))
		n.SetFlag("kafka-addr", "internal="+c.addrs[i]+",external="+external[i])
		n.SetFlag("kafka-advertise", fmt.Sprintf("external=logs-%d.example:9093", i+1))
		n.SetFlag("zone", fmt.Sprintf("z%d", i+1))
	}
	c.Start()
	c.WaitInSync(syncTimeout)
	metadata := func(addr string, topic *string) *kmsg.MetadataResponse {
		r := kmsg.NewPtrMetadataRequest()
		r.Version, r.AllowAutoTopicCreation = 9, true
		if topic != nil {
			r.Topics = []kmsg.MetadataRequestTopic{{Topic: topic}}
		}
		return request(t, addr, r).(*kmsg.MetadataResponse)
	}

	t.Run("listeners", func(t *testing.T) {
		for i, addr := range c.addrs {
			require.Equal(t, c.addrs[i], brokerAddr(metadata(addr, nil), i))
			require.Equal(t, fmt.Sprintf("logs-%d.example:9093", i+1), brokerAddr(metadata(external[i], nil), i))
		}
	})
	t.Run("no automatic topics", func(t *testing.T) {
		missing := "missing"
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, metadata(c.addrs[0], &missing).Topics[0].ErrorCode)
		require.Empty(t, metadata(c.addrs[0], nil).Topics, "there must be no internal offsets topic either")
	})
	newTopic(t, c.addrs[0], "t", 1)
	leader := leaderOf(t, c.addrs[0], "t")
	write := produce(0, batch(nil))("t").(*kmsg.ProduceRequest)
	write.Version = 9
	require.Zero(t, request(t, leader, write).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode)
	t.Run("the nearest replica", func(t *testing.T) {
		read := fetch(0, 0)("t").(*kmsg.FetchRequest)
		read.Version = 11
		for i, addr := range c.addrs {
			read.Rack = fmt.Sprintf("z%d", i+1)
			fetched := request(t, leader, read).(*kmsg.FetchResponse).Topics[0].Partitions[0]
			if addr == leader {
				require.NotEmpty(t, fetched.RecordBatches)
				continue
			}
			require.Eventually(t, func() bool { // the leader redirects only to a follower that is in sync
				fetched = request(t, leader, read).(*kmsg.FetchResponse).Topics[0].Partitions[0]
				return fetched.PreferredReadReplica >= 0
			}, syncTimeout, 10*time.Millisecond)
			require.Empty(t, fetched.RecordBatches)
			require.Equal(t, metadata(leader, nil).Brokers[i].NodeID, fetched.PreferredReadReplica)
			beyond := fetch(0, 100)("t").(*kmsg.FetchRequest)
			beyond.Version, beyond.Rack = 11, read.Rack
			for _, to := range []string{leader, addr} { // both must return the error, or the client would bounce between them forever
				require.Equal(t, kerr.OffsetOutOfRange.Code, request(t, to, beyond).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode)
			}
			read.MaxWaitMillis = 1000
			require.Eventually(t, func() bool { // the follower may lag briefly
				return len(request(t, addr, read).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches) > 0
			}, 10*time.Second, 10*time.Millisecond)
		}
	})
	t.Run("acks=0", func(t *testing.T) {
		conn, err := net.DialTimeout("tcp", leader, 10*time.Second)
		require.NoError(t, err)
		defer func() { _ = conn.Close() }()
		require.NoError(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
		unacked := *write
		unacked.Acks = 0
		good := frame(&unacked)
		unacked.Topics = produce(7, batch(nil))("t").(*kmsg.ProduceRequest).Topics
		_, err = conn.Write(append(good, frame(&unacked)...))
		require.NoError(t, err)
		got, err := io.ReadAll(conn)
		require.NoError(t, err, "the node must close the connection after a write to an unknown partition")
		require.Empty(t, got)
		end := listOffsets(-1)("t")
		end.SetVersion(5)
		require.EqualValues(t, 2, request(t, leader, end).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset)
	})
}

// brokerAddr returns the address of the broker at index i in a metadata response, or "" if there is none.
func brokerAddr(r *kmsg.MetadataResponse, i int) string {
	if i >= len(r.Brokers) {
		return ""
	}
	return hostPort(r.Brokers[i].Host, r.Brokers[i].Port)
}
