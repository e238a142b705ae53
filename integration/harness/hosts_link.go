package harness

import (
	"fmt"
	"time"
)

// LimitLink limits the rate at which a node's host sends to all others together, including the object store and the
// clients. Packets wait in a queue for up to maxWait, and are dropped beyond that. Unlike [Narrow], the limit costs
// almost no CPU, and Heal does not remove it. It may be called again, and while the node runs.
//
// The queue is in a router between the host and the bridge, as in a hypervisor or a switch. In a queue on the host
// itself, the kernel would keep each connection to a few packets, so bulk transfers would hardly delay the others.
func (h *Hosts) LimitLink(n *Node, bitsPerSecond int, maxWait time.Duration) {
	h.tb.Helper()
	router := n.ID + "/router"
	if h.namespaces[router] == "" {
		h.insertRouter(n, router)
	}
	burstBytes := max(32<<10, bitsPerSecond/8/1000)
	h.run(router, fmt.Sprintf("tc qdisc replace dev eth0 root tbf rate %d burst %d latency %dus", bitsPerSecond, burstBytes, maxWait.Microseconds()))
}

// insertRouter adds a host that takes the node's place on the bridge, and answers ARP requests for both sides.
func (h *Hosts) insertRouter(n *Node, router string) {
	h.tb.Helper()
	h.add(router)
	port := h.ports[n.ID]
	h.ip("link", "set", port, "netns", h.namespaces[router])
	h.run(router, fmt.Sprintf(`cd /proc/sys/net/ipv4
		echo 1 >ip_forward
		for dev in eth0 %[1]s; do echo 1 >conf/$dev/proxy_arp; echo 0 >neigh/$dev/proxy_delay; done
		ip link set %[1]s up
		ip route add %[2]s dev %[1]s`, port, n.host()))
	// The queue drops a segment of 64 KiB as a whole. Cubic is the default of most distributions, but not of all test
	// machines.
	h.run(n.ID, fmt.Sprintf("ip link set eth0 gso_max_size 6000; ip route replace %s/28 dev eth0 congctl cubic", h.address(0)))
	h.ip("neigh", "flush", "dev", h.name)
	for _, ns := range h.namespaces {
		h.ip("-n", ns, "neigh", "flush", "all")
	}
}

// run runs a shell script on a host.
func (h *Hosts) run(host, script string) {
	h.tb.Helper()
	path, args := h.wrapCommand(host, "sh", []string{"-ec", script})
	if err := command(path, args...); err != nil {
		h.tb.Fatal(err)
	}
}
