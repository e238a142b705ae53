package integration_test

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	_ "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/listener/kafka"
	"github.com/streamhouse/streamhouse/storage/record"
)

// probeResource is the name of the topic, the consumer group, the transactional id and the subject that all probes use.
const probeResource = "logs-secret"

// probe sends one request with the given client credentials, and returns the response as text.
type probe func(t *testing.T, tlsConfig *tls.Config, topicID [16]byte) string

var (
	deniedText          = regexp.MustCompile(`does not have \S+ permission|"ErrorCode":(29|30|31|53)\b`)
	unauthenticatedText = regexp.MustCompile(`has no credentials|^connection closed`)
)

// Every method that a node serves requires exactly the permissions of its entry in auth.Methods or kafka.Methods.
// TestEveryHTTPRouteRequiresItsPermissions and TestEveryRegistryRouteRequiresItsPermissions cover the HTTP routes.
func TestEveryMethodRequiresItsPermissions(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: fastUploadFlags(nil)})
	kafka, n := c.ListenKafka()[0], c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)

	// Listings need a transactional id to show.
	harness.Eventually(t, syncTimeout, "a transactional id", func(context.Context) error {
		res := sendKafka(t, kafka, harness.ClientTLS(), kafkaRequests(t, kmsg.InitProducerID.Int16(), 4, [16]byte{})[1])
		return kerr.ErrorForCode(res.(*kmsg.InitProducerIDResponse).ErrorCode)
	})
	probes := grpcProbes(t, n)
	maps.Copy(probes, kafkaProbes(t, kafka))
	maps.Copy(probes, nativeTransactionProbes(n))
	adaptQueueProbes(c, kafka, probes)
	probes[auth.HTTPMetrics], probes[auth.HTTPDebug] = []probe{httpProbe(n.URL("/metrics"))}, []probe{httpProbe(n.URL("/debug/pprof/cmdline"))}
	checkProbes(t, c, probes, func(method string) bool { return !isHTTPRoute(method) && !isRegistryRoute(method) })
}

// checkProbes requires a probe for exactly the selected methods, and checks each probe against its rules.
func checkProbes(t *testing.T, c *harness.Cluster, probes map[string][]probe, selected func(method string) bool) {
	t.Helper()
	admin := client.NewAdmin(c.Client(client.Config{}))
	require.NoError(t, admin.AddACLs(callContext(t), denyACL("test", "all", "topic", "*"), denyACL("test", "all", "group", "*"), denyACL("test", "all", "cluster", ""),
		denyACL("test", "all", "transactional-id", "*")))
	rules := kafka.Methods()
	maps.Copy(rules, auth.Methods)
	methods := slices.DeleteFunc(slices.Sorted(maps.Keys(rules)), func(method string) bool { return !selected(method) })
	require.ElementsMatch(t, methods, slices.Collect(maps.Keys(probes)))

	// The probes modify a shared consumer group, so they run in a fixed order to keep the test reproducible.
	for _, method := range methods {
		rule := rules[method]
		for _, send := range probes[method] {
			sendAs := func(tlsConfig *tls.Config, acls ...client.ACL) string {
				id := prepareProbeResources(t, c)
				require.NoError(t, admin.AddACLs(callContext(t), acls...))
				response := send(t, tlsConfig, id)
				_, err := admin.RemoveACLs(callContext(t), acls...)
				require.NoError(t, err)
				return response
			}
			checkRule(t, method, rule, sendAs)
		}
	}
}

