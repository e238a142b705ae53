package routing_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/raftlog"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

var update = flag.Bool("update", false, "rewrite the expected output of the transcripts")

// TestRetryTranscripts runs testdata/retry.txt, which lists the results of a request's attempts and its final outcome.
func TestRetryTranscripts(t *testing.T) {
	const file = "testdata/retry.txt"
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	var out []string
	for block := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		in, _, ok := strings.Cut(block+"\n", "\n----\n")
		require.True(t, ok, block)
		var got string
		synctest.Test(t, func(t *testing.T) { got = runTranscript(t, in) })
		out = append(out, in+"\n----\n"+got)
	}
	got := strings.Join(out, "\n\n") + "\n"
	if *update {
		require.NoError(t, os.WriteFile(file, []byte(got), 0o600))
	}
	require.Equal(t, string(text), got)
}

// runTranscript runs one request. The last response repeats until the caller's deadline of one second.
func runTranscript(t *testing.T, in string) string {
	t.Helper()
	var call routing.Call
	var responses []string
	for line := range strings.SplitSeq(in, "\n") {
		switch {
		case strings.HasPrefix(line, "#"):
		case line == "write with a producer id", line == "read":
			call.Idempotent = true
		case line == "write":
		default:
			responses = append(responses, line)
		}
	}
	f := brokertest.NewCluster(t, true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var out strings.Builder
	attempts := 0
	err := f.Router.OnLeader(ctx, call, func(_ context.Context, to routing.Target) error {
		response := responses[min(attempts, len(responses)-1)]
		attempts++
		if attempts <= len(responses) {
			fmt.Fprintf(&out, "%s: %s\n", to.NodeID, response)
		}
		if response == "ok" {
			return nil
		}
		name, leader, _ := strings.Cut(response, " ")
		n, ok := streamhousev1.ErrorReason_value["ERROR_REASON_"+name]
		require.True(t, ok, name)
		return &reason.Error{Reason: reason.Reason(n), Message: name, Metadata: map[string]string{"leader": leader}}
	})
	if attempts > len(responses) {
		out.WriteString("... until the deadline\n")
	}
	if err == nil {
		out.WriteString("=> ok")
	} else {
		out.WriteString("=> " + reason.Of(err).Reason.String())
	}
	return out.String()
}

// A request that waits for a leader resumes as soon as the local replica knows the new one.
func TestRequestResumesWithNewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		s := f.Shards[1]
		leader := s.LeaderID
		for _, outage := range []time.Duration{60 * time.Millisecond, 170 * time.Millisecond, 333 * time.Millisecond} {
			s.Set(func() { s.LeaderID = "" })
			time.AfterFunc(outage, func() { s.Set(func() { s.LeaderID = leader }) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			started := time.Now()
			require.NoError(t, f.Router.OnLeader(ctx, routing.Call{Shard: 1}, func(context.Context, routing.Target) error { return nil }))
			require.LessOrEqual(t, time.Since(started), outage+5*time.Millisecond)
			cancel()
		}
	})
}

func TestOnLeaderStopsWhenCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, true)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		err := f.Router.OnLeader(ctx, routing.Call{}, func(context.Context, routing.Target) error { return routing.NoLeader(0, nil) })
		brokertest.RequireReason(t, reason.NoLeader, err)
		require.True(t, reason.IsOutage(err))

		// A long poll that has found the leader after an election is no longer waiting for it.
		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Minute, cancel)
		elected := time.Now().Add(time.Second)
		err = f.Router.OnLeader(ctx, routing.Call{}, func(ctx context.Context, _ routing.Target) error {
			if time.Now().Before(elected) {
				return routing.NoLeader(0, nil)
			}
			<-ctx.Done()
			return ctx.Err()
		})
		brokertest.RequireReason(t, reason.Canceled, err)
		require.False(t, reason.IsOutage(err))
	})
}

// Without a local replica, the router searches for the leader and caches the result until a request to that leader
// fails.
func TestFindLeaderWithoutReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := brokertest.NewCluster(t, false)
		var fail error
		leader := func() (nodeID string, err error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			defer cancel()
			err = f.Router.OnLeader(ctx, routing.Call{Shard: 1}, func(_ context.Context, to routing.Target) error {
				nodeID = to.NodeID
				return fail
			})
			return nodeID, err
		}
		for range 2 {
			nodeID, err := leader()
			require.NoError(t, err)
			require.Equal(t, "n2", nodeID)
			require.Equal(t, 1, f.Peers["n2"].Count("GetReplica"), "the leader is cached")
		}
		fail = &shard.NotLeaderError{}
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "" })
		_, err := leader()
		brokertest.RequireReason(t, reason.NoLeader, err)
		for range 2 {
			_, err = leader()
			brokertest.RequireReason(t, reason.NoLeader, err)
			require.Equal(t, 2, f.Peers["n2"].Count("GetReplica"), "a failed search is not repeated immediately")
		}
		fail = nil
		f.Shards[1].Set(func() { f.Shards[1].LeaderID = "n3/r" })
		require.NoError(t, pause.For(t.Context(), 50*time.Millisecond))
		nodeID, err := leader()
		require.NoError(t, err)
		require.Equal(t, "n3", nodeID)
	})
}

