package integration_test

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// Without security, a deletion through any protocol is in the log of the node that served it, and in the events that
// another node lists.
func TestDeletionsLeaveATraceThroughEveryProtocol(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: map[string]string{"http-api": "true", "log-level": "error"}})
	addrs, n := c.ListenKafka(), c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	for _, topic := range []string{"by-kafka", "by-grpc", "by-http", "by-socket"} {
		c.CreateTopic(topic, 1, nil)
	}

	kafka, err := kgo.NewClient(kgo.SeedBrokers(addrs[0]), kgo.ClientID("terraform"))
	require.NoError(t, err)
	defer kafka.Close()
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: new("by-kafka")}}
	res, err := req.RequestWith(callContext(t), kafka.SeedBrokers()[0])
	require.NoError(t, err)
	require.Zero(t, res.Topics[0].ErrorCode)
	_, stderr, code := runCLI(callContext(t), t, n, "topic", "delete", "by-grpc")
	require.Zero(t, code, stderr)
	require.Regexp(t, "^20", sendRoute(t, n, nil, "DELETE /topics/by-http"))
	runOnAdminSocket(t, n, "topic", "delete", "by-socket")
	require.Regexp(t, "^200", sendHTTP(t, n, nil, "", `POST /subjects/orders-value/versions {"schema":"\"int\""}`))
	require.Regexp(t, "^200", sendHTTP(t, n, nil, "", "DELETE /subjects/orders-value"))

	const anonymous, served = `An anonymous caller at 127\.0\.0\.1 `, `\b.* Previously: .* Node n1 served the request`
	waitEvents(t, c.Nodes[1],
		anonymous+`\(client "terraform"\) made a change: delete topic by-kafka`+served,
		anonymous+`made a change: delete topic by-grpc`+served,
		anonymous+`made a change: delete topic by-http`+served,
		`A caller on the admin socket made a change: delete topic by-socket`+served,
		anonymous+`made a change: delete subject "orders-value`+served)
	n.Stop() // This flushes the log.
	require.Len(t, regexp.MustCompile(`delete (topic|subject) .*previous`).FindAllString(n.Logs(), -1), 5)
	require.Regexp(t, `kafka/DeleteTopics.*by-kafka.*client_id.*terraform`, n.Logs())
}
