package node

import (
	"context"
	"net"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/connlimit"
)

// plaintextHTTPResponse is the response to a plaintext request on the HTTPS port.
const plaintextHTTPResponse = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 37\r\n\r\nThis port requires TLS: use https://\n"

// ports holds the connection limits and the TLS configuration of each listener. The latter is nil without TLS.
type ports struct {
	gate                            *connlimit.Gate
	store                           *certs.Store
	grpc, kafka, http, raft, gossip *certs.Port
}

// startTLS loads the certificates and starts reloading them when they change.
func (n *Node) startTLS(ctx context.Context, st *stack) error {
	if n.cfg.TLS.CertFile == "" {
		return nil
	}
	cfg := n.cfg.Certs()
	cfg.Logger, cfg.Registerer = n.log, n.reg
	cfg.OnReject = func(port string, from net.Addr, reason string) { n.auth.AuditHandshake(ctx, port, from, reason) }
	store, err := certs.Open(cfg)
	if err != nil {
		return err
	}
	st.push("certificates", serve(ctx, "certificates", n.fatal, store.Run).stop)
	n.ports = ports{
		store:  store,
		grpc:   store.Port(certs.Protocol{Name: "grpc", ALPN: []string{"h2"}}),
		kafka:  store.Port(certs.Protocol{Name: "kafka"}),
		http:   store.Port(certs.Protocol{Name: "http", AllowProbes: true, PlaintextReply: plaintextHTTPResponse}),
		raft:   store.Port(certs.Protocol{Name: "raft", NodesOnly: true, ReportsPeers: true, PlaintextReply: transport.PlaintextRejection}),
		gossip: store.Port(certs.Protocol{Name: "gossip", NodesOnly: true}),
	}
	return nil
}

// forClients wraps a client listener with the connection limits and the port's TLS configuration.
func (n *Node) forClients(l net.Listener, port *certs.Port) net.Listener {
	return port.Listener(n.traffic.Listener(vitals.Clients, &limitedListener{Listener: l, port: n.ports.gate.Port(l.Addr(), false)}))
}

// forMonitoring is like forClients, but for the listener that must still serve metrics and health checks when the other
// listeners have used up the file descriptors.
func (n *Node) forMonitoring(l net.Listener, port *certs.Port) net.Listener {
	return port.Listener(n.traffic.Listener(vitals.Clients, &limitedListener{Listener: l, port: n.ports.gate.Port(l.Addr(), true)}))
}
