package integration_test

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	queueMethodPrefix = "/streamhouse.v1.QueueService/"
	probeLetterTopic  = "logs-dead-letters"
)

// adaptQueueProbes makes the probes of QueueService and of Kafka's share requests reach all of their checks.
func adaptQueueProbes(c *harness.Cluster, kafkaAddr string, probes map[string][]probe) {
	n, config := c.Nodes[0], map[string]string{groupconfig.DeliveryLimit: "3"}
	c.CreateTopic(probeLetterTopic, 1, nil)
	for method, req := range map[string]proto.Message{
		"CreateQueue": &streamhousev1.CreateQueueRequest{Name: probeResource, Topics: []string{probeResource}, Config: config},
		"AlterQueue":  &streamhousev1.AlterQueueRequest{Name: probeResource, SetConfig: config, AddTopics: []string{probeLetterTopic}, RemoveTopics: []string{probeResource}},
		"Receive":     &streamhousev1.ReceiveRequest{Queue: probeResource},
	} {
		probes[queueMethodPrefix+method] = []probe{func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
			t.Helper()
			return invokeQueueMethod(t, n, tlsConfig, method, req)
		}}
	}
	probes[queueMethodPrefix+"Settle"] = []probe{settleProbe(n)}
	for method, list := range probes {
		if strings.HasPrefix(method, queueMethodPrefix) || strings.HasPrefix(method, auth.Kafka) && strings.Contains(method, "Share") {
			topic, letters := probeResource, probeLetterTopic
			if method == queueMethodPrefix+"RedriveQueue" { // Without letters, only the dead-letter topic is checked.
				topic, letters = letters, topic
			}
			for i := range list {
				list[i] = probeOnQueue(n, kafkaAddr, topic, letters, list[i])
			}
		}
	}
}

func invokeQueueMethod(t *testing.T, n *harness.Node, tlsConfig *tls.Config, method string, req proto.Message) string {
	t.Helper()
	conn := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(tlsConfig)).Conn
	defer func() { _ = conn.Close() }()
	res := &emptypb.Empty{} // It keeps the text of any response as unknown fields.
	return fmt.Sprint(conn.Invoke(callContext(t), queueMethodPrefix+method, req, res, grpc.WaitForReady(true)), res)
}

// settleProbe accepts a record that an administrator has received.
func settleProbe(n *harness.Node) probe {
	return func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
		t.Helper()
		_, err := n.Produce(callContext(t), &streamhousev1.ProduceRequest{Topic: probeResource, Record: &streamhousev1.Record{}})
		require.NoError(t, err)
		got, err := streamhousev1.NewQueueServiceClient(n.Conn).Receive(callContext(t), &streamhousev1.ReceiveRequest{Queue: probeResource, MaxWaitMs: 20_000})
		require.NoError(t, err)
		require.Len(t, got.GetDeliveries(), 1)
		return invokeQueueMethod(t, n, tlsConfig, "Settle", &streamhousev1.SettleRequest{Queue: probeResource, Settlements: []*streamhousev1.Settlement{
			{Receipt: got.GetDeliveries()[0].GetReceipt(), Action: streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT},
		}})
	}
}

// probeOnQueue replaces the probes' consumer group with a queue while a probe runs.
func probeOnQueue(n *harness.Node, kafkaAddr, topic, letters string, send probe) probe {
	return func(t *testing.T, tlsConfig *tls.Config, topicID [16]byte) string {
		t.Helper()
		queues := streamhousev1.NewQueueServiceClient(n.Conn)
		_, err := n.DeleteGroup(callContext(t), &streamhousev1.DeleteGroupRequest{Group: probeResource})
		require.NoError(t, err)
		_, err = n.AlterTopic(callContext(t), &streamhousev1.AlterTopicRequest{Name: letters, SetConfig: map[string]string{fsm.ConfigDeadLetters: "true"}})
		require.NoError(t, err)
		_, err = queues.CreateQueue(callContext(t), &streamhousev1.CreateQueueRequest{
			Name: probeResource, Topics: []string{topic}, Config: map[string]string{groupconfig.DeadLetterTopic: letters},
		})
		require.NoError(t, err)
		response := send(t, tlsConfig, topicID)
		sendKafka(t, kafkaAddr, harness.ClientTLS(), &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: probeResource, MemberID: "m", MemberEpoch: -1})
		if _, err := queues.DeleteQueue(callContext(t), &streamhousev1.DeleteQueueRequest{Name: probeResource}); err != nil {
			require.ErrorContains(t, err, "does not exist")
		}
		return response
	}
}
