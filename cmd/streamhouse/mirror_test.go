package main

import (
	"context"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// mirrorScript is a node that sends prepared responses, for the states that only a real source could cause.
type mirrorScript struct {
	*shell

	mu sync.Mutex
	// responses holds messages and errors. The test must use all of them.
	responses []any
	requests  []proto.Message
}

func newMirrorScript(t *testing.T, responses ...any) *mirrorScript {
	t.Helper()
	return newScript(t, &streamhousev1.MirrorService_ServiceDesc, responses...)
}

// newScript returns a node that implements only one service.
func newScript(t *testing.T, service *grpc.ServiceDesc, responses ...any) *mirrorScript {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := &mirrorScript{shell: &shell{t: t, flags: []string{"--addr", l.Addr().String()}}, responses: responses}
	server := grpc.NewServer(grpc.UnaryInterceptor(s.respond), grpc.WaitForHandlers(true))
	server.RegisterService(service, nil)
	go func() { _ = server.Serve(l) }() // returns after Stop
	t.Cleanup(func() {
		server.Stop()
		assert.Empty(t, s.responses, "unused responses")
	})
	return s
}

func (s *mirrorScript) respond(_ context.Context, req any, _ *grpc.UnaryServerInfo, _ grpc.UnaryHandler) (any, error) {
	unimplemented := grpcstatus.Error(codes.Unimplemented, "no response is prepared")
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, lists := req.(*streamhousev1.ListMirrorsRequest); lists && !s.nextIsAList() { // A change first names its source.
		return nil, unimplemented
	}
	if !assert.NotEmpty(s.t, s.responses, "unexpected request %v", req) {
		return nil, unimplemented
	}
	res := s.responses[0]
	s.responses, s.requests = s.responses[1:], append(s.requests, req.(proto.Message))
	if err, ok := res.(error); ok {
		return nil, err
	}
	return res, nil
}

func (s *mirrorScript) nextIsAList() (is bool) {
	if len(s.responses) > 0 {
		_, is = s.responses[0].(*streamhousev1.ListMirrorsResponse)
	}
	return is
}

func (s *mirrorScript) requireRequest(i int, text string) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	got := s.requests[i]
	require.True(s.t, proto.Equal(fromText(s.t, got.ProtoReflect().New().Interface(), text), got), "got %v", got)
}

func fromText[M proto.Message](t *testing.T, m M, text string) M {
	t.Helper()
	require.NoError(t, prototext.Unmarshal([]byte(text), m))
	return m
}

func statusResponse(t *testing.T, text string) *streamhousev1.GetMirrorResponse {
	t.Helper()
	return fromText(t, &streamhousev1.GetMirrorResponse{}, text)
}

const (
	exampleSpec = `spec {source: ["k1:9092", "k2:9092"] secret: "s" topics: ["orders.*", "l{1,2}ogs", "x"] groups: ".*" acls: true cluster_acls: true
		registry: "https://registry" keep: true interval_ms: 500 max_bytes_per_second: 52428800}`
	exampleProgress = `progress {lag_records: 9000000 lag_seconds: 95 bytes_per_second: 4.4e7 records_per_second: 43000 remaining_seconds: 210}`
	exampleMirror   = `mirror {name: "old" ` + exampleSpec + exampleProgress + ` source_cluster_id: "abc" created_ms: 1767225600000 state: "mirroring"
			topics: 3 stopped_topics: 1 promoted_topics: 1 source_seen_ms: 1767225695000}
		topics {name: "logs" state: "promoted" partition_count: 1 stray_records: 7 progress {lag_records: 0 lag_seconds: 0}}
		topics {name: "orders" state: "mirroring" partition_count: 1 partitions {end_offset: 1000 source_end_offset: 9001000} ` + exampleProgress + `}
		topics {name: "orders.eu" state: "gap" message: "the source has deleted offset 5" partition_count: 1 partitions {end_offset: 5}}
		groups {name: "billing" state: "waiting" message: "it has members at the source" source_members: 2}
		groups {name: "two\nlines\x1b[2J" state: "taken_over"}
		notices {kind: "config" name: "orders" message: "tier.enable is not copied"} acls: 4 schemas: 1`
)

func TestMirrorOutput(t *testing.T) {
	t.Parallel()
	status := statusResponse(t, exampleMirror)
	list := &streamhousev1.ListMirrorsResponse{Mirrors: []*streamhousev1.Mirror{status.GetMirror()}}
	s := newMirrorScript(t, fromText(t, &streamhousev1.CreateMirrorResponse{}, exampleMirror), list, status, status)
	for _, step := range [][2]string{
		{"mirror-create.txt", "create old --source k1:9092,k2:9092 --secret s --topics orders*,l{1,2}ogs --topics x --groups * --acls --cluster-acls " +
			"--registry https://registry --keep --interval 500ms --max-bytes-per-second 50MiB --dry-run --new"},
		{"mirror-list.txt", "list"},
		{"mirror-status.txt", "status old --partitions"},
		{"mirror-status.json", "status old -o json --topics a,b"},
	} {
		r := s.mirror(step[1])
		require.Equal(t, exitOK, r.code, r.stderr)
		require.NotContains(t, r.stdout, "\x1b")
		golden(t, step[0], r.stdout+r.stderr)
	}
	s.requireRequest(0, `name: "old" dry_run: true `+exampleSpec)
	s.requireRequest(2, `name: "old" include_partitions: true`)
	s.requireRequest(3, `name: "old" topics: ["a", "b"]`)
}