// Errors that declare no reason are classified in internal/reason, and are not covered here.
func TestErrorsHaveReasons(t *testing.T) {
	corruptObject := &segment.CorruptError{Object: "c1/00/1/x.seg"}
	tests := []struct {
		name string
		err  error
		want reason.Reason
	}{
		{"rejection", &fsm.Rejection{Reason: reason.TopicExists}, reason.TopicExists},
		{"not leader", fmt.Errorf("x: %w", &shard.NotLeaderError{}), reason.NotLeader},
		{"unknown outcome takes precedence over not leader", errors.Join(shard.ErrUnknownOutcome, &shard.NotLeaderError{}), reason.OutcomeUnknown},
		{"unknown outcome takes precedence over deadline", errors.Join(shard.ErrUnknownOutcome, context.DeadlineExceeded), reason.OutcomeUnknown},
		{"not ready", shard.ErrNotReady, reason.ReplicaNotReady},
		{"log full", fmt.Errorf("%w: 1 of 2", shard.ErrLogFull), reason.LogFull},
		{"disk full", shard.ErrDiskFull, reason.DiskFull},
		{"too many offsets", group.ErrTooManyOffsets, reason.CoordinatorFull},
		{"feature level", fmt.Errorf("%w: x", group.ErrFeatureLevel), reason.FeatureLevelTooLow},
		{"too many groups", group.ErrTooManyGroups, reason.CoordinatorFull},
		{"too many members", group.ErrTooManyMembers, reason.CoordinatorFull},
		{"too many topics", group.ErrTooManyTopics, reason.CoordinatorFull},
		{"closed", shard.ErrClosed, reason.ShuttingDown},
		{"unknown member", group.ErrUnknownMember, reason.UnknownMember},
		{"fenced member", group.ErrFencedEpoch, reason.FencedMemberEpoch},
		{"instance in use", group.ErrInstanceInUse, reason.InstanceIDInUse},
		{"not owned", group.ErrNotOwned, reason.PartitionNotOwned},
		{"stale commit", group.ErrStaleCommit, reason.StaleCommit},
		{"group full", group.ErrFull, reason.GroupFull},
		{"group not empty", group.ErrNotEmpty, reason.GroupNotEmpty},
		{"no group", group.ErrNoGroup, reason.GroupNotFound},
		{"partition deleted", group.ErrPartitionDeleted, reason.PartitionNotFound},
		{"metadata outcome unknown", fmt.Errorf("%w: %w", metadata.ErrOutcomeUnknown, context.DeadlineExceeded), reason.OutcomeUnknown},
		{"metadata without leader", fmt.Errorf("%w: %w", metadata.ErrNoLeader, context.DeadlineExceeded), reason.NoLeader},
		{"metadata not leader", metadata.ErrNotLeader, reason.NotLeader},
		{"metadata closed", metadata.ErrClosed, reason.ShuttingDown},
		{"Raft group not leader", fmt.Errorf("x: %w", replica.ErrNotLeader), reason.NotLeader},
		{"Raft group without the voter", replica.ErrNoServer, reason.ReplicaNotReady},
		{"Raft group changed", replica.ErrStale, reason.ReplicaNotReady},
		{"corrupt log", &raftlog.CorruptError{File: "f"}, reason.CorruptData},
		{"bad command", metadata.ErrBadCommand, reason.InvalidField},
		{"corrupt object", fmt.Errorf("x: %w", corruptObject), reason.CorruptData},
		{"missing object", object.ErrNotFound, reason.CorruptData},
		{"store unavailable", object.ErrUnavailable, reason.ObjectStoreUnavailable},
		{"store denies access", object.ErrDenied, reason.ObjectStoreUnavailable},
		{"corrupt batch", record.ErrCorrupt, reason.CorruptBatch},
		{"short batch", record.ErrTruncated, reason.CorruptBatch},
		{"large record", record.ErrTooLarge, reason.RecordTooLarge},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			brokertest.RequireReason(t, tt.want, tt.err)
		})
	}
	require.Equal(t, corruptObject.Object, reason.Of(corruptObject).Metadata["object"])
}
