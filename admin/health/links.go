package health

import (
	"cmp"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/client"
)

// linkTexts describes each kind of link fault. A format takes the likely culprit, the nodes at the other ends, and the
// details. One fault can cause others on the same link, so causes come first.
var linkTexts = []struct {
	kind   client.LinkFaultKind
	format string
}{
	{client.LinkTLS, "%s fails the TLS handshake with %s: %s"},
	{client.LinkConnect, "%s cannot establish new connections with %s (%s); check the firewalls and the limit nf_conntrack_max"},
	{client.LinkGossipKey, "%s encrypts gossip differently from %s (%s); compare their --gossip-key-file and --tls-mode"},
	{client.LinkGossip, "%s exchanges no gossip packets with %s (%s); check that UDP is allowed in both directions"},
}

// checkLinks adds the faults between nodes. A fault of one node is reported for each of its links, often by both ends,
// so checkLinks adds one problem for the node with the most faulty links, and then repeats that for the other links.
func (list *problemList) checkLinks(c client.Cluster) {
	remaining := slices.DeleteFunc(slices.Clone(c.LinkFaults), func(f client.LinkFault) bool { return !isRelevant(c, f) })
	for _, text := range linkTexts {
		for {
			node, others, message := worstEnd(remaining, text.kind)
			if node == "" {
				break
			}
			list.add(Degraded, text.format, node, strings.Join(others, ", "), message)
			remaining = slices.DeleteFunc(remaining, func(f client.LinkFault) bool { return slices.Contains(others, otherEnd(f, node)) })
		}
	}
}

// isRelevant reports whether a fault concerns a member of the cluster. A paused process also accepts connections and
// sends no gossip, so missing packets count only if the peer has responded to the status request.
func isRelevant(c client.Cluster, f client.LinkFault) bool {
	return slices.ContainsFunc(c.Nodes, func(n client.Node) bool {
		return n.ID == f.Peer && (f.Kind != client.LinkGossip || n.Report.Version != "")
	})
}

// worstEnd returns the node with the most links that have a kind of fault, the other ends of those links, and the
// details of one fault. It returns "" if there is no such fault. Among equals, it prefers a node that another reports.
func worstEnd(faults []client.LinkFault, kind client.LinkFaultKind) (node string, others []string, message string) {
	faults = slices.DeleteFunc(slices.Clone(faults), func(f client.LinkFault) bool { return f.Kind != kind })
	var candidates []string
	for _, f := range faults {
		candidates = append(candidates, f.Peer)
	}
	if kind != client.LinkTLS { // The details of a handshake describe the peer.
		for _, f := range faults {
			candidates = append(candidates, f.Node)
		}
	}
	for _, candidate := range candidates {
		var ends []string
		var details string
		for _, f := range faults {
			if end := otherEnd(f, candidate); end != "" && (kind != client.LinkTLS || f.Peer == candidate) {
				ends, details = append(ends, end), cmp.Or(details, f.Message)
			}
		}
		if ends = slices.Compact(slices.Sorted(slices.Values(ends))); len(ends) > len(others) {
			node, others, message = candidate, ends, details
		}
	}
	return node, others, message
}

// otherEnd returns the node that a faulty link connects with the given one, or "" if that is neither of its ends.
func otherEnd(f client.LinkFault, node string) string {
	switch node {
	case f.Node:
		return f.Peer
	case f.Peer:
		return f.Node
	default:
		return ""
	}
}
