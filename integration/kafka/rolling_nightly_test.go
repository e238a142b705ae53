//go:build nightly

package kafka_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
	"github.com/streamhouse/streamhouse/integration/harness/rolling"
)

var rollingVariants = []struct {
	name                string
	cooperative, static bool
}{{"eager", false, false}, {"cooperative", true, false}, {"eager-static", false, true}, {"cooperative-static", true, true}}

func rollingLibraries(t *testing.T) map[string]rolling.Library {
	t.Helper()
	return map[string]rolling.Library{"java": rolling.Java(t), "librdkafka": rolling.Librdkafka(t), "franz-go": rolling.FranzGo}
}

// Each library rolls a group to the protocol of KIP-848 and back. Apache Kafka passes the same test.
func TestRollingMatrix(t *testing.T) {
	for _, server := range []struct {
		name  string
		start func(*testing.T) []string
	}{{"kafka", startKafkaForRolling}, {"streamhouse", func(t *testing.T) []string { return startCluster(t).addrs }}} {
		t.Run(server.name, func(t *testing.T) {
			addrs := server.start(t)
			for name, library := range rollingLibraries(t) {
				for _, v := range rollingVariants {
					t.Run(name+"-"+v.name, func(t *testing.T) {
						t.Parallel()
						g := rolling.Start(t, rolling.Config{Addrs: addrs, Name: name + "-" + v.name, Static: v.static, Heartbeat: rollingHeartbeat})
						classic, consumer := rolling.Member{Library: library, Classic: true, Cooperative: v.cooperative}, rolling.Member{Library: library}
						if name == "librdkafka" && v.cooperative {
							rollCooperativeLibrdkafka(t, g, classic, consumer, v.static)
						} else {
							rollAndRollBack(t, g, classic, consumer, nil)
						}
					})
				}
			}
		})
	}
}

// The Go client replaces the classic members of each library, and they replace it again.
func TestRollingMatrixWithGoClient(t *testing.T) {
	c := startCluster(t)
	native := rolling.Member{Library: rolling.GoClient(c.Client(client.Config{}))}
	for name, library := range rollingLibraries(t) {
		for _, v := range rollingVariants {
			if name == "librdkafka" && v.cooperative {
				continue // Such a group cannot be converted.
			}
			t.Run(name+"-"+v.name, func(t *testing.T) {
				t.Parallel()
				g := rolling.Start(t, rolling.Config{Addrs: c.addrs, Name: name + "-" + v.name, Static: v.static, Heartbeat: rollingHeartbeat})
				rollAndRollBack(t, g, rolling.Member{Library: library, Classic: true, Cooperative: v.cooperative}, native, nil)
			})
		}
	}
}

// Each library rolls a group while its coordinator changes.
func TestRollingMatrixWithCoordinatorChanges(t *testing.T) {
	for name, library := range rollingLibraries(t) {
		for _, v := range rollingVariants {
			if name == "librdkafka" && v.cooperative {
				continue // Such a group cannot be converted.
			}
			t.Run(name+"-"+v.name, func(t *testing.T) {
				t.Parallel()
				classic := rolling.Member{Library: library, Classic: true, Cooperative: v.cooperative}
				rollThroughCoordinatorChanges(t, rolling.Config{Static: v.static}, classic)
			})
		}
	}
}

func startKafkaForRolling(t *testing.T) []string {
	t.Helper()
	return kafka.StartBrokers(t, kafka.Options{Settings: []string{"group.consumer.min.heartbeat.interval.ms=100"}}).Addrs
}

// rollCooperativeLibrdkafka tests only the way back. Once a member has had partitions, the cooperative assignor of
// librdkafka puts user data into its assignment, and the group cannot be converted.
func rollCooperativeLibrdkafka(t *testing.T, g *rolling.Group, classic, consumer rolling.Member, static bool) {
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
