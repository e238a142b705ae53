package node

import (
	"context"
	"encoding/binary"

	"github.com/streamhouse/streamhouse/internal/clients"
)

// startClients starts the table in which the listeners count what each client does.
func (n *Node) startClients(ctx context.Context, st *stack) error {
	n.clients = clients.New(clients.Config{
		NodeID: n.cfg.NodeID, FindingDelay: n.cfg.FindingDelay, Metrics: n.cfg.MetricsClients, Events: &n.events, Registerer: n.reg,
		Topic: func(name string) (clients.Topic, bool) {
			t, ok := n.metadata.View().Topic(name)
			if !ok {
				return clients.Topic{}, false
			}
			return clients.Topic{Name: t.Name, Incarnation: binary.BigEndian.Uint32(t.UUID[12:])}, true
		},
	})
	st.push("clients", serve(ctx, "clients", n.fatal, n.clients.Run).stop)
	return nil
}