func checkRule(t *testing.T, method string, rule auth.Method, sendAs func(*tls.Config, ...client.ACL) string) {
	t.Helper()
	filtersList := rule.AnyUser && len(rule.Permissions) > 0
	requireServed := func(response, caller string) {
		require.NotRegexp(t, deniedText, response, "%s for %s", method, caller)
		require.NotRegexp(t, unauthenticatedText, response, "%s for %s", method, caller)
		if filtersList {
			require.Contains(t, response, probeResource, "%s for %s", method, caller)
		}
	}
	resourceName := func(kind access.ResourceType, name string) string {
		return map[access.ResourceType]string{access.Topics: name, access.Groups: name, access.TransactionalIDs: name, access.Subjects: name}[kind]
	}
	requiredACLs := func(user string) (acls []client.ACL) {
		for _, r := range rule.Permissions {
			acls = append(acls, allowACL(user, string(r.Operation), string(r.Type), resourceName(r.Type, "logs-*")))
		}
		return acls
	}
	alice, anonymous := harness.TLSOfUser("alice"), harness.TLSOf(nil)
	requireServed(sendAs(harness.ClientTLS()), "an administrator with deny ACLs for everything")
	requireServed(sendAs(alice, requiredACLs("alice")...), "a user with only the required permissions")
	if rule.AllowAnonymous {
		requireServed(sendAs(anonymous), "an unauthenticated client")
		return
	}
	require.Regexp(t, unauthenticatedText, sendAs(anonymous, requiredACLs("*")...), "%s for an unauthenticated client", method)
	requireServed(sendAs(anonymous, append(requiredACLs(access.Anonymous), allowACL(access.Anonymous, "read", "topic", "public"))...), access.Anonymous)
	sendWithAlternatives := sendAs
	sendAs = func(tlsConfig *tls.Config, acls ...client.ACL) string { // nothing may replace the permission that is denied below
		for _, r := range rule.Alternatives {
			acls = append(acls, denyACL("alice", string(r.Operation), string(r.Type), resourceName(r.Type, "*")))
		}
		return sendWithAlternatives(tlsConfig, acls...)
	}
	for _, r := range rule.Permissions {
		denied := probeResource
		if strings.Contains(method, "InitProducer") || strings.Contains(method, "GetGlobal") { // these requests name no resource
			denied = "*"
		}
		response := sendAs(alice, allowACL("alice", "all", "topic", "logs-*"), allowACL("alice", "all", "group", "logs-*"), allowACL("alice", "all", "cluster", ""),
			allowACL("alice", "all", "transactional-id", "logs-*"), allowACL("alice", "all", "subject", "logs-*"),
			denyACL("alice", "create", "cluster", ""), denyACL("alice", string(r.Operation), string(r.Type), resourceName(r.Type, denied)))
		if !filtersList || strings.Contains(response, probeResource) {
			require.Regexp(t, deniedText, response, "%s without %v", method, r)
		}
	}
}

// prepareProbeResources ensures that the probes' topic and consumer group exist and that the group is empty, because an
// earlier probe may have deleted them or joined the group. It returns the topic id.
func prepareProbeResources(t *testing.T, c *harness.Cluster) [16]byte {
	t.Helper()
	topic, err := c.TryTopic(callContext(t), probeResource)
	if err != nil {
		topic = c.CreateTopic(probeResource, 1, nil)
	}
	group, _ := c.Nodes[0].DescribeGroup(callContext(t), &streamhousev1.DescribeGroupRequest{Group: probeResource}) // the group may not exist
	for _, m := range group.GetMembers() {
		_, err = c.Nodes[0].LeaveGroup(callContext(t), &streamhousev1.LeaveGroupRequest{Group: probeResource, MemberId: m.GetMemberId(), MemberEpoch: m.GetMemberEpoch()})
		require.NoError(t, err)
	}
	_, err = c.Nodes[0].CommitOffset(callContext(t), &streamhousev1.CommitOffsetRequest{Group: probeResource, Topic: probeResource, Offsets: []*streamhousev1.CommittedOffset{{}}})
	require.NoError(t, err)
	return [16]byte(topic.GetUuid())
}

func httpProbe(url string) probe {
	return func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
		t.Helper()
		return httpGet(t, url, tlsConfig, "")
	}
}

// httpGet returns the status code and the body of a GET request, separated by a space.
func httpGet(t *testing.T, url string, tlsConfig *tls.Config, token string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(callContext(t), http.MethodGet, url, nil)
	require.NoError(t, err)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := (&http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}).RoundTrip(req)
	require.NoError(t, err)
	body, err := io.ReadAll(res.Body)
	require.NoError(t, errors.Join(err, res.Body.Close()))
	return fmt.Sprintf("%d %s", res.StatusCode, body)
}

// grpcProbes returns a probe for each method that the node lists through gRPC reflection.
func grpcProbes(t *testing.T, n *harness.Node) map[string][]probe {
	t.Helper()
	stream, err := reflectionpb.NewServerReflectionClient(n.Conn).ServerReflectionInfo(callContext(t))
	require.NoError(t, err)
	require.NoError(t, stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}))
	listed, err := stream.Recv()
	require.NoError(t, err)
	probes := make(map[string][]probe)
	for _, service := range listed.GetListServicesResponse().GetService() {
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service.GetName()))
		require.NoError(t, err)
		methods := d.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			name := fmt.Sprintf("/%s/%s", service.GetName(), methods.Get(i).Name())
			probes[name] = []probe{grpcProbe(n, name, methods.Get(i))}
		}
	}
	return probes
}

// grpcFields are the field values that make each request valid enough to reach all of its authorization checks.
var grpcFields = []string{
	`"name":"X"`, `"topic":"X"`, `"topics":["X"]`, `"group":"X"`, `"partitions":1`, `"set_config":{"retention.ms":"-1"}`, `"record":{}`, `"records":[{}]`,
	`"record_batches":"AAAA"`, `"batch":{"topic":"X","records":[{}]}`, `"latest":true`, `"latest":{}`, `"member_id":"m"`, `"member_epoch":9`, `"sequence":1`,
	`"transactional_id":"X"`, `"subject":"X"`, `"scope":"X"`, `"before_offsets":{"0":0}`,
}

