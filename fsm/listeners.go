package fsm

import (
	"maps"
	"slices"
	"strings"
)

// Well-known names of a node's client listeners. The metadata accepts other names too.
const (
	ListenerGRPC = "grpc"
	ListenerHTTP = "http"
	// ListenerKafka is the default listener for Kafka clients. Additional Kafka listeners are named "kafka/NAME".
	ListenerKafka = "kafka"
)

// maxListeners limits the number of listeners of a node.
const maxListeners = 32

// clientAddrs is implemented by messages that have separate fields for the gRPC and HTTP addresses. Those fields
// predate the listener map.
type clientAddrs interface {
	GetGrpcAddr() string
	GetHttpAddr() string
}

// listeners merges the gRPC and HTTP addresses of a message with the additional listeners.
func listeners(msg clientAddrs, extra map[string]string) map[string]string {
	all := make(map[string]string, 2+len(extra))
	maps.Copy(all, extra)
	all[ListenerGRPC], all[ListenerHTTP] = msg.GetGrpcAddr(), msg.GetHttpAddr()
	maps.DeleteFunc(all, func(_, addr string) bool { return addr == "" })
	return all
}

// Listeners returns the listeners that the metadata would store for a registration. Below FeatureLevelListeners it
// keeps only the gRPC and HTTP addresses, because other replicas may not know the listener map.
func (v *View) Listeners(msg clientAddrs, extra map[string]string) map[string]string {
	if v.featureLevel < FeatureLevelListeners {
		extra = nil
	}
	return listeners(msg, extra)
}

// otherListeners returns all listeners except gRPC and HTTP, which have their own fields.
func otherListeners(all map[string]string) map[string]string {
	others := maps.Clone(all)
	delete(others, ListenerGRPC)
	delete(others, ListenerHTTP)
	return others
}

func validateListeners(all map[string]string) *Rejection {
	if n := len(all); n > maxListeners {
		return invalid("listeners", "got %d listeners; the limit is %d", n, maxListeners)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if r := validateString("listeners", name, true); r != nil {
			return r
		}
		if r := validateString("listeners", all[name], true); r != nil {
			return r
		}
	}
	return nil
}

// MissingListeners returns the sorted names of the Kafka listeners that one of the others has and own lacks. Kafka
// clients connect to the leader of a shard, whereas the other protocols work through any node.
func MissingListeners(own map[string]string, others []map[string]string) (missing []string) {
	for _, other := range others {
		for name := range other {
			if protocol, _, _ := strings.Cut(name, "/"); protocol == ListenerKafka && own[name] == "" && !slices.Contains(missing, name) {
				missing = append(missing, name)
			}
		}
	}
	slices.Sort(missing)
	return missing
}

// MissingListeners returns the Kafka listeners that the cluster serves and a node lacks. A listener that only
// decommissioning nodes have does not count.
func (v *View) MissingListeners(nodeID string) []string {
	var own map[string]string
	others := make([]map[string]string, 0, len(v.nodes))
	for _, n := range v.nodes {
		if n.ID == nodeID {
			own = n.Listeners
		} else if n.State != NodeDecommissioning {
			others = append(others, n.Listeners)
		}
	}
	return MissingListeners(own, others)
}
