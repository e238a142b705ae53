package kafka

import (
	"net"
	"strconv"

	"github.com/streamhouse/streamhouse/fsm"
)

// endpoint is the address at which the clients of one listener reach a node.
type endpoint struct {
	number int32
	host   string
	port   int32
	rack   *string
}

// hostPort splits an address into host and port. The port is 0 if the address has none.
func hostPort(addr string) (string, int32) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return addr, 0
	}
	port, _ := strconv.ParseUint(p, 10, 16) // an invalid port yields 0
	return host, int32(port)
}

// endpoints returns the nodes that have a listener with the same name as the request's listener, keyed by node id.
func (c *requestContext) endpoints(view *fsm.View) map[string]endpoint {
	all := make(map[string]endpoint)
	for _, n := range view.Nodes() {
		addr, ok := n.Listeners[c.listener]
		if !ok || n.Number == 0 {
			continue
		}
		e := endpoint{number: n.Number}
		if e.host, e.port = hostPort(addr); n.Zone != "" {
			e.rack = &n.Zone
		}
		all[n.ID] = e
	}
	return all
}
