package main

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// exampleClients ends at the start of the virtual clock, which is 946684800000. Every figure differs from the others.
const exampleClients = `total: 3
clients {
	name: "export" user: "batch" protocols: "kafka" software: "librdkafka 2.6.1" hosts: "10.0.3.7" host_count: 1 nodes: ["n1", "n2"]
	connections: 2 first_seen_ms: 946677600000 last_seen_ms: 946684799000 groups: "exporters"
	totals {requests: 9000 errors: 8000 read_bytes: 2500000000 read_records: 7000 new_connections: 3} rates {requests: 50 errors: 49}
	topics {name: "orders" read_bytes: 2500000000 last_read_ms: 946684500000}
	last_error {time_ms: 946684798000 reason: "PERMISSION_DENIED" topic: "orders" group: "exporters" remedy: "Add an ACL."}
	findings {kind: "failing" since_ms: 946684560000 detail: "98% of its requests fail" remedy: "Fix the cause."}
}
clients {
	name: "checkout-*" user: "shop" protocols: ["grpc", "http"] software: ["curl/8.5", "streamhouse-go"] hosts: ["10.0.0.1", "10.0.0.2"]
	host_count: 150 nodes: "n3" connections: 12 first_seen_ms: 946677600000 last_seen_ms: 946684800000
	totals {
		requests: 101 errors: 102 written_bytes: 103000 written_records: 104 written_batches: 105 read_bytes: 106000 read_records: 107
		new_connections: 108 new_producers: 109 throttled_ms: 110000
	}
	rates {
		requests: 820 errors: 0.001 written_bytes: 4300000 written_records: 204 written_batches: 205 read_bytes: 206 read_records: 2.07
		new_connections: 0.8 new_producers: 20 throttled: 0.25
	}
	topics {name: "orders" written_bytes: 103000 last_write_ms: 946684797000 read_bytes: 106000 last_read_ms: 946684796000}
}
clients {
	name: "export" user: "test" protocols: "kafka" host_count: 1 hosts: "::1" first_seen_ms: 946677600000 last_seen_ms: 946681200000
	topics {name: "orders" written_bytes: 10 last_write_ms: 946681200000}
}`

// serveClients makes the node list the clients of a response in text format. Of the filters, it applies only the name.
// The function that it returns gives the last request.
func (s *shell) serveClients(text string) (lastRequest func() *streamhousev1.ListClientsRequest) {
	var last atomic.Pointer[streamhousev1.ListClientsRequest]
	s.node.Clients = func(r *streamhousev1.ListClientsRequest) *streamhousev1.ListClientsResponse {
		last.Store(r)
		res := new(streamhousev1.ListClientsResponse)
		if err := prototext.Unmarshal([]byte(text), res); err != nil {
			s.t.Error(err)
		}
		if r.GetName() != "" {
			res.Clients = slices.DeleteFunc(res.Clients, func(c *streamhousev1.Client) bool { return c.GetName() != r.GetName() })
			res.Total = int32(len(res.GetClients()))
		}
		return res
	}
	return last.Load
}

func (s *shell) line(line string) result {
	s.t.Helper()
	return s.run("", strings.Fields(line)...)
}

func TestClientOutput(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.serveClients(exampleClients)
		s.okLines("topic create orders")
		var transcript strings.Builder
		for _, line := range []string{
			"client list", "client list --topic orders", "client list --sort errors", "client list --sort producers", "client list -o value",
			"client list --sort new_connections", "client describe export", "client describe checkout-*", "topic describe orders",
		} {
			r := s.line(line)
			require.Equal(t, result{exitOK, r.stdout, ""}, r)
			transcript.WriteString("$ " + line + "\n" + r.stdout)
		}
		localTimes := strings.NewReplacer(shortTime(time.UnixMilli(946677600000)), "FIRST", shortTime(time.UnixMilli(946684560000)), "START")
		golden(t, "client.txt", localTimes.Replace(transcript.String()))
		golden(t, "client-list.json", s.line("client list -o json").stdout)
		golden(t, "client-describe.json", s.line("client describe export -o json").stdout)
		require.Contains(t, s.line("topic describe orders -o json").stdout, `"name": "checkout-*"`)
	})
}

