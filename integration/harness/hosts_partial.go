package harness

// DropNewConnections drops the TCP connections that other nodes open to a node, as a full connection-tracking table
// does. Open connections keep working.
func (h *Hosts) DropNewConnections(to *Node) error {
	return h.addRule(to, "!", "-s", h.Gateway(), "-p", "tcp", "--syn", "-j", "DROP")
}

// DropUDP drops the UDP packets that a node receives, as a firewall does that allows only TCP on the gossip port.
func (h *Hosts) DropUDP(to *Node) error {
	return h.addRule(to, "-i", "eth0", "-p", "udp", "-j", "DROP")
}
