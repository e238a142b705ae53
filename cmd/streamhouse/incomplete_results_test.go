package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestOperatorCommandsPrintWhatTheyHaveAndFail(t *testing.T) {
	t.Parallel()
	const stale = "cannot reach the metadata group"
	var (
		cluster, scaling = &streamhousev1.ClusterService_ServiceDesc, &streamhousev1.ScalingService_ServiceDesc
		data, mirrors    = &streamhousev1.StreamHouseService_ServiceDesc, &streamhousev1.MirrorService_ServiceDesc
	)
	for line, c := range map[string]struct {
		service        *grpc.ServiceDesc
		response       any
		stdout, stderr string
	}{
		"cluster events": {
			cluster, fromText(t, &streamhousev1.ListClusterEventsResponse{}, `missing_nodes: "n2" events {message: "seen"}`),
			"seen", "no events from n2",
		},
		"cluster storage": {cluster, &streamhousev1.GetClusterStorageResponse{Outdated: true, ObjectStore: "s3://b"}, "s3://b", stale},
		"cluster shards": {
			cluster, fromText(t, &streamhousev1.GetClusterStatusResponse{}, `outdated: true shards {leader: "n7"}`), "n7", stale,
		},
		"cluster balance plan": {
			scaling, fromText(t, &streamhousev1.GetBalanceResponse{}, `nodes {node_id: "n2"}`), "n2", "the load of node n2 is unknown",
		},
		"partition moves": {scaling, fromText(t, &streamhousev1.ListMovesResponse{}, `outdated: true moves {id: 77}`), "77", stale},
		"topic list":      {data, fromText(t, &streamhousev1.ListTopicsResponse{}, `outdated: true topics {name: "old"}`), "old", stale},
		"queue list": {
			&streamhousev1.QueueService_ServiceDesc, fromText(t, &streamhousev1.ListQueuesResponse{}, `outdated: true queues {name: "old"}`), "old", stale,
		},
		"mirror list": {mirrors, fromText(t, &streamhousev1.ListMirrorsResponse{}, `outdated: true mirrors {name: "old"}`), "old", stale},
		"mirror resume old": {
			mirrors, fromText(t, &streamhousev1.ResumeMirrorResponse{},
				`topics {name: "logs"} notices {kind: "topic" name: "a" message: "remains stopped" incomplete: true}`),
			"logs", "topic a: remains stopped",
		},
		"txn list": {
			data, fromText(t, &streamhousev1.ListTransactionsResponse{}, `unavailable_shards: 3 transactions {transactional_id: "pay"}`),
			"pay", "shard 3 did not respond",
		},
		"txn describe pay": {
			data, fromText(t, &streamhousev1.DescribeTransactionResponse{}, `unavailable_shards: 3 transaction {transactional_id: "pay"}`),
			"pay", "shard 3 did not respond",
		},
	} {
		for flags, code := range map[string]int{"": exitFailed, " -o json": exitFailed, " --partial": exitOK} {
			r := newScript(t, c.service, c.response).run("", strings.Fields(line+flags)...)
			require.Equal(t, code, r.code, "%s%s: %s", line, flags, r.stderr)
			require.Contains(t, r.stdout, c.stdout, line)
			require.Contains(t, r.stderr, c.stderr, line)
		}
	}
}
