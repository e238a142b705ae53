package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
)

// Hosts runs each node of a cluster in its own network namespace, connected to the others by a bridge. It can drop the
// packets between two hosts (Raft, gRPC and gossip alike) in both directions, in one direction, or at random, and can
// delay or change them. The test process can always reach every host.
//
// Hosts requires root, Linux, ip, tc, nsenter and iptables. It is not safe for concurrent use.
type Hosts struct {
	tb         testing.TB
	name       string // name of the bridge, and prefix of the namespace names
	subnet     [3]int // the first three bytes of all addresses
	base       int    // last byte of the first address in this cluster's range
	namespaces map[string]string
	ports      map[string]string // the bridge's end of each host's link
	hasRules   bool
	queues     uint16 // number of packet queues ever opened
}

const (
	hostsPrefix = "shtest" // prefix of all bridge and namespace names
	// clustersPerSubnet is the number of clusters that share one /24 subnet.
	clustersPerSubnet = 16
	hostsPerCluster   = 16
)

var hostClusters atomic.Int64

func newHosts(tb testing.TB) *Hosts {
	tb.Helper()
	if os.Geteuid() != 0 {
		tb.Fatal("network namespaces require root; run the integration tests as root")
	}
	sweepHosts()
	number := int(hostClusters.Add(1) - 1)
	pid := os.Getpid()
	h := &Hosts{
		tb: tb, name: fmt.Sprintf("%s%x-%x", hostsPrefix, pid, number), // Linux limits interface names to 15 characters.
		namespaces: make(map[string]string),
		ports:      make(map[string]string),
		subnet:     [3]int{10, 100 + (pid/256+number/clustersPerSubnet)%100, pid % 256},
		base:       number % clustersPerSubnet * hostsPerCluster,
	}
	h.ip("link", "add", h.name, "type", "bridge")
	tb.Cleanup(func() {
		for _, ns := range h.namespaces {
			if err := command("ip", "netns", "del", ns); err != nil {
				tb.Error(err)
			}
		}
		if err := command("ip", "link", "del", h.name); err != nil {
			tb.Error(err)
		}
	})
	h.ip("addr", "add", h.address(1)+"/28", "dev", h.name)
	h.ip("link", "set", h.name, "up")
	return h
}

// sweepHosts removes the namespaces and bridges that killed test processes left behind.
func sweepHosts() {
	namespaces, _ := filepath.Glob("/run/netns/" + hostsPrefix + "*")
	bridges, _ := filepath.Glob("/sys/class/net/" + hostsPrefix + "*")
	for _, path := range append(namespaces, bridges...) {
		name := filepath.Base(path)
		hex, _, _ := strings.Cut(strings.TrimPrefix(name, hostsPrefix), "-")
		pid, err := strconv.ParseInt(hex, 16, 32)
		if err != nil {
			continue
		}
		if _, err := os.Stat(fmt.Sprintf("/proc/%d", pid)); !errors.Is(err, os.ErrNotExist) {
			continue
		}
		// Ignore errors, because another test process may be sweeping too.
		if strings.HasPrefix(path, "/run/") {
			_ = command("ip", "netns", "del", name)
		} else {
			_ = command("ip", "link", "del", name)
		}
	}
}

func (h *Hosts) ip(args ...string) {
	h.tb.Helper()
	if err := command("ip", args...); err != nil {
		h.tb.Fatal(err)
	}
}

func (h *Hosts) address(number int) string {
	return fmt.Sprintf("%d.%d.%d.%d", h.subnet[0], h.subnet[1], h.subnet[2], h.base+number)
}

// Gateway returns the address of the test process on the bridge.
func (h *Hosts) Gateway() string { return h.address(1) }

// add creates a host for a node and returns its address.
func (h *Hosts) add(node string) string {
	h.tb.Helper()
	number := len(h.namespaces) + 2
	if number > hostsPerCluster-2 {
		h.tb.Fatalf("more than %d hosts in a cluster", hostsPerCluster-3)
	}
	ns := fmt.Sprintf("%s-%d", h.name, number)
	bridgeVeth := fmt.Sprintf("v%d%s", number, strings.TrimPrefix(h.name, hostsPrefix))
	h.ip("netns", "add", ns)
	h.namespaces[node], h.ports[node] = ns, bridgeVeth
	h.ip("link", "add", bridgeVeth, "type", "veth", "peer", "name", "eth0", "netns", ns)
	h.ip("link", "set", bridgeVeth, "master", h.name, "up")
	h.ip("-n", ns, "addr", "add", h.address(number)+"/28", "dev", "eth0")
	h.ip("-n", ns, "link", "set", "eth0", "up")
	h.ip("-n", ns, "link", "set", "lo", "up")
	return h.address(number)
}

// wrapCommand returns a command line that runs a binary on a node's host. nsenter execs the binary without forking, so
// the binary keeps the pid of the started process.
func (h *Hosts) wrapCommand(node, path string, args []string) (string, []string) {
	return "nsenter", append([]string{"--net=/run/netns/" + h.namespaces[node], path}, args...)
}

// addRule appends an iptables rule to the INPUT chain of a node's host.
func (h *Hosts) addRule(to *Node, args ...string) error {
	h.hasRules = true
	return command("nsenter", append([]string{"--net=/run/netns/" + h.namespaces[to.ID], "iptables", "-w", "-A", "INPUT"}, args...)...)
}

// Cut drops all packets from one node to another. It does not affect the other direction.
func (h *Hosts) Cut(from, to *Node) error { return h.addRule(to, "-s", from.host(), "-j", "DROP") }

// Isolate drops all packets between n and the other nodes.
func (h *Hosts) Isolate(n *Node, others ...*Node) error {
	var errs []error
	for _, o := range others {
		errs = append(errs, h.Cut(n, o), h.Cut(o, n))
	}
	return errors.Join(errs...)
}

// DropRandomly drops each packet that a node receives from other nodes with the given probability, from 0 to 1. TCP
// retransmits the packets, so the network becomes slow rather than unusable.
func (h *Hosts) DropRandomly(to *Node, probability float64) error {
	return h.addRule(to, "!", "-s", h.Gateway(), "-m", "statistic", "--mode", "random", "--probability", fmt.Sprint(probability), "-j", "DROP")
}

// DropLarge drops the packets from one node to another that exceed a size, as a link with a wrong MTU does.
func (h *Hosts) DropLarge(from, to *Node, maxBytes int) error {
	return h.addRule(to, "-s", from.host(), "-m", "length", "--length", fmt.Sprintf("%d:65535", maxBytes+1), "-j", "DROP")
}

// RejectPort resets all new and open TCP connections to a port of a node, as a firewall does.
func (h *Hosts) RejectPort(to *Node, port string) error {
	return h.addRule(to, "-i", "eth0", "-p", "tcp", "--dport", port, "-j", "REJECT", "--reject-with", "tcp-reset")
}

// Heal removes all packet filters.
func (h *Hosts) Heal() error {
	if !h.hasRules {
		return nil
	}
	var errs []error
	for _, ns := range h.namespaces {
		errs = append(errs, command("nsenter", "--net=/run/netns/"+ns, "iptables", "-w", "-F", "INPUT"))
	}
	h.hasRules = false
	return errors.Join(errs...)
}