func grpcProbe(n *harness.Node, name string, m protoreflect.MethodDescriptor) probe {
	return func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
		t.Helper()
		req, res := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
		parse := func(fields string) error {
			return protojson.Unmarshal([]byte("{"+strings.ReplaceAll(fields, "X", probeResource)+"}"), req)
		}
		require.NoError(t, parse(strings.Join(slices.DeleteFunc(slices.Clone(grpcFields), func(f string) bool { return parse(f) != nil }), ",")))
		if m.Name() == "ListTransactions" { // the probes' transactional id is idle, so it matches no topic
			require.NoError(t, parse(`"all":true`))
		}
		if m.Name() == "ConsumePartitions" {
			require.NoError(t, parse(`"options":{"group":"X"},"open":[{"id":1,"topic":"X"}]`))
		}
		if m.Name() == "ResetOffsets" {
			require.NoError(t, parse(`"group":"X","topics":[{"topic":"X","offsets":[{}]}]`))
		}
		if m.Name() == "UndoGroup" { // the topics that an undo checks are those of the saved offsets
			_, err := n.DeleteGroup(callContext(t), &streamhousev1.DeleteGroupRequest{Group: probeResource})
			require.NoError(t, err)
		}
		if m.Name() == "ListSubjects" { // an earlier probe may have deleted the subject
			_, err := streamhousev1.NewSchemaServiceClient(n.Conn).RegisterSchema(callContext(t),
				&streamhousev1.RegisterSchemaRequest{Subject: probeResource, Schema: &streamhousev1.Schema{Text: `"int"`}})
			require.NoError(t, err)
		}
		conn := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(tlsConfig)).Conn
		defer func() { _ = conn.Close() }()
		stream, err := conn.NewStream(callContext(t), &grpc.StreamDesc{ServerStreams: true}, name, grpc.WaitForReady(true))
		require.NoError(t, err)
		_ = stream.SendMsg(req) // RecvMsg returns the error
		err = stream.RecvMsg(res)
		return fmt.Sprint(err, res)
	}
}

// kafkaProbes returns probes for the oldest and the newest version of each Kafka API that the node supports.
func kafkaProbes(t *testing.T, addr string) map[string][]probe {
	t.Helper()
	probes := make(map[string][]probe)
	for _, api := range sendKafka(t, addr, harness.ClientTLS(), kmsg.NewPtrApiVersionsRequest()).(*kmsg.ApiVersionsResponse).ApiKeys {
		name := auth.Kafka + kmsg.NameForKey(api.ApiKey)
		// Older versions are not served (Produce), have no error code (DescribeLogDirs) or have no key type (FindCoordinator).
		oldest := map[kmsg.Key]int16{kmsg.Produce: 3, kmsg.DescribeLogDirs: 3, kmsg.FindCoordinator: 1}[kmsg.Key(api.ApiKey)]
		for _, version := range []int16{max(api.MinVersion, oldest), api.MaxVersion} {
			probes[name] = append(probes[name], func(t *testing.T, tlsConfig *tls.Config, topicID [16]byte) string {
				t.Helper()
				var responses []kmsg.Response
				for _, req := range kafkaRequests(t, api.ApiKey, version, topicID) {
					res := sendKafka(t, addr, tlsConfig, req)
					if res == nil {
						return "connection closed"
					}
					responses = append(responses, res)
				}
				text, err := json.Marshal(responses)
				require.NoError(t, err)
				return string(text)
			})
		}
	}
	return probes
}

// kafkaRequests returns the request from kafkaRequest. If the request type has a transactional form with other
// permissions, it returns that form too.
func kafkaRequests(t *testing.T, key, version int16, topicID [16]byte) []kmsg.Request {
	t.Helper()
	plain, transactional := kafkaRequest(t, key, version, topicID), kafkaRequest(t, key, version, topicID)
	switch r := transactional.(type) {
	case *kmsg.FindCoordinatorRequest:
		r.CoordinatorType = 1
	case *kmsg.InitProducerIDRequest:
		plain.(*kmsg.InitProducerIDRequest).TransactionalID = nil
		r.TransactionTimeoutMillis, r.ProducerID, r.ProducerEpoch = 60_000, -1, -1
	case *kmsg.ProduceRequest:
		b := record.NewBuilder(record.BuilderConfig{ProducerID: 1 << 40, Transactional: true})
		b.Append(record.Record{})
		batch, err := b.Build()
		require.NoError(t, err)
		r.TransactionID, r.Topics[0].Partitions[0].Records = new(probeResource), batch
	default:
		return []kmsg.Request{plain}
	}
	return []kmsg.Request{plain, transactional}
}

