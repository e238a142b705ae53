package dev

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/portmap"
	"github.com/streamhouse/streamhouse/node/config"
)

// loadSecondNode returns the settings that the second node gets.
func loadSecondNode(t *testing.T, c Config) config.Config {
	t.Helper()
	c.Nodes, c.Dir, c.ObjectStore = 3, t.TempDir(), "file:///objects"
	c.GRPCPort, c.HTTPPort, c.RaftPort, c.GossipPort, c.NetworkKafkaPort, c.networkHost = 50051, 8080, 7000, 7946, 29092, "10.88.0.2"
	require.NoError(t, c.Validate())
	nodes, flags := c.nodes(), make(map[string]string)
	for _, arg := range strings.Split(strings.Join(c.serverArgs(nodes[1], nodes), " "), " --")[1:] {
		name, value, ok := strings.Cut(arg, " ")
		if !ok {
			value = "true"
		}
		flags[name] = value
	}
	cfg, err := config.Load(config.Sources{Flags: flags, Environ: c.memoryEnv()})
	require.NoError(t, err)
	return cfg
}

func TestNodesLeaveLoopbackOnlyWithHost(t *testing.T) {
	cfg := loadSecondNode(t, Config{KafkaPort: 9092})
	require.False(t, cfg.Insecure, "the node would reject any other address")
	require.Equal(t, map[string]string{"": "127.0.0.1:9094"}, cfg.KafkaAddr)

	cfg = loadSecondNode(t, Config{KafkaPort: 9092, Host: "0.0.0.0"})
	require.Equal(t, map[string]string{"": "0.0.0.0:9094", "network": "0.0.0.0:29094"}, cfg.KafkaAddr)
	require.Equal(t, map[string]string{"": "127.0.0.1:9094", "network": "10.88.0.2:29094"}, cfg.KafkaAdvertise)
	require.Equal(t, "127.0.0.1:7001", cfg.RaftAddr)
	require.Equal(t, "127.0.0.1:7947", cfg.GossipAddr)

	require.Empty(t, loadSecondNode(t, Config{Host: "0.0.0.0"}).KafkaAddr, "--kafka-port 0 disables both listeners")
}

func TestMappedPortsOverrideTheAdvertisedHost(t *testing.T) {
	cfg := loadSecondNode(t, Config{KafkaPort: 9092, Host: "0.0.0.0", AdvertiseHost: "build-host", portMap: portmap.Map{9094: "localhost:32768"}})
	require.Equal(t, "localhost:32768", cfg.KafkaAdvertise[""])
	require.Equal(t, "build-host:50052", cfg.AdvertiseClientAddr)
}

func TestNodesShareTheMemoryLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	require.False(t, loadSecondNode(t, Config{}).LowMemory)
	require.False(t, loadSecondNode(t, Config{MemoryLimit: 2 << 30}).LowMemory)
	require.True(t, loadSecondNode(t, Config{MemoryLimit: 1 << 30}).LowMemory)

	c := Config{Nodes: 2, MemoryLimit: ownBytes + 200_000_000}
	require.Contains(t, c.memoryEnv(), "GOMEMLIMIT=90000000")
	t.Setenv("GOMEMLIMIT", "1GiB")
	t.Setenv("STREAMHOUSE_LOW_MEMORY", "false")
	require.Empty(t, c.memoryEnv())
}

func TestPortMapMustCoverTheKafkaPortsOfAllNodes(t *testing.T) {
	c := Config{Nodes: 3, KafkaPort: 9092, portMap: portmap.Map{9092: "localhost:32768"}}
	require.ErrorContains(t, c.checkPortMap(), "does not map the Kafka listeners on 127.0.0.1:9094, 127.0.0.1:9096")
	c.portMap = portmap.Map{50051: "localhost:32768"}
	require.NoError(t, c.checkPortMap(), "the user needs only gRPC")
}

func TestAdvertisedHostMustBeUsable(t *testing.T) {
	for _, host := range []string{"0.0.0.0", "[::1]", "box:9092", "http://box"} {
		require.ErrorContains(t, (&Config{AdvertiseHost: host}).validateHosts(), "--advertise-host")
	}
	require.NoError(t, (&Config{AdvertiseHost: "::1"}).validateHosts())
}

func TestExposedNodesCheckHostNames(t *testing.T) {
	cfg := loadSecondNode(t, Config{Host: "0.0.0.0", AdvertiseHost: "box.example"})
	require.NotEmpty(t, cfg.HTTPHosts, "without a list, the node would accept any name")
	require.Contains(t, cfg.AdvertisedHosts(), "box.example")
	t.Setenv("STREAMHOUSE_HTTP_HOSTS", "mine.example")
	require.Empty(t, loadSecondNode(t, Config{Host: "0.0.0.0"}).HTTPHosts, "a flag would override the user's variable")
}
