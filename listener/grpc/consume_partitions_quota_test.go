package grpc

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// The quota of limitConsumers allows two of the records of fillForQuota per second.
const quotaBytesPerSecond, quotaSeconds = 2000, 100

func (n *streamNode) limitConsumers(t *testing.T) {
	t.Helper()
	n.Meta.FinishUpgrade(t)
	quotas := []access.Quota{{User: access.DefaultUser, Kind: access.ConsumeBytes, PerSecond: quotaBytesPerSecond}}
	require.NoError(t, n.broker.Auth().Admin().SetQuotas(auth.WithCall(t.Context(), auth.SocketCaller(), ""), quotas))
}

// fillForQuota stores quotaSeconds records in each partition, and returns cursors that read one at a time.
func (n *streamNode) fillForQuota(t *testing.T, partitions int) []*streamhousev1.Cursor {
	t.Helper()
	open := cursors(partitions)
	for partition, c := range open {
		c.MaxBytes = 1
		for range quotaSeconds {
			n.store(t, partition, strings.Repeat("v", quotaBytesPerSecond/2))
		}
	}
	return open
}

// uploadForQuota moves the records of the cursors' partitions to the object store.
func (n *streamNode) uploadForQuota(t *testing.T, open []*streamhousev1.Cursor) {
	t.Helper()
	for _, c := range open {
		n.UploadAs(t, strconv.Itoa(int(c.GetPartition())), n.topic.PartitionIDs[c.GetPartition()], quotaSeconds)
		for _, s := range n.Shards {
			s.Set(func() { clear(s.LocalLogStart) }) // It applies to all partitions.
		}
	}
}

// startOtherReaders starts readers of partition 0, and returns the number of their responses.
func (n *streamNode) startOtherReaders(t *testing.T, readers int) *atomic.Int32 {
	t.Helper()
	var responses atomic.Int32
	for range readers {
		rpc, err := n.client.ConsumeStream(t.Context(), &streamhousev1.ConsumeStreamRequest{Topic: "t", MaxBytes: 1})
		require.NoError(t, err)
		go func() {
			for _, err := rpc.Recv(); err == nil; _, err = rpc.Recv() {
				responses.Add(1)
			}
		}()
	}
	synctest.Wait()
	return &responses
}

// Readers that wait for each other's charges keep their user in debt all the time.
func TestStreamSharesAQuotaWithOtherReaders(t *testing.T) {
	for _, tc := range []struct{ partitions, others int }{{1, 2}, {8, 2}, {8, 0}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newStreamNode(t, true, uint32(tc.partitions), Config{})
				n.limitConsumers(t)
				open := n.fillForQuota(t, tc.partitions)
				others := n.startOtherReaders(t, tc.others)
				s := n.open(t, &partitionsRequest{Open: open})
				require.LessOrEqual(t, len(s.within(instantly)), 4, "a burst of two records, the next one, and an overdraft")

				responses, turns := s.within(quotaSeconds*time.Second), make([]int, tc.partitions)
				for _, res := range responses {
					turns[res.GetPartition()]++
				}
				require.InEpsilon(t, 2*quotaSeconds, len(responses)+int(others.Load()), 0.1, "all responses")
				require.Greater(t, len(responses), quotaSeconds/(tc.others+1), "half of an equal share")
				require.GreaterOrEqual(t, slices.Min(turns), len(responses)/tc.partitions/4, "the turns of the partitions: %v", turns)
			})
		})
	}
}

// The test charges the quota itself, because the charges of other readers would depend on the scheduler.
func TestThrottledCursorKeepsItsTurnWithoutCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, true, 2, Config{})
		n.limitConsumers(t)
		open := n.fillForQuota(t, 2)
		charge := func(seconds int) {
			n.broker.Auth().Charge(t.Context(), access.ConsumeBytes, seconds*quotaBytesPerSecond)
		}
		s := n.open(t, &partitionsRequest{Options: &partitionsOptions{WindowBytes: 1}})
		s.expect(instantly) // The stream is admitted before there is a debt.

		charge(2) // The burst covers one second.
		s.send(&partitionsRequest{Open: open}).expect(500 * time.Millisecond)
		charge(1) // Both reads are now dropped for the quota.
		first := s.within(4 * time.Second)
		require.Len(t, first, 1, "the first response uses all credit")

		charge(2)
		s.send(&partitionsRequest{CreditBytes: first[0].GetUsedBytes()}).expect(500 * time.Millisecond)
		charge(10) // Only a cursor that has kept its turn can send now.
		second := s.within(time.Second)
		require.Len(t, second, 1)
		require.NotEqual(t, first[0].GetCursorId(), second[0].GetCursorId())
	})
}

func (n *streamNode) historyReads() (reads int) {
	n.History.Set(func() { reads = n.History.Reads })
	return reads
}

// Every worker reads when the debt is paid, but only one of them may send.
func TestThrottledStreamRepeatsFewReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, false, 40, Config{})
		n.limitConsumers(t)
		open := n.fillForQuota(t, 40)
		n.uploadForQuota(t, open)
		responses := n.open(t, &partitionsRequest{Open: open}).within(quotaSeconds * time.Second)
		require.InEpsilon(t, 2*quotaSeconds, len(responses), 0.1)
		reads := n.historyReads()
		require.GreaterOrEqual(t, reads, len(responses))
		require.LessOrEqual(t, reads, 2*len(responses)+len(open), "each response is read at most twice")
	})
}

func TestHungObjectStoreLeavesTheOthersOfAUserInDebt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newStreamNode(t, false, 40, Config{})
		n.limitConsumers(t)
		open := n.fillForQuota(t, 40)
		n.uploadForQuota(t, open[1:])
		n.startOtherReaders(t, 2)
		options := &partitionsOptions{ReadTimeout: durationpb.New(time.Minute)}
		s := n.open(t, &partitionsRequest{Options: options, Open: open[1:]})
		// After a read is dropped, the next one has the right to overdraw.
		for sent := 0; n.historyReads() <= sent; sent += len(s.within(100 * time.Millisecond)) {
			require.Less(t, sent, 10, "no read was dropped")
		}
		n.History.Set(func() { n.History.Hangs = true })
		require.NotEmpty(t, s.send(&partitionsRequest{Open: open[:1]}).within(7*time.Second), "the hung cursors share one turn")
		require.GreaterOrEqual(t, len(s.within(30*time.Second)), 10, "half of an equal share")
	})
}