// kafkaRequest returns a request that is valid enough to reach all of its authorization checks.
func kafkaRequest(t *testing.T, key, version int16, topicID [16]byte) kmsg.Request {
	t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
	b.Append(record.Record{})
	batch, err := b.Build()
	require.NoError(t, err)
	req := kmsg.RequestForKey(key)
	fillRequest(reflect.ValueOf(req).Elem(), "", map[string]any{
		"Version": version, "Topic": probeResource, "TopicNames": probeResource, "TopicID": topicID, "SubscribedTopicNames": probeResource, "ResourceName": probeResource,
		"Group": probeResource, "Groups": probeResource, "CoordinatorKey": probeResource, "CoordinatorKeys": probeResource, "ResourceType": kmsg.ConfigResourceTypeTopic,
		"Records": []byte(batch), "Acks": -1, "SessionTimeoutMillis": 10_000, "MemberID": "m", "Protocol": "range", "ProtocolType": "consumer",
		"TransactionalID": probeResource, "TransactionalIDs": probeResource, "StateFilters": []string{}, "ProducerIDFilters": []int64{}, "DurationFilterMillis": -1,
		"StatesFilter": []string{}, "TypesFilter": []string{}, "Name": "retention.ms", "Value": "-1", "Type": "user", "Key": "request_rate", "Remove": true,
		"GroupID": probeResource, "GroupIDs": probeResource,
	})
	switch r := req.(type) {
	case *kmsg.MetadataRequest:
		if version == 0 {
			r.Topics = nil
		}
	case *kmsg.ShareFetchRequest:
		r.Topics[0].Partitions[0].AcknowledgementBatches, r.ForgottenTopicsData, r.MaxRecords, r.MaxBytes = nil, nil, 1, 1
	case *kmsg.ShareAcknowledgeRequest:
		r.ShareSessionEpoch = 1
	case *kmsg.OffsetFetchRequest:
		// As in Kafka, an unknown member of a consumer group is rejected before the topics are authorized.
		r.Groups[0].MemberID, r.Groups[0].MemberEpoch = nil, -1
	case *kmsg.DescribeConfigsRequest:
		r.Resources = append(r.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker},
			kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: probeResource})
	case *kmsg.AlterConfigsRequest:
		r.Resources = append(r.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker},
			kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: probeResource})
	case *kmsg.IncrementalAlterConfigsRequest:
		r.Resources = append(r.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeBroker},
			kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: probeResource})
	}
	return req
}

// fillRequest gives each slice in v one element, and sets each field whose name is a key of values.
func fillRequest(v reflect.Value, name string, values map[string]any) {
	value, known := values[name]
	switch {
	case !v.CanSet():
	case known && reflect.TypeOf(value).ConvertibleTo(v.Type()):
		v.Set(reflect.ValueOf(value).Convert(v.Type()))
	case known && v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillRequest(v.Elem(), name, values)
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillRequest(v.Index(0), name, values)
	case v.Kind() == reflect.Struct:
		for field, inner := range v.Fields() {
			fillRequest(inner, field.Name, values)
		}
	}
}

// sendKafka sends a request on a new connection. It returns nil if the node closes the connection without responding.
func sendKafka(t *testing.T, addr string, tlsConfig *tls.Config, req kmsg.Request) kmsg.Response {
	t.Helper()
	conn, err := tls.Dial("tcp", addr, tlsConfig)
	require.NoError(t, err)
	defer func() { _ = conn.Close() }()
	require.NoError(t, conn.SetDeadline(time.Now().Add(syncTimeout)))
	if req.Key() == kmsg.ShareAcknowledge.Int16() { // It needs a share session, which ends with its connection.
		open := &kmsg.ShareFetchRequest{Version: 1, GroupID: new(probeResource), MemberID: new("m")}
		if exchangeKafka(t, conn, open) == nil {
			return nil
		}
	}
	return exchangeKafka(t, conn, req)
}

func exchangeKafka(t *testing.T, conn io.ReadWriter, req kmsg.Request) kmsg.Response {
	t.Helper()
	_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
	require.NoError(t, err)
	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return nil
	}
	frame, res := make([]byte, size), req.ResponseKind()
	_, err = io.ReadFull(conn, frame)
	require.NoError(t, err)
	if frame = frame[4:]; res.IsFlexible() && kmsg.Key(res.Key()) != kmsg.ApiVersions {
		frame = frame[1:]
	}
	require.NoError(t, res.ReadFrom(frame))
	return res
}