func TestMirrorCheck(t *testing.T) {
	t.Parallel()
	for text, code := range map[string]int{
		`topics {state: "mirroring"} topics {state: "promoting"} topics {state: "promoted"}`: exitOK,

		`mirror {error: "the source is unreachable"}`: exitFailed,
		`mirror {topics: 1}`:                          exitFailed,
		`topics {state: "promoted" message: "m"}`:     exitFailed,
		`notices {kind: "failure" message: "m"}`:      exitFailed,
		`mirror {state: "paused"}`:                    exitFailed,
		`topics {state: "a_future_fault"}`:            exitFailed,
		`topics {state: "promoted" stray_records: 1}`: exitFailed,
	} {
		require.Equal(t, code, newMirrorScript(t, statusResponse(t, text)).mirror("status old --check").code, text)
	}
}

func TestMirrorWatchEndsWhenTheCopyHasCaughtUp(t *testing.T) {
	t.Parallel()
	topic := func(text string) any { return statusResponse(t, `topics {name: "t" state: "mirroring" `+text+`}`) }
	caughtUp := topic(`progress {lag_seconds: 2} partitions {end_offset: 950 source_end_offset: 960}`)
	r := newMirrorScript(t,
		statusResponse(t, `mirror {`+exampleProgress+`} topics {name: "t" state: "mirroring" progress {lag_seconds: 0} partitions {}}`),
		topic(`progress {lag_seconds: 1} partitions {end_offset: 10 source_end_offset: 800}`),
		topic(`progress {lag_seconds: 60} partitions {end_offset: 800 source_end_offset: 900}`),
		caughtUp, caughtUp,
	).mirror("status old --watch -o value")
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Contains(t, r.stderr, "9000000 records behind (1m), copying 42.0 MiB/s, about 3m remaining\n")

	stopped := statusResponse(t, exampleMirror)
	r = newMirrorScript(t, stopped, stopped).mirror("status old --watch")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "topic orders.eu is not being copied, because its state is gap")
}

func TestMirrorPromoteWaitsForTheOutcome(t *testing.T) {
	t.Parallel()
	const promoting = `topics {name: "t" state: "promoting"}`
	started := fromText(t, &streamhousev1.PromoteMirrorResponse{}, promoting+` notices {kind: "group" name: "g" message: "still has members"}`)
	s := newMirrorScript(t, started, statusResponse(t, promoting), clienttest.Break(),
		statusResponse(t, `topics {name: "t" state: "mirroring"} notices {kind: "metadata"}`),
		statusResponse(t, `topics {name: "other" state: "mirroring"} topics {name: "t" state: "promoted"}`))
	r := s.mirror("promote old --topics t --timeout 5m")
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Contains(t, r.stderr, "group g: still has members\n")
	require.Contains(t, r.stderr, "promoted 1 topic in ")
	s.requireRequest(0, `name: "old" topics: "t" timeout_ms: 300000`)

	for message, last := range map[string]any{
		"t was not promoted: partition 3 grows": statusResponse(t, `topics {name: "t" state: "mirroring" message: "partition 3 grows"}`),
		"t was deleted during its promotion":    statusResponse(t, ""),
		"the promotion may still finish":        clienttest.Error(codes.Unauthenticated, streamhousev1.ErrorReason_ERROR_REASON_UNAUTHENTICATED, "expired", nil),
	} {
		r := newMirrorScript(t, started, last).mirror("promote old")
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, message)
		require.NotContains(t, r.stderr, "producers can write")
	}
}

func TestMirrorResumeSkipsAndResetIsNotRepeated(t *testing.T) {
	t.Parallel()
	s := newMirrorScript(t, fromText(t, &streamhousev1.ResumeMirrorResponse{}, `notices {message: "skips 5 to 9"}`), &streamhousev1.ResetMirrorResponse{}, clienttest.Break())
	require.Contains(t, s.mirror("resume old --skip").stdout, "skips 5 to 9")
	require.Equal(t, exitOK, s.mirror("reset old --topics t --dry-run").code)
	require.Equal(t, exitFailed, s.mirror("reset old --topics t --yes").code)
	s.requireRequest(0, `name: "old" skip: true`)
	s.requireRequest(1, `name: "old" topics: "t" dry_run: true`)
	s.requireRequest(2, `name: "old" topics: "t"`)
}

func TestMirrorVerifyCoversEveryPartition(t *testing.T) {
	t.Parallel()
	topics := statusResponse(t, `topics {name: "a" state: "mirroring" partitions {} partitions {partition: 1}} topics {name: "b" state: "mirroring" partitions {}}`)
	step := func(text string) any { return fromText(t, &streamhousev1.VerifyMirrorResponse{}, text) }
	first, equal := step(`next_offset: 4 end_offset: 9 equal_records: 4`), step(`next_offset: 9 end_offset: 9 equal_records: 3 compacted_records: 2 done: true`)
	failed := clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_MIRROR_SOURCE_FAILED, "no leader at the source", nil)

	s := newMirrorScript(t, topics, first, step(`next_offset: 6 end_offset: 9 equal_records: 2 done: true difference: "the values differ"`), equal, failed)
	r := s.mirror("verify old --concurrency 1")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "the copy differs from the source in 1 of 3 partitions")
	golden(t, "mirror-verify.txt", r.stdout)
	s.requireRequest(2, `name: "old" topic: "a" offset: 4 end_offset: 9`)
	s.requireRequest(3, `name: "old" topic: "a" partition: 1`)

	r = newMirrorScript(t, topics, equal, failed, equal).mirror("verify old -o json")
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, 1, strings.Count(r.stdout, `"error": "no leader`))
	r = newMirrorScript(t, topics, first, equal, equal, equal).mirror("verify old")
	require.Equal(t, exitOK, r.code)
	require.Contains(t, r.stderr, "compared 13 records in 3 partitions, and found no difference")
	require.Equal(t, exitFailed, newMirrorScript(t, statusResponse(t, "")).mirror("verify old").code, "nothing was compared")
}
