package node

import (
	"context"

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
			return clients.Topic{Name: t.Name, ID: t.PartitionIDs[0]}, true
		},
		Nodes: func() (ids []string) {
			for _, node := range n.metadata.View().Nodes() {
				ids = append(ids, node.ID)
			}
			return ids
		},
		TopicName: func(id uint64) (string, bool) {
			view := n.metadata.View()
			name, _, _ := view.PartitionName(id)
			_, stored := view.Partition(id)
			return name, stored
		},
	})
	st.push("clients", serve(ctx, "clients", n.fatal, n.clients.Run).stop)
	return nil
}
