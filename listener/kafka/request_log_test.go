package kafka

import (
	"io"
	"log/slog"
	"net"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/cputime"
	"github.com/streamhouse/streamhouse/internal/lru"
)

// client returns the client that roundTrip sends its requests as.
func (s *Server) client() *streamhousev1.Client {
	return brokertest.ListClients(s.auth.Clients())["c@ANONYMOUS"]
}

// plantError sets the last error code that a value can hold, and reports whether it has one. It adds elements to lists.
func plantError(v reflect.Value) bool {
	for i := v.NumField() - 1; i >= 0; i-- {
		switch f, name := v.Field(i), v.Type().Field(i).Name; {
		case strings.HasSuffix(name, "ErrorCode") && name != "ConfigErrorCode": // That code accompanies a success.
			f.SetInt(int64(codePolicyViolation))
			return true
		case f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct:
			if f.Set(reflect.MakeSlice(f.Type(), 2, 2)); plantError(f.Index(1)) {
				return true
			}
		}
	}
	return false
}

func TestErrorsAreFoundInEveryResponse(t *testing.T) {
	rank := func(int16) int { return 1 }
	for key := range apis() {
		res := key.Response()
		require.Zero(t, worstError(res, rank).code, key.Name())
		require.True(t, plantError(reflect.ValueOf(res).Elem()), key.Name())
		require.Equal(t, codePolicyViolation, worstError(res, rank).code, key.Name())
	}
}

func TestRedirectDoesNotHideARejection(t *testing.T) {
	c := &requestContext{req: &kmsg.DeleteRecordsRequest{}}
	f := c.failureOf(&kmsg.DeleteRecordsResponse{Topics: []kmsg.DeleteRecordsResponseTopic{
		{Topic: "a", Partitions: []kmsg.DeleteRecordsResponseTopicPartition{{Partition: 1, ErrorCode: codeNotLeader}}},
		{Topic: "b", Partitions: []kmsg.DeleteRecordsResponseTopicPartition{{Partition: 2}, {Partition: 3, ErrorCode: codeTopicAuthorization}}},
		{Topic: "c", Partitions: []kmsg.DeleteRecordsResponseTopicPartition{{Partition: 4, ErrorCode: codePolicyViolation}}},
	}})
	require.Equal(t, []any{auth.Rejection, "PERMISSION_DENIED", "b", int32(3)}, []any{f.Kind, f.Reason, f.Topic, f.partition})
}

func TestRejectedWriteIsLoggedAndCountedOnce(t *testing.T) {
	for name, acks := range map[string]int16{"acks=all": -1, "acks=0": 0} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Meta.FinishUpgrade(t)
			f.Meta.CreateTopic(t, "t", 2, map[string]string{"cleanup.policy": "compact"})
			req, c := produceRequest("no key", "no key"), f.dial(t)
			if req.Acks = acks; acks == 0 {
				_, err := c.Write(encodeRequest(req, 1))
				require.NoError(t, err)
				_, err = c.Read(make([]byte, 1))
				require.ErrorIs(t, err, io.EOF)
			} else {
				roundTrip(t, c, req, &kmsg.ProduceResponse{})
			}
			require.Regexp(t, `^time=\S+ level=INFO msg="request failed" logger=kafka method=kafka/Produce client_id=c user=ANONYMOUS host=127.0.0.1 `+
				`topic=t reason=\w+ error=".*key.*" code=INVALID_RECORD api_version=9 partition=0 suppressed=0\n$`, f.log.String())
			totals := f.client().GetTotals()
			require.Equal(t, []int64{1, 1, 0}, []int64{totals.GetRequests(), totals.GetErrors(), totals.GetWrittenBytes()})
		})
	}
}

func TestRoutineCodesAreNotErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		c := f.connect(t, false)
		probe := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("missing")}}}
		missing := roundTrip(t, c, probe, &kmsg.MetadataResponse{})
		require.Equal(t, codeUnknownTopicOrPartition, missing.Topics[0].ErrorCode)
		join := &kmsg.JoinGroupRequest{
			Version: 5, Group: "g", SessionTimeoutMillis: 10_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}
		require.Equal(t, codeMemberIDRequired, roundTrip(t, c, join, &kmsg.JoinGroupResponse{}).ErrorCode)
		require.Equal(t, codeUnsupportedVersion, readAPIVersionsV0(t, c).ErrorCode)
		require.Empty(t, f.log.String())
		require.Zero(t, f.client().GetTotals().GetErrors())
		require.Equal(t, []string{"g"}, f.client().GetGroups())

		join.SessionTimeoutMillis = 1
		roundTrip(t, c, join, &kmsg.JoinGroupResponse{})
		require.Regexp(t, `method=kafka/JoinGroup client_id=c .*group=g reason=INVALID_SESSION_TIMEOUT`, f.log.String())
	})
}

func TestMisspelledTopicIsAnErrorOfItsProducer(t *testing.T) {
	f := newFixture(t)
	f.cfg.AutoCreatePartitions = 0
	lookup := &kmsg.MetadataRequest{Version: 9, AllowAutoTopicCreation: true, Topics: []kmsg.MetadataRequestTopic{{Topic: new("ordrs")}}}
	roundTrip(t, f.dial(t), lookup, &kmsg.MetadataResponse{})
	require.Regexp(t, `level=INFO .*method=kafka/Metadata client_id=c .*topic=ordrs reason=TOPIC_NOT_FOUND`, f.log.String())
	require.Equal(t, "ordrs", f.client().GetLastError().GetTopic())
}

