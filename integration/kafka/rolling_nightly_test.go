//go:build nightly

package kafka_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

// rollingCase is a combination of a library, an assignor and a kind of membership.
type rollingCase struct {
	name    string
	classic rolling.Member
	static  bool
	// unconvertible is set for the cooperative assignor of librdkafka, which puts user data into the assignment of a
	// member that has had partitions.
	unconvertible bool
}

func rollingCases(t *testing.T) (cases []rollingCase) {
	t.Helper()
	libraries := map[string]rolling.Library{"java": rolling.Java(t), "librdkafka": rolling.Librdkafka(t), "franz-go": rolling.FranzGo}
	for name, library := range libraries {
		for assignor, cooperative := range map[string]bool{"eager": false, "cooperative": true} {
			for membership, static := range map[string]bool{"dynamic": false, "static": true} {
				cases = append(cases, rollingCase{
					name: name + "-" + assignor + "-" + membership, static: static, unconvertible: name == "librdkafka" && cooperative,
					classic: rolling.Member{Library: library, Classic: true, Cooperative: cooperative},
				})
			}
		}
	}
	return cases
}

func convertibleCases(t *testing.T) []rollingCase {
	t.Helper()
	return slices.DeleteFunc(rollingCases(t), func(rc rollingCase) bool { return rc.unconvertible })
}

func (rc rollingCase) start(t *testing.T, addrs []string) *rolling.Group {
	t.Helper()
	return rolling.Start(t, rolling.Config{Addrs: addrs, Name: rc.name, Static: rc.static, Heartbeat: rollingHeartbeat})
}

// Each library rolls a group to the protocol of KIP-848 and back. Apache Kafka passes the same test.
func TestRollingMatrix(t *testing.T) {
	t.Run("kafka", func(t *testing.T) {
		rollAllCases(t, kafka.StartBrokers(t, kafka.Options{Settings: []string{"group.consumer.min.heartbeat.interval.ms=100"}}).Addrs)
	})
	t.Run("streamhouse", func(t *testing.T) { rollAllCases(t, startCluster(t).addrs) })
}

func rollAllCases(t *testing.T, addrs []string) {
	t.Helper()
	for _, rc := range rollingCases(t) {
		t.Run(rc.name, func(t *testing.T) {
			t.Parallel()
			g, consumer := rc.start(t, addrs), rolling.Member{Library: rc.classic.Library}
			if rc.unconvertible {
				rollBackOnly(t, g, rc.classic, consumer, rc.static)
			} else {
				rollAndRollBack(t, g, rc.classic, consumer, nil)
			}
		})
	}
}

// The Go client replaces the classic members of each library, and they replace it again.
func TestRollingMatrixWithGoClient(t *testing.T) {
	c := startCluster(t)
	native := rolling.Member{Library: rolling.GoClient(c.Client(client.Config{}))}
	for _, rc := range convertibleCases(t) {
		t.Run(rc.name, func(t *testing.T) {
			t.Parallel()
			rollAndRollBack(t, rc.start(t, c.addrs), rc.classic, native, nil)
		})
	}
}

// Each library rolls a group while its coordinator changes.
func TestRollingMatrixWithCoordinatorChanges(t *testing.T) {
	for _, rc := range convertibleCases(t) {
		t.Run(rc.name, func(t *testing.T) {
			t.Parallel()
			rollThroughCoordinatorChanges(t, rolling.Config{Static: rc.static}, rc.classic)
		})
	}
}

// rollBackOnly rolls a group to the classic protocol. It then checks that the group rejects a member of the other
// protocol, and keeps running.
func rollBackOnly(t *testing.T, g *rolling.Group, classic, consumer rolling.Member, static bool) {
	t.Helper()
	require.NoError(t, g.Fill(t.Context(), consumer))
	require.NoError(t, g.Roll(t.Context(), classic, nil))
	if !static { // Static members have not rebalanced, so their assignments are still the coordinator's.
		require.NoError(t, g.Remove(0))
		require.NoError(t, g.AwaitBalance(t.Context()))
		require.NoError(t, g.Add(0, consumer))
		require.ErrorContains(t, g.AwaitBalance(t.Context()), "The group id does not exist")
		require.Error(t, g.Remove(0))
		require.NoError(t, g.AwaitBalance(t.Context()))
	}
	require.NoError(t, g.Finish(t.Context()))
}
