package kafka

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestStaysOpenSeesTheEndBehindPipelinedInput(t *testing.T) {
	for _, closes := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			c := newConn(&Server{}, server, "", func() {})
			time.AfterFunc(closeWait/2, func() {
				if _, _ = client.Write([]byte("next")); closes {
					_ = client.Close()
				}
			})
			require.Equal(t, !closes, c.staysOpen())
			time.AfterFunc(time.Hour, func() { _ = client.Close() })
			rest, err := io.ReadAll(c.in)
			require.NoError(t, err)
			require.Equal(t, "next", string(rest))
		})
	}
}

func TestChallengeAdmitsOnlyOffsetCommits(t *testing.T) {
	accepted := time.Now().Add(-time.Minute)
	c := &requestContext{Server: &Server{}, producer: &producerConn{}}
	c.producer.origin.Conn, c.producer.origin.SentAfter = 1, accepted
	commit := &kmsg.TxnOffsetCommitRequest{Version: maxChallengedVersion, TransactionalID: "id"}
	require.Equal(t, accepted, c.offsetCommitter(commit).Origin.SentAfter)

	c.challenge(kmsg.NewPtrTxnOffsetCommitResponse())
	require.True(t, c.offsetCommitter(commit).Origin.SentAfter.After(accepted))
	require.Equal(t, accepted, c.transactionalProducer("id", 0, 0, false).Origin.SentAfter, "a pipelined EndTxn may be as old as the connection")
}

func TestDrainingConnectionDoesNotStayOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		c := newConn(&Server{}, server, "", func() {})
		time.AfterFunc(closeWait/2, c.drain)
		require.False(t, c.staysOpen())
		require.NoError(t, client.Close())
	})
}
