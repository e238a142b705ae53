package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/node/config"
	"github.com/streamhouse/streamhouse/storage/object/s3test"
)

// A memberlist probe can keep running for a while after its node has stopped.
func TestMain(m *testing.M) {
	s3test.SetProcessCredentials()
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

const (
	waitTimeout  = 60 * time.Second
	pollInterval = 50 * time.Millisecond

	testTopic = "logs"
)

// testNode is a node started by a test.
type testNode struct {
	t      *testing.T
	cfg    config.Config
	conn   *grpc.ClientConn // to the client-facing gRPC server
	cancel context.CancelFunc
	done   chan error
}

// usedAddrs holds the addresses that freeAddr has returned.
var usedAddrs sync.Map

// freeAddr returns a loopback address that was free a moment ago and has not been returned before. Its port is below
// the ephemeral range and above the ports of the integration tests.
func freeAddr(t *testing.T) string {
	t.Helper()
	for range 1000 {
		addr := fmt.Sprintf("127.0.0.1:%d", 22000+rand.IntN(10000))
		l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", addr)
		if err != nil {
			continue
		}
		require.NoError(t, l.Close())
		if _, taken := usedAddrs.LoadOrStore(addr, true); taken {
			continue
		}
		return addr
	}
	require.Fail(t, "no free port")
	return ""
}

// testConfig returns the configuration of a node that uses the shared object store in dir.
func testConfig(t *testing.T, id, dir string, flags map[string]string) config.Config {
	t.Helper()
	all := map[string]string{
		"node-id": id, "data-dir": filepath.Join(dir, id), "log-level": "warn",
		"object-store": (&url.URL{Scheme: "file", Path: filepath.Join(dir, "objects")}).String(),
		"grpc-addr":    freeAddr(t), "http-addr": freeAddr(t), "raft-addr": freeAddr(t), "gossip-addr": freeAddr(t),
		"disk-min-free": "0", "raft-heartbeat-timeout": "500ms", "raft-election-timeout": "500ms", "raft-lease-timeout": "250ms",
		"shards": "2",
	}
	maps.Copy(all, flags)
	cfg, err := config.Load(config.Sources{Flags: all})
	require.NoError(t, err)
	return cfg
}

// startNode starts a node; it is stopped at the end of the test.
func startNode(t *testing.T, cfg config.Config, changes ...func(*Node)) *testNode {
	t.Helper()
	n, err := NewWithEnv(cfg, Env{Logs: testLog{t}})
	require.NoError(t, err)
	for _, change := range changes {
		change(n)
	}
	conn, err := grpc.NewClient(cfg.GRPCAddr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	r := &testNode{t: t, cfg: cfg, conn: conn, cancel: cancel, done: make(chan error, 1)}
	go func() { r.done <- n.Run(ctx) }()
	t.Cleanup(r.stop)
	t.Cleanup(func() { require.NoError(t, conn.Close()) })
	return r
}

// testLog writes to the test's log.
type testLog struct{ t *testing.T }

func (l testLog) Write(b []byte) (int, error) {
	_, _ = fmt.Fprint(l.t.Output(), string(b))
	return len(b), nil
}

func (r *testNode) stop() {
	if r.cancel == nil {
		return
	}
	r.cancel()
	r.cancel = nil
	select {
	case err := <-r.done:
		require.NoError(r.t, err)
	case <-time.After(waitTimeout):
		stacks := make([]byte, 1<<20)
		r.t.Errorf("node did not stop:\n%s", stacks[:runtime.Stack(stacks, true)])
	}
}

// waitExit waits for the node to exit on its own, and returns its error.
func (r *testNode) waitExit() error {
	r.t.Helper()
	select {
	case err := <-r.done:
		r.cancel()
		r.cancel = nil
		return err
	case <-time.After(waitTimeout):
		require.Fail(r.t, "the node did not exit")
		return nil
	}
}

// waitStartFailure waits for the node to exit, and requires that it never becomes ready.
func (r *testNode) waitStartFailure() error {
	r.t.Helper()
	var err error
	require.Eventually(r.t, func() bool {
		select {
		case err = <-r.done:
			return true
		default:
			code, body := r.ready()
			require.NotEqual(r.t, http.StatusOK, code, "the node became ready: %s", body)
			return false
		}
	}, waitTimeout, pollInterval, "the node did not exit")
	r.cancel()
	r.cancel = nil
	return err
}

func (r *testNode) ready() (int, string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.cfg.HTTPAddr+"/ready", nil)
	require.NoError(r.t, err)
	resp, err := (&http.Client{Transport: &http.Transport{DisableKeepAlives: true}}).Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(body)
}

func (r *testNode) waitReady() {
	r.t.Helper()
	last := ""
	ok := func() bool {
		code, body := r.ready()
		last = body
		return code == http.StatusOK
	}
	if !waitFor(ok) {
		require.Fail(r.t, "node "+r.cfg.NodeID+" is not ready", last)
	}
}

func waitFor(ok func() bool) bool {
	deadline := time.Now().Add(waitTimeout)
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for !ok() {
		if time.Now().After(deadline) {
			return false
		}
		<-ticker.C
	}
	return true
}

func (r *testNode) client() streamhousev1.StreamHouseServiceClient {
	return streamhousev1.NewStreamHouseServiceClient(r.conn)
}

func (r *testNode) callContext() context.Context {
	ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
	r.t.Cleanup(cancel)
	return ctx
}

func (r *testNode) createTopic() {
	r.t.Helper()
	_, err := r.client().CreateTopic(r.callContext(), &streamhousev1.CreateTopicRequest{Name: testTopic, Partitions: 2})
	require.NoError(r.t, err)
}

func (r *testNode) produce(value string) {
	r.t.Helper()
	client, partition := r.client(), int32(0)
	id, err := client.InitProducer(r.callContext(), &streamhousev1.InitProducerRequest{})
	require.NoError(r.t, err)
	_, err = client.Produce(r.callContext(), &streamhousev1.ProduceRequest{ // a producer id lets the node retry after an election
		Topic: testTopic, Partition: &partition, Record: &streamhousev1.Record{Value: []byte(value)},
		Producer: &streamhousev1.ProducerSequence{ProducerId: id.GetProducerId(), ProducerEpoch: id.GetProducerEpoch()},
	})
	require.NoError(r.t, err)
}

// consume reads to the end of the partition. It loops because a single read may return only some records. Only a read
// at the end confirms the high watermark with the leader.
func (r *testNode) consume() string {
	r.t.Helper()
	client := r.client()
	var values []string
	for offset := int64(0); ; {
		resp, err := client.Consume(r.callContext(), &streamhousev1.ConsumeRequest{Topic: testTopic, Partition: 0, Offset: offset})
		require.NoError(r.t, err)
		if len(resp.GetRecords()) == 0 {
			return strings.Join(values, " ")
		}
		for _, rec := range resp.GetRecords() {
			values = append(values, string(rec.GetValue()))
		}
		offset = resp.GetNextOffset()
	}
}

func TestOneNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := testConfig(t, "n1", dir, nil)
	n := startNode(t, cfg)
	n.waitReady()
	n.createTopic()
	n.produce("a")
	n.produce("b")
	require.Equal(t, "a b", n.consume())

	second := startNode(t, cfg)
	require.ErrorContains(t, second.waitExit(), "in use by another process")
	n.stop()

	restarted := startNode(t, cfg)
	restarted.waitReady()
	require.Equal(t, "a b", restarted.consume())
	restarted.produce("c")
	require.Equal(t, "a b c", restarted.consume())
	restarted.stop()

	other := testConfig(t, "n1", dir, map[string]string{"data-dir": filepath.Join(dir, "other")})
	require.ErrorContains(t, startNode(t, other).waitExit(), "--object-store")
}

