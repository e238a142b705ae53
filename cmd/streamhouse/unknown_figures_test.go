package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func TestStatusOfAnUnreportedShardHasNoFigures(t *testing.T) {
	var out strings.Builder
	c := client.Cluster{Shards: []client.Shard{{Number: 4, Replicas: []client.Replica{{Node: "n2", Role: client.RoleVoter}}}}}
	require.NoError(t, (&app{stdout: output.Pipe{W: &out}}).writeStatus(c, health.Assess(c, nil), statusDetails{}))
	require.Regexp(t, `Not uploaded +unknown`, out.String())
	require.Regexp(t, `4( +unknown){5} +n2 \(unknown\)`, out.String())
}

func TestStatusWithoutMetadataDoesNotShowAnEmptyCluster(t *testing.T) {
	var out strings.Builder
	c := client.Cluster{AskedNode: "n1", Standing: client.Standing{Outdated: true}}
	require.NoError(t, (&app{stdout: output.Pipe{W: &out}}).writeStatus(c, health.Assess(c, nil), statusDetails{}))
	require.Regexp(t, `Shards +unknown\nNot uploaded +unknown`, out.String())
}

func TestIncompleteQueueIsNotShownAsEmpty(t *testing.T) {
	q := client.QueueSummary{UnavailablePartitions: 1}
	require.Equal(t, "an unknown number of unsettled records", unsettledText(q))
	q.Counts.Ready = 2
	require.Equal(t, "at least 2 unsettled records", unsettledText(q))
	require.Equal(t, []any{q.Counts.Ready, "unknown"}, queueSummaryCells(q)[:2])
}

func TestUnknownTopicSizeIsNotShownAsZero(t *testing.T) {
	var out strings.Builder
	a, topics := &app{stdout: output.Pipe{W: &out}}, []client.TopicSummary{{Name: "t", Mirror: "old"}}
	require.NoError(t, a.writeTopicList(output.Table, topics))
	require.Regexp(t, `CONFIG +MIRROR +SIZE\n.* old +unknown\n`, out.String())
	require.NoError(t, a.writeTopicList(output.JSON, topics))
	require.Contains(t, out.String(), `"size_bytes": null`)
}