func TestRejectedClientKeepsItsMarkAndItsError(t *testing.T) {
	s := newShell(t)
	s.serveClients(`clients {
		name: "a" rejected: true last_error {time_ms: 2 reason: "PERMISSION_DENIED" topic: "t"} topics {name: "t" last_write_ms: 1}
	}`)
	for _, line := range []string{"client list", "client list --topic t", "client describe a"} {
		require.Regexp(t, "rejected.*PERMISSION_DENIED on topic t", s.line(line).stdout, line)
	}
}

func TestClientFlagsReachTheRequest(t *testing.T) {
	s := newShell(t, "t")
	last := s.serveClients(exampleClients)
	for line, want := range map[string]string{
		"client list": `limit: 100`,
		"client list --user u --host ::1 --group g --since 2d --sort Errors --limit 7": `
			user: "u" host: "::1" group: "g" since_ms: 172800000 order: CLIENT_ORDER_ERRORS limit: 7`,
		"client list --topic t":           `topic: "t" since_ms: 86400000 limit: 100`,
		"client list --topic t --since 0": `topic: "t" limit: 100`,
		"client describe export --user u": `name: "export" user: "u" limit: 100`,
		"topic describe t":                `topic: "t" since_ms: 86400000`,
	} {
		s.okLines(line)
		request := new(streamhousev1.ListClientsRequest)
		require.NoError(t, prototext.Unmarshal([]byte(want), request))
		require.Equal(t, request.String(), last().String(), line)
	}
	for _, order := range clientOrders {
		s.okLines("client list --sort " + order)
		require.Equal(t, "CLIENT_ORDER_"+strings.ToUpper(order), last().GetOrder().String())
	}
	s.requireFailures(map[string]string{
		"client list --sort size":   `usage: --sort "size": must be one of name, write, read, requests, errors, producers, connections, new_connections`,
		"client list --limit 0":     "usage: --limit 0: must be between 1 and 10000",
		"client list --topic=":      `usage: invalid argument "" for "--topic" flag: must not be empty`,
		"client describe x --user=": `usage: invalid argument "" for "--user" flag: must not be empty`,
	})
	require.Equal(t, exitUsage, s.run("", "client", "describe", "").code)
	require.Equal(t, "checkout-*\nexport\n:4\n", s.ok("", "__completeNoDesc", "client", "describe", ""))
}

func TestClientDescribeFindsOneThatHasGone(t *testing.T) {
	s := newShell(t)
	s.node.Clients = func(r *streamhousev1.ListClientsRequest) *streamhousev1.ListClientsResponse {
		if r.GetSinceMs() < time.Hour.Milliseconds() || r.GetName() == "exprt" {
			return &streamhousev1.ListClientsResponse{}
		}
		return &streamhousev1.ListClientsResponse{Clients: []*streamhousev1.Client{{Name: "export"}}}
	}
	require.Equal(t, "export\n", s.line("client describe export -o value").stdout)
	s.requireFailures(map[string]string{
		"client describe export --since 5m": `no client named "export" was active in the last 5m; --since 7d looks further back`,
		"client describe exprt":             "no client named \"exprt\" was active in the last 7d\ndid you mean export?",
	})
}

func TestIncompleteListOfClientsIsNotEmpty(t *testing.T) {
	s := newShell(t, "orders")
	s.serveClients("")
	require.Equal(t, "no matching client was active in the last minute; --since 7d looks further back\n", s.line("client list").stderr)
	require.Equal(t, "no matching client was active in the last 7d\n", s.line("client list --since 30d").stderr)
	s.requireTypo("client list --topic ordrs", "orders")
	for response, note := range map[string]string{
		`missing_nodes: ["n2", "n3"]`: "the clients of nodes n2 and n3 are missing (no response, removed, or an older release)",
		`restarted_nodes: "n1"`:       "node n1 started within the last 1h, so earlier activity there is unknown",
		`overflowed_nodes: "n1"`:      "node n1 had too many clients, so some are missing or count as (other)",
	} {
		s.serveClients(response)
		codes := map[string]int{"list": exitFailed, "list --partial": exitOK, "describe x": exitFailed}
		if strings.HasPrefix(response, "restarted") {
			codes["list"] = exitOK
		}
		for line, code := range codes {
			r := s.line("client " + line + " --since 1h -o json")
			require.Equal(t, code, r.code, "%s: %s", line, r.stderr)
			require.Contains(t, r.stderr, note)
			require.Contains(t, r.stderr, "is known from the last 1h, but the list is incomplete")
		}
	}
	s.serveClients(`total: 9 clients {name: "a"}`)
	s.requireNotes("client list --limit 1", "the list has 1 of 9 clients; raise --limit or add a filter")
	require.Equal(t, exitFailed, s.line("client list").code, "the user has not chosen the limit")
	s.serveClients(`total: 9 missing_nodes: "n2" clients {name: "a"}`)
	const missing = "the clients of node n2 are missing (no response, removed, or an older release)"
	s.requireNotes("topic describe orders", missing,
		"only 1 of the topic's 9 clients are shown; see streamhouse client list --topic orders")
}