// startThreeNodes starts a three-node cluster.
func startThreeNodes(t *testing.T, dir string) []*testNode {
	t.Helper()
	seed := freeAddr(t)
	var nodes []*testNode
	for i := range 3 {
		flags := map[string]string{"bootstrap-expect": "3", "join": seed}
		if i == 0 {
			flags["gossip-addr"] = seed
		}
		nodes = append(nodes, startNode(t, testConfig(t, fmt.Sprintf("n%d", i+1), dir, flags)))
	}
	for _, n := range nodes {
		n.waitReady()
	}
	return nodes
}

// status returns the cluster status as seen by this node.
func (r *testNode) status() *streamhousev1.GetClusterStatusResponse {
	r.t.Helper()
	resp, err := streamhousev1.NewClusterServiceClient(r.conn).GetClusterStatus(r.callContext(), &streamhousev1.GetClusterStatusRequest{})
	require.NoError(r.t, err)
	return resp
}

// waitHealed waits until the three nodes are the only voters in the metadata group and in every shard. A replaced
// replica counts toward the quorum until it is removed.
func (r *testNode) waitHealed() {
	r.t.Helper()
	var last *streamhousev1.GetClusterStatusResponse
	ok := func() bool {
		last = r.status()
		voters := 0
		for _, n := range last.GetNodes() {
			if n.GetMetadataRole() == "voter" {
				voters++
			}
		}
		for _, s := range last.GetShards() {
			inShard := 0
			for _, rep := range s.GetReplicas() {
				if rep.GetRole() == "voter" {
					inShard++
				}
			}
			if inShard != 3 || len(s.GetReplicas()) != 3 || s.GetLeader() == "" {
				return false
			}
		}
		return voters == 3 && last.GetMetadataVoters() == 3 && len(last.GetShards()) > 0
	}
	if !waitFor(ok) {
		require.Fail(r.t, "the cluster did not heal", last.String())
	}
}