// readAPIVersionsV0 sends a version of ApiVersions from the future, whose response has version 0.
func readAPIVersionsV0(t *testing.T, c net.Conn) *kmsg.ApiVersionsResponse {
	t.Helper()
	_, err := c.Write(encodeRequest(&kmsg.ApiVersionsRequest{Version: 99}, 1))
	require.NoError(t, err)
	return readResponse(t, c, 1, &kmsg.ApiVersionsResponse{})
}

func TestForwardedRequestCountsOnlyWhereItsClientIsConnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPipeFixture(t)
		heartbeat := &kmsg.HeartbeatRequest{Group: "g", MemberID: "m"}
		_, err := f.ServeForwarded(t.Context(), routing.KafkaRequest{Key: heartbeat.Key(), Body: heartbeat.AppendTo(nil), ClientID: "c", Host: "h"})
		require.NoError(t, err)
		require.Empty(t, brokertest.ListClients(f.auth.Clients()))

		f.Peers["n2"].NodeServiceClient = &rebalancingCoordinator{NodeServiceClient: f.Peers["n2"].NodeServiceClient}
		shard, c := f.Shards[f.Coordinator(t, "g")], f.connect(t, false)
		roundTrip(t, c, heartbeat, &kmsg.HeartbeatResponse{})
		shard.Set(func() { shard.LeaderID = "n2/r" })
		require.Equal(t, codeRebalanceInProgress, roundTrip(t, c, heartbeat, &kmsg.HeartbeatResponse{}).ErrorCode)
		require.EqualValues(t, 2, f.client().GetTotals().GetRequests())
	})
}

func TestSoftwareIsKnownOnEveryConnection(t *testing.T) {
	f := newFixture(t)
	first, second := f.dial(t), f.dial(t)
	readAPIVersionsV0(t, first)
	roundTrip(t, first, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "lib", ClientSoftwareVersion: "1.0"}, &kmsg.ApiVersionsResponse{})
	roundTrip(t, second, &kmsg.MetadataRequest{}, &kmsg.MetadataResponse{})
	rows := f.auth.Clients().List(&streamhousev1.ListClientsRequest{Name: "c"}).GetRows()
	require.Len(t, rows, 1)
	require.Equal(t, "lib 1.0", rows[0].GetSoftware())
	require.Equal(t, []int64{3, 2}, []int64{f.client().GetTotals().GetRequests(), f.client().GetTotals().GetNewConnections()})
}

func TestConnectionKeepsLittleOfItsSoftware(t *testing.T) {
	f := newFixture(t)
	c, long := newConn(f.Server, nil, "kafka", nil), strings.Repeat("x", 1<<20)
	req := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: long, ClientSoftwareVersion: long}
	rc := &requestContext{Server: f.Server, conn: c, id: &c.id, req: req}
	rc.countHandshake(t.Context(), &kmsg.ApiVersionsResponse{})
	require.Len(t, c.client.Software, 2*maxSoftwareBytes+1)
}

func TestShareFetchCountsAsARead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newShareFixture(t, nil)
		f.store("a", "b", "c")
		require.Equal(t, "0-2#1", f.client("a").acquire())
		c := f.Server.client()
		require.EqualValues(t, 3, c.GetTotals().GetReadRecords())
		require.Len(t, c.GetGroups(), 1)
	})
}

func TestCountingAllocatesNothing(t *testing.T) {
	f := newFixture(t)
	require.False(t, f.Server.log.Enabled(t.Context(), slog.LevelDebug))
	c := newConn(f.Server, nil, "kafka", nil)
	ctx := auth.WithRules(t.Context(), auth.Caller{}, "kafka/Test", auth.Method{})
	fetched := &fetchResponse{FetchResponse: &kmsg.FetchResponse{
		Topics: []kmsg.FetchResponseTopic{{Topic: "t", Partitions: make([]kmsg.FetchResponseTopicPartition, 3)}},
	}}
	for req, res := range map[kmsg.Request]kmsg.Response{
		produceRequest("v"): &kmsg.ProduceResponse{}, &kmsg.FetchRequest{}: fetched, &kmsg.HeartbeatRequest{Group: "g"}: &kmsg.HeartbeatResponse{},
	} {
		rc := &requestContext{Server: f.Server, conn: c, id: &c.id, clientID: "c", req: req, rules: f.apis[kmsg.Key(req.Key())].rules}
		require.Zero(t, testing.AllocsPerRun(100, func() {
			rc.begin(ctx)
			auth.ClientRow(ctx).CountWrite("t", 1, 1, 1)
			auth.ClientRow(ctx).CountRead("t", 1, 1)
			rc.explain(ctx, 0, nil, "t", 0)
			rc.report(ctx, res)
		}), kmsg.NameForKey(req.Key()))
	}
	require.EqualValues(t, 3*101, f.client().GetTotals().GetRequests())
}

type emptyMetadata struct{ auth.Metadata }

func (emptyMetadata) View() *fsm.View { return fsm.New().View() }

func BenchmarkCountWrite(b *testing.B) {
	s := &Server{log: slog.New(slog.DiscardHandler), software: lru.New[softwareKey, string]()}
	s.auth = auth.New(auth.Config{Metadata: emptyMetadata{}, Clients: clients.New(clients.Config{})})
	c, res := newConn(s, nil, "kafka", nil), &kmsg.ProduceResponse{}
	rc := &requestContext{Server: s, conn: c, id: &c.id, clientID: "c", req: produceRequest("v"), rules: apis()[kmsg.Produce].rules}
	ctx := auth.WithRules(b.Context(), auth.Caller{}, "kafka/Produce", rc.rules)
	cputime.Bench(b, 1, func() {
		rc.begin(ctx)
		auth.ClientRow(ctx).CountWrite("t", 1, 1, 1)
		rc.report(ctx, res)
	})
}