// hostileClient has text that would clear a terminal and start a line, in every field that a client chooses.
var hostileClient = strings.ReplaceAll(`clients {
	name: NAME user: NAME software: NAME groups: NAME topics {name: "t" last_write_ms: 1 last_read_ms: 1}
	last_error {reason: "PERMISSION_DENIED" topic: NAME group: NAME}
}`, "NAME", `"a\x1b[2J\nforged"`)

func TestClientNamesAreEscaped(t *testing.T) {
	s := newShell(t, "t")
	s.serveClients(hostileClient)
	for _, args := range [][]string{
		{"client", "list"},
		{"client", "list", "--sort", "errors", "--topic", "t"},
		{"client", "list", "-o", "value"},
		{"client", "describe", "a\x1b[2J\nforged"},
		{"topic", "describe", "t"},
		{"__completeNoDesc", "client", "describe", ""},
	} {
		out := s.ok("", args...)
		require.Contains(t, out, `[2J\nforged`, args)
		require.NotRegexp(t, "\x1b|\nforged", out, args)
	}
}

func TestClientsOfAnOlderCluster(t *testing.T) {
	s := newShell(t, "t")
	s.requireFailures(map[string]string{
		"client list": "the node runs a version that does not count clients; connect to an upgraded node (FEATURE_LEVEL_TOO_LOW)",
	})
	r := s.line("topic describe t -o json")
	require.Equal(t, result{exitOK, r.stdout, ""}, r)
	require.NotContains(t, r.stdout, "clients")
}

func TestTopicDescribeDoesNotWaitLongForClients(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.okLines("topic create t")
		want, start := s.line("topic describe t").stdout, time.Now()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.node.Before = func(method string) error {
			if method == "ListClients" {
				return pause.For(ctx, time.Hour)
			}
			return nil
		}
		r := s.line("topic describe t")
		require.Equal(t, want, r.stdout)
		require.Contains(t, r.stderr, "failed to get the writers and readers: ")
		require.Equal(t, topicClientsTimeout, time.Since(start))
	})
}

// A denial would appear in the audit log and in alerts, also in the mode that only observes.
func TestTopicDescribeListsClientsOnlyWithThePermission(t *testing.T) {
	s := newRegistryShell(t)
	s.okLines("topic create t", "acl add --user ANONYMOUS --operation describe --topic t")
	var queried atomic.Bool
	record := func(method string) error {
		if method == "ListClients" {
			queried.Store(true)
			return status.Error(codes.Unimplemented, "the test needs no response")
		}
		return nil
	}
	s.before.Store(&record)
	requireQuery := func(change *metav1.ChangeAccess, want bool) {
		t.Helper()
		_, err := s.meta.Propose(t.Context(), fsm.NewCommand(change))
		require.NoError(t, err)
		r := s.line("topic describe t")
		require.Equal(t, result{exitOK, r.stdout, ""}, r)
		require.Equal(t, want, queried.Swap(false), change.GetMode())
	}
	requireQuery(&metav1.ChangeAccess{Mode: "observe"}, false)
	requireQuery(&metav1.ChangeAccess{Mode: "off"}, true)
	s.okLines("acl add --user ANONYMOUS --operation describe --cluster", "user create root --admin")
	requireQuery(&metav1.ChangeAccess{Mode: "enforce"}, true)
}
