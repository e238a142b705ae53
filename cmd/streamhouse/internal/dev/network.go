package dev

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/internal/portmap"
)

// Loopback is the default of Config.Host.
const Loopback = "127.0.0.1"

// networkListener is the name of the Kafka listener for other containers. A Kafka client follows the advertised address
// even if it has already reached the node, and a published port is not reachable at the same address from the host and
// from a container. The gRPC clients need no second listener, because they fall back to the address that they were
// given.
const networkListener = "network"

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func loopback(port int) string { return hostPort(Loopback, port) }

// host returns the address on which the nodes listen for clients.
func (c *Config) host() netip.Addr {
	ip, _ := netip.ParseAddr(cmp.Or(c.Host, Loopback)) // Validate rejects the zero value.
	return ip
}

// Exposed reports whether other machines or containers can reach the nodes.
func (c *Config) Exposed() bool { return !c.host().IsLoopback() }

// advertised returns the address at which clients reach a port.
func (c *Config) advertised(port int) string {
	switch {
	case c.portMap[port] != "":
		return c.portMap[port]
	case c.AdvertiseHost != "":
		return hostPort(c.AdvertiseHost, port)
	case c.host().IsUnspecified():
		return loopback(port)
	}
	return hostPort(c.host().String(), port)
}

// hasNetworkListener reports whether the nodes may have the listener for other containers.
func (c *Config) hasNetworkListener() bool {
	return c.host().IsUnspecified() && c.KafkaPort != 0 && c.NetworkKafkaPort != 0
}

// findNetworkHost returns the name under which other containers reach this one, or "" if it has no network. Docker's
// default network resolves no names, so an IP address is preferred. With several addresses, each network needs another
// one, and only the host name resolves to the right one.
func findNetworkHost() (string, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return "", fmt.Errorf("list the network interfaces: %w", err)
	}
	var v4, v6 []string
	for _, addr := range addrs {
		switch n, ok := addr.(*net.IPNet); {
		case !ok || !n.IP.IsGlobalUnicast():
		case n.IP.To4() != nil:
			v4 = append(v4, n.IP.String())
		default:
			v6 = append(v6, n.IP.String())
		}
	}
	ips := v4
	if len(ips) == 0 {
		ips = v6
	}
	if len(ips) > 1 {
		return os.Hostname()
	}
	return cmp.Or(ips...), nil
}

// prepareAdvertising determines the addresses that the nodes advertise. It waits for the file of --advertise-file.
func (c *Config) prepareAdvertising(ctx context.Context) (err error) {
	if c.hasNetworkListener() {
		if c.networkHost, err = findNetworkHost(); err != nil {
			return err
		}
	}
	if c.AdvertiseFile == "" {
		return nil
	}
	var listeners []string
	for _, n := range c.nodes() {
		if listeners = append(listeners, n.listen.grpc); n.listen.kafka != "" {
			listeners = append(listeners, n.listen.kafka)
		}
	}
	c.Logf("waiting for the advertised addresses in %s", c.AdvertiseFile)
	c.portMap, err = portmap.Await(ctx, c.AdvertiseFile, c.AdvertiseHost, listeners)
	if err = cmp.Or(err, c.checkPortMap()); err != nil {
		return fmt.Errorf("--advertise-file %s: %w", c.AdvertiseFile, err)
	}
	return nil
}

// checkPortMap rejects a map that has the Kafka ports of only some nodes. Clients would reach only some partitions.
func (c *Config) checkPortMap() error {
	var missing []string
	for _, n := range c.nodes() {
		if c.portMap.Lookup(n.listen.kafka) == "" {
			missing = append(missing, n.listen.kafka)
		}
	}
	if len(missing) > 0 && len(missing) < c.Nodes {
		return fmt.Errorf("the file does not map the Kafka listeners on %s; publish the ports of all nodes, or use --nodes 1",
			strings.Join(missing, ", "))
	}
	return nil
}

// validateHosts checks Host and AdvertiseHost.
func (c *Config) validateHosts() error {
	if !c.host().IsValid() {
		return fmt.Errorf("--host %q: must be an IP address, such as 0.0.0.0", c.Host)
	}
	if ip, err := netip.ParseAddr(c.AdvertiseHost); ip.IsUnspecified() || err != nil && strings.ContainsAny(c.AdvertiseHost, ":/[], ") {
		return fmt.Errorf("--advertise-host %q: must be a host name or an IP address that clients can connect to, without a port", c.AdvertiseHost)
	}
	return nil
}

// clientArgs returns the flags of a node's listeners for clients. It omits the advertised addresses that equal the
// listen addresses, so that the user can still set those in the environment.
func (c *Config) clientArgs(n *Node) []string {
	args := []string{"--grpc-addr", n.listen.grpc, "--http-addr", n.listen.http, "--http-api"}
	if c.Exposed() {
		args = append(args, "--insecure")
		if os.Getenv("STREAMHOUSE_HTTP_HOSTS") == "" { // Beyond loopback, a node rejects unknown host names only if it has a list.
			args = append(args, "--http-hosts", "localhost")
		}
	}
	if c.host().IsUnspecified() {
		args = append(args, "--advertise-addr", Loopback) // Raft and gossip stay on loopback.
	}
	if n.GRPCAddr != n.listen.grpc {
		args = append(args, "--advertise-client-addr", n.GRPCAddr)
	}
	if n.KafkaAddr == "" {
		return args
	}
	listen, advertise := n.listen.kafka, n.KafkaAddr
	if n.NetworkKafkaAddr != "" {
		listen += "," + networkListener + "=" + n.listen.networkKafka
		advertise += "," + networkListener + "=" + n.NetworkKafkaAddr
	}
	if args = append(args, "--kafka-addr", listen); advertise != listen {
		args = append(args, "--kafka-advertise", advertise)
	}
	return args
}
