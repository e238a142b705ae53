package fsm

import (
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).initCluster, commandRules{})
	declare((*mutation).changeAccess, commandRules{level: FeatureLevelAccess, appliesBelowLevel: true})
}

// initCluster initializes the cluster. A retry with the same cluster id succeeds.
func (m *mutation) initCluster(c *metav1.InitCluster) *Rejection {
	switch m.clusterID {
	case "":
	case c.GetClusterId():
		return nil
	default:
		return reject(reason.WrongCluster, "already initialized as cluster %s", m.clusterID)
	}
	if r := validateString("cluster_id", c.GetClusterId(), true); r != nil {
		return r
	}
	if r := validateString("cluster_name", c.GetClusterName(), true); r != nil {
		return r
	}
	if r := validateString("object_store", c.GetObjectStore(), false); r != nil {
		return r
	}
	if n := c.GetShards(); n < 1 || n > MaxShards {
		return invalid("shards", "got %d; must be between 1 and %d", n, MaxShards)
	}
	m.clusterID = c.GetClusterId()
	m.clusterName = c.GetClusterName()
	m.objectStore = c.GetObjectStore()
	m.createdMs = c.GetTimeMs()
	m.featureLevel = 1
	m.shards, m.layout = make([]*Shard, c.GetShards()), newLayout(c.GetShards())
	m.scaling = Scaling{}.with(c.GetScaling())
	// Enable authentication as part of the first command. At FeatureLevelAccess, a node that does not support
	// authentication cannot register.
	if mode := c.GetSecurityMode(); enablesAuth(mode) {
		m.featureLevel = FeatureLevelAccess
		return m.changeAccess(&metav1.ChangeAccess{Mode: mode})
	}
	return nil
}

// enablesAuth reports whether a cluster that is initialized with this security mode authenticates its callers.
func enablesAuth(mode string) bool { return mode != "" && mode != string(access.Off) }

func (m *mutation) changeAccess(c *metav1.ChangeAccess) *Rejection {
	next, err := m.access.Apply(c)
	if e := reason.Of(err); e != nil {
		return &Rejection{Reason: e.Reason, Message: e.Message, Field: e.Metadata["field"]}
	}
	m.access = next
	return nil
}
