package integration_test

import (
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

// While an upgrade is held, a group rejects members of the other protocol, and the node logs why. After the upgrade,
// the groups that the release has stored accept them.
func TestMixedGroupsNeedAFinishedUpgrade(t *testing.T) {
	t.Parallel()
	older := releasesWith(func(r release) bool { return r.featureLevel < fsm.FeatureLevelMixedGroups })
	u := &upgrade{Cluster: older[len(older)-1].prepare(t, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"shards": "1"}})}
	addrs, n := u.ListenKafka(), u.Nodes[0]
	u.Start()
	u.WaitInSync(syncTimeout)
	classic, consumer := rolling.Member{Library: rolling.FranzGo, Classic: true}, rolling.Member{Library: rolling.FranzGo}
	groups := make(map[string]*rolling.Group)
	for name, first := range map[string]rolling.Member{"classic": classic, "consumer": consumer} {
		groups[name] = rolling.Start(t, rolling.Config{Addrs: addrs, Name: name, Heartbeat: 200 * time.Millisecond, Faults: true})
		require.NoError(t, groups[name].Add(0, first))
	}
	awaitBalance := func() {
		t.Helper()
		for name, g := range groups {
			require.NoError(t, g.AwaitBalance(t.Context()), name)
		}
	}
	awaitBalance()
	_, err := client.NewAdmin(u.Client(client.Config{})).HoldUpgrade(callContext(t))
	require.NoError(t, err)
	n.Stop()
	u.restart(t, n, harness.Binary(t))
	awaitBalance()

	cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
	require.NoError(t, err)
	defer cl.Close()
	heartbeat, err := (&kmsg.ConsumerGroupHeartbeatRequest{
		Group: "classic", MemberID: "early", RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{"classic"},
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}).RequestWith(callContext(t), cl)
	require.NoError(t, err)
	require.ErrorIs(t, kerr.ErrorForCode(heartbeat.ErrorCode), kerr.GroupIDNotFound)
	require.Contains(t, *heartbeat.ErrorMessage, "feature level")
	require.Eventually(t, func() bool { return rejectedProtocol.MatchString(n.Logs()) }, syncTimeout, 50*time.Millisecond)
	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{"consumer"}}
	join, err := (&kmsg.JoinGroupRequest{
		Group: "consumer", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}).RequestWith(callContext(t), cl)
	require.NoError(t, err)
	require.ErrorIs(t, kerr.ErrorForCode(join.ErrorCode), kerr.InconsistentGroupProtocol)

	u.finish(t)
	require.NoError(t, groups["classic"].Add(1, consumer))
	require.NoError(t, groups["consumer"].Add(1, classic))
	awaitBalance()
	for name, g := range groups {
		require.NoError(t, g.Finish(t.Context()), name)
	}
}

var rejectedProtocol = regexp.MustCompile(`rejected a group member that uses another protocol.*classic.*feature level`)
