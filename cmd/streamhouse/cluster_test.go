package main

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

func TestCordon(t *testing.T) {
	s := newParallelShell(t)
	require.Equal(t, result{exitOK, "", "n2 is cordoned and leads nothing\n"}, s.run("", "cluster", "cordon", "n2", "--wait"))
	require.Regexp(t, `(?m)^Cordoned +n2$`, s.run("", "cluster", "status").stdout)
	require.Equal(t, "n2 can lead again\n", s.run("", "cluster", "uncordon", "n2").stderr)
	require.Equal(t, "n2 was not cordoned; nothing changed\n", s.run("", "cluster", "uncordon", "n2").stderr)
	require.Contains(t, s.run("", "cluster", "cordon", "n9").stderr, "NODE_NOT_FOUND")
}

func TestWaitingDrainNoticesAnUndrain(t *testing.T) {
	s := newParallelShell(t)
	done := make(chan result, 1)
	go func() { done <- s.run("", "cluster", "drain", "n1", "--wait", "--timeout", "1m") }()
	require.Eventually(t, func() bool {
		return s.run("", "cluster", "undrain", "n1").stderr == "n1 is active again\n" || len(done) > 0
	},
		time.Minute, 10*time.Millisecond)
	r := <-done
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "the drain of n1 was canceled by another request")
}

func TestWaitNamesWhatRemainsIfItsLastRequestTimesOut(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		var requests atomic.Int32
		s.node.Before = func(method string) error {
			if method == "GetClusterStatus" && requests.Add(1) > 2 {
				<-t.Context().Done()
			}
			return nil
		}
		r := s.run("", "cluster", "drain", "n1", "--wait", "--timeout", "5s")
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "continues in the background: the node still has 1 replica")
		require.Greater(t, requests.Load(), int32(2))
	})
}

func TestInterruptedWaitIsNotATimeout(t *testing.T) {
	for _, command := range []string{"cluster drain n1 --wait", "cluster status --wait ok"} {
		s := newShell(t)
		ctx, interrupt := context.WithCancel(t.Context())
		s.node.Before = func(method string) error {
			if method == "GetClusterStatus" {
				// The interrupt normally arrives between two polls, but the result must be the same at any time.
				time.AfterFunc(statusPollInterval/2, interrupt)
			}
			return nil
		}
		r := runWith(ctx, strings.Fields(command)...)
		require.Equal(t, exitInterrupted, r.code, "%s: %s", command, r.stderr)
	}
}

// reconnectingNode is the node n2. It lists only the given member, and its first status is outdated.
type reconnectingNode struct {
	streamhousev1.UnimplementedClusterServiceServer

	member   string
	requests atomic.Int32
}

func (n *reconnectingNode) GetClusterStatus(context.Context, *streamhousev1.GetClusterStatusRequest) (*streamhousev1.GetClusterStatusResponse, error) {
	return &streamhousev1.GetClusterStatusResponse{
		NodeId: "n2", Outdated: n.requests.Add(1) == 1, Nodes: []*streamhousev1.NodeStatus{{NodeId: n.member, MetadataRole: "voter"}},
		MetadataVoters: 1, Shards: []*streamhousev1.ShardStatus{{}},
	}, nil
}

func TestWaitAcceptsOutdatedStatusOnlyFromRemovedNode(t *testing.T) {
	t.Parallel()
	removal := func(id string) func(*client.Admin) error {
		return func(a *client.Admin) error { return waitStatus(t.Context(), a, "decommission", id, isRemoved) }
	}
	drain := func(a *client.Admin) error {
		return waitStatus(t.Context(), a, "drain", "n2", func(client.Cluster, string) bool { return true })
	}
	await := func(remaining func(client.Cluster) string) func(*client.Admin) error {
		return func(a *client.Admin) error { return awaitCluster(t.Context(), a, "the change", nil, remaining) }
	}
	for name, tc := range map[string]struct {
		member   string
		wait     func(*client.Admin) error
		requests int32
	}{
		"removal of another node":  {"n2", removal("n4"), 2},
		"its own removal":          {"n1", removal("n2"), 1},
		"shrink to itself":         {"n2", await(remainingShrink("n2")), 2},
		"shrink to another node":   {"n1", await(remainingShrink("n1")), 1},
		"its own drain":            {"n2", drain, 2},
		"shards after its removal": {"n1", await(remainingShardChange(1)), 2},
	} {
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		require.NoError(t, err)
		server, node := grpc.NewServer(), &reconnectingNode{member: tc.member}
		streamhousev1.RegisterClusterServiceServer(server, node)
		go func() { _ = server.Serve(l) }()
		t.Cleanup(server.Stop)
		c, err := client.New(client.Config{Addrs: []string{l.Addr().String()}})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })

		require.NoError(t, tc.wait(client.NewAdmin(c)), name)
		require.Equal(t, tc.requests, node.requests.Load(), name)
	}
}
