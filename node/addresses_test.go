package node

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/node/config"
)

// anyPortConfig returns the configuration of a node that has port 0 in every address.
func anyPortConfig(t *testing.T, id, dir string, flags map[string]string) config.Config {
	t.Helper()
	for _, name := range []string{"grpc-addr", "http-addr", "raft-addr", "gossip-addr", "kafka-addr"} {
		flags[name] = "127.0.0.1:0"
	}
	flags["advertise-addr"], flags["addresses-file"] = "localhost", filepath.Join(dir, id+".json")
	return testConfig(t, id, dir, flags)
}

// readAddresses waits for --addresses-file, and points the node's probes to the HTTP address in it.
func (r *testNode) readAddresses() (addrs map[string]string) {
	r.t.Helper()
	var text []byte
	require.True(r.t, waitFor(func() bool {
		text, _ = os.ReadFile(r.cfg.AddressesFile)
		return text != nil
	}))
	require.NoError(r.t, json.Unmarshal(text, &addrs))
	r.cfg.HTTPAddr = addrs["http"]
	return addrs
}

func kafkaMetadata(t *testing.T, addr string) *kmsg.MetadataResponse {
	t.Helper()
	c, err := kgo.NewClient(kgo.SeedBrokers(addr))
	require.NoError(t, err)
	defer c.Close()
	res, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), c.SeedBrokers()[0])
	require.NoError(t, err)
	return res
}

func TestClusterFormsWithPortZeroEverywhere(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var n *Node
	first := startNode(t, anyPortConfig(t, "n1", dir, map[string]string{
		"bootstrap-expect": "2", "kafka-advertise": "localhost:0", "advertise-client-addr": "localhost:0",
	}), func(started *Node) { n = started })
	addrs := first.readAddresses()
	require.Len(t, addrs, 5)
	for name, addr := range addrs {
		require.Regexp(t, `^localhost:[1-9]`, addr, name)
	}
	second := startNode(t, anyPortConfig(t, "n2", dir, map[string]string{"bootstrap-expect": "2", "join": addrs["gossip"]}))
	second.readAddresses()
	first.waitReady()
	second.waitReady()

	// A new cluster of several nodes can be ready before its feature level lets it record Kafka listeners.
	require.True(t, waitFor(func() bool { return n.advertises("kafka") }), "the Kafka listener is not registered")
	self, _ := n.Metadata().Node("n1")
	require.Equal(t, map[string]string{"grpc": addrs["grpc"], "http": addrs["http"], "kafka": addrs["kafka"]}, self.Listeners)
	require.Equal(t, addrs["gossip"], self.GossipAddr)
	second.stop()
	require.NoFileExists(t, second.cfg.AddressesFile)
}

func TestNodeAdvertisesThePortsThatArriveAfterItsStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	cfg := anyPortConfig(t, "n1", dir, map[string]string{"advertise-file": filepath.Join(dir, "ports")})
	for _, mapped := range []int{32768, 32769} { // A restarted container gets another port.
		r := startNode(t, cfg)
		kafkaAddr := r.readAddresses()["kafka"]
		require.True(t, waitFor(func() bool {
			code, body := r.ready()
			return code == http.StatusServiceUnavailable && strings.Contains(body, "waiting for the advertised addresses in "+cfg.AdvertiseFile)
		}))
		_, port, err := net.SplitHostPort(kafkaAddr)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(cfg.AdvertiseFile, []byte(port+"/tcp -> 0.0.0.0:"+strconv.Itoa(mapped)+"\n"), 0o600))
		brokers := kafkaMetadata(t, kafkaAddr).Brokers
		require.Equal(t, "127.0.0.1", brokers[0].Host)
		require.EqualValues(t, mapped, brokers[0].Port)
		r.stop()
	}
}

// The user may name /dev/stdout, which is such a link.
func TestAddressesFileNeverReplacesALink(t *testing.T) {
	t.Parallel()
	cfg := anyPortConfig(t, "n1", t.TempDir(), map[string]string{})
	require.NoError(t, os.Symlink(os.DevNull, cfg.AddressesFile))
	require.ErrorContains(t, startNode(t, cfg).waitExit(), "must be a regular file")
	require.FileExists(t, cfg.AddressesFile)
}