func TestThreeNodes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	nodes := startThreeNodes(t, dir)
	nodes[1].createTopic()
	for i, n := range nodes {
		n.produce(fmt.Sprint(i))
	}
	for _, n := range nodes {
		require.Equal(t, "0 1 2", n.consume())
	}

	// A second node with the same id is rejected immediately, and the first keeps running.
	duplicate := testConfig(t, "n2", dir, map[string]string{"data-dir": filepath.Join(dir, "twin"), "join": nodes[0].cfg.GossipAddr})
	require.ErrorContains(t, startNode(t, duplicate).waitExit(), "--node-id")
	nodes[1].produce("3")

	// All nodes stop, and restart from their disks.
	for _, n := range nodes {
		n.stop()
	}
	for i := range nodes {
		nodes[i] = startNode(t, nodes[i].cfg)
	}
	for _, n := range nodes {
		n.waitReady()
		require.Equal(t, "0 1 2 3", n.consume())
	}
}

// A node with a wiped disk joins as a new node. A corrupt or unreadable replica is rebuilt from the other nodes.
func TestWipedAndCorruptNodesRecover(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	nodes := startThreeNodes(t, dir)
	nodes[0].createTopic()
	nodes[0].produce("0")
	nodes[0].waitHealed()

	nodes[0].stop()
	require.NoError(t, os.RemoveAll(nodes[0].cfg.DataDir))
	// The wiped node joins through another node instead of its own gossip address.
	wiped := nodes[0].cfg
	wiped.Join = []string{nodes[1].cfg.GossipAddr}
	nodes[0] = startNode(t, wiped)
	nodes[0].waitReady()
	nodes[1].waitHealed()
	require.Equal(t, "0", nodes[0].consume())

	nodes[1].stop()
	corruptRaftLog(t, filepath.Join(nodes[1].cfg.DataDir, "meta"))
	nodes[1] = startNode(t, nodes[1].cfg)
	nodes[1].waitReady()
	nodes[2].waitHealed()
	require.Equal(t, "0", nodes[1].consume())
	nodes[1].produce("1")
	require.Equal(t, "0 1", nodes[2].consume())

	nodes[2].stop()
	writeUnreadableSnapshot(t, filepath.Join(nodes[2].cfg.DataDir, "meta"))
	nodes[2] = startNode(t, nodes[2].cfg)
	nodes[2].waitReady()
	nodes[0].waitHealed()
	require.Equal(t, "0 1", nodes[2].consume())
}

// A node with the only copy of the metadata fails to start if that copy is corrupt, instead of discarding it.
func TestCorruptOnlyMetadataReplicaFailsStartup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := testConfig(t, "n1", dir, nil)
	n := startNode(t, cfg)
	n.waitReady()
	n.createTopic()
	n.stop()
	corruptRaftLog(t, filepath.Join(cfg.DataDir, "meta"))
	err := startNode(t, cfg).waitStartFailure()
	require.ErrorContains(t, err, filepath.Join(cfg.DataDir, "meta"))
	require.ErrorContains(t, err, "no other node has a copy")
}

func TestRestartRejectsDifferentObjectStore(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := testConfig(t, "n1", dir, nil)
	n := startNode(t, cfg)
	n.waitReady()
	n.stop()
	cfg.ObjectStore = (&url.URL{Scheme: "file", Path: filepath.Join(dir, "elsewhere")}).String()
	require.ErrorIs(t, startNode(t, cfg).waitExit(), bootstrap.ErrWrongStore)
}

// corruptRaftLog modifies the entries of the Raft log in dir.
func corruptRaftLog(t *testing.T, dir string) {
	t.Helper()
	corrupted := false
	require.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		// The topic's name appears in the entry that created it, and bbolt may hold old copies of that entry.
		if !bytes.Contains(data, []byte(testTopic)) {
			return nil
		}
		corrupted = true
		return os.WriteFile(path, bytes.ReplaceAll(data, []byte(testTopic), []byte("lo's")), 0o600)
	}))
	require.True(t, corrupted)
}

// writeUnreadableSnapshot adds a snapshot to the metadata replica in dir. The snapshot passes its checksum but cannot
// be decoded.
func writeUnreadableSnapshot(t *testing.T, dir string) {
	t.Helper()
	replicas, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, replicas, 1)
	s, err := raft.NewFileSnapshotStore(filepath.Join(dir, replicas[0].Name()), 1, io.Discard)
	require.NoError(t, err)
	sink, err := s.Create(raft.SnapshotVersionMax, 1<<40, 1, raft.Configuration{}, 1, nil)
	require.NoError(t, err)
	_, err = sink.Write([]byte("no metadata"))
	require.NoError(t, err)
	require.NoError(t, sink.Close())
}

// A node exits even if its disk hangs during shutdown.
func TestStopIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hung := make(chan struct{})
		defer close(hung)
		st := &stack{log: slog.New(slog.DiscardHandler)}
		st.push("files", func() error { <-hung; return nil })
		require.ErrorContains(t, new(Node).unwind(st), "a disk may be hung")
	})
}
