package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// describeBrokerConfigs returns the configs of a node. An empty name selects the cluster-wide dynamic configs, which
// are always empty.
//
// Kafka rejects a request for another broker's configs. Earlier StreamHouse releases accepted such a request, so it
// still succeeds. The result combines the other node's id and rack with this node's defaults.
func (c *requestContext) describeBrokerConfigs(ctx context.Context, name string) ([]configEntry, error) {
	if err := c.auth.Authorize(ctx, access.DescribeConfigs, access.Cluster); err != nil || name == "" {
		return nil, err
	}
	nodes := c.broker.View().Nodes()
	i := slices.IndexFunc(nodes, func(n *fsm.Node) bool { return strconv.Itoa(int(n.Number)) == name })
	if i < 0 {
		return nil, reason.Invalid("resource", "invalid broker id %.64q: must be the id of a node of the cluster", name)
	}
	all := slices.Concat(identityConfigs(nodes[i]), c.behaviorConfigs())
	if nodes[i].ID == c.cfg.NodeID {
		all = append(all, c.listenerConfigs(nodes[i])...)
	}
	slices.SortFunc(all, func(a, b configEntry) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// alterBrokerConfigs rejects any attempt to set a value, because a node reads its settings only at startup. Deleting a
// dynamic config succeeds and does nothing, because kafka-reassign-partitions deletes configs to remove its throttles.
func (c *requestContext) alterBrokerConfigs(ctx context.Context, change *configChange) error {
	if err := c.auth.Authorize(ctx, access.AlterConfigs, access.Cluster); err != nil {
		return err
	}
	if change.name != "" {
		if err := c.checkThisBroker(change.name); err != nil {
			return err
		}
	}
	for _, op := range change.ops {
		if op.Op != kmsg.IncrementalAlterConfigOpDelete {
			return reason.Invalid("resource", "the broker config %.64q cannot be changed dynamically; change the node's settings and restart it", op.Name)
		}
	}
	return nil
}

// checkThisBroker returns an error unless name is this node's broker id. As in Kafka, a node changes only its own
// configs.
func (c *requestContext) checkThisBroker(name string) error {
	self, ok := c.broker.View().Node(c.cfg.NodeID)
	if !ok {
		return reason.New(reason.NoLeader, "node %s is not registered in the cluster", c.cfg.NodeID)
	}
	if id, err := strconv.ParseInt(name, 10, 32); err != nil || id != int64(self.Number) {
		return reason.Invalid("resource", "invalid broker id %.64q: must be %d, the id of the node that received the request", name, self.Number)
	}
	return nil
}

func staticConfig(name string, kind kmsg.ConfigType, value string) configEntry {
	return configEntry{name: name, kind: kind, value: &value, source: kmsg.ConfigSourceStaticBrokerConfig, readOnly: true}
}

// identityConfigs returns the configs that identify a node, such as its id and rack.
func identityConfigs(n *fsm.Node) []configEntry {
	id := strconv.Itoa(int(n.Number))
	rack := staticConfig("broker.rack", kmsg.ConfigTypeString, n.Zone)
	if n.Zone == "" {
		rack.value, rack.source = nil, kmsg.ConfigSourceDefaultConfig
	}
	return []configEntry{
		rack,
		staticConfig("broker.id", kmsg.ConfigTypeInt, id),
		staticConfig("node.id", kmsg.ConfigTypeInt, id),
		staticConfig("process.roles", kmsg.ConfigTypeList, "broker,controller"),
		staticConfig("log.dirs", kmsg.ConfigTypeList, logDir),
	}
}

// listenerConfigs returns the configs of this node's listeners. All listeners accept the same security protocols, so
// each is reported with the protocol that the caller uses. The unnamed listener is named after that protocol, as is
// usual in Kafka.
func (c *requestContext) listenerConfigs(self *fsm.Node) []configEntry {
	protocol := c.id.caller.SecurityProtocol()
	bound := c.boundAddresses()
	var listeners, advertised, protocols []string
	for _, listener := range sortedKeys(bound) {
		name := protocol
		if suffix, named := strings.CutPrefix(listener, fsm.ListenerKafka+"/"); named {
			name = strings.ToUpper(suffix)
		}
		listeners = append(listeners, name+"://"+bound[listener])
		advertised = append(advertised, name+"://"+self.Listeners[listener])
		protocols = append(protocols, name+":"+protocol)
	}
	return []configEntry{
		staticConfig("listeners", kmsg.ConfigTypeList, strings.Join(listeners, ",")),
		staticConfig("advertised.listeners", kmsg.ConfigTypeList, strings.Join(advertised, ",")),
		staticConfig("listener.security.protocol.map", kmsg.ConfigTypeString, strings.Join(protocols, ",")),
		staticConfig("sasl.enabled.mechanisms", kmsg.ConfigTypeList, strings.Join(c.auth.Mechanisms(c.id.caller), ",")),
	}
}

// boundAddresses returns the local address of each listener, keyed by listener name.
func (s *Server) boundAddresses() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make(map[string]string, len(s.listeners))
	for l, name := range s.listeners {
		all[name] = l.Addr().String()
	}
	return all
}

// behaviorConfigs returns the defaults and limits that Kafka's tools look for, under Kafka's names.
func (c *requestContext) behaviorConfigs() []configEntry {
	number := func(name string, value int64) configEntry {
		return staticConfig(name, kmsg.ConfigTypeInt, strconv.FormatInt(value, 10))
	}
	flag := func(name string, value bool) configEntry {
		return staticConfig(name, kmsg.ConfigTypeBoolean, strconv.FormatBool(value))
	}
	all := []configEntry{
		flag("auto.create.topics.enable", c.cfg.AutoCreatePartitions > 0),
		flag("auto.leader.rebalance.enable", true),
		flag("delete.topic.enable", true),
		flag("unclean.leader.election.enable", false),
		number("num.partitions", int64(max(c.cfg.AutoCreatePartitions, 1))),
		number("default.replication.factor", 3),
		number("min.insync.replicas", 2),
		number("transaction.state.log.min.isr", 2),
		number("transaction.state.log.replication.factor", 3),
		number("transaction.max.timeout.ms", c.cfg.MaxTransactionTimeout.Milliseconds()),
		number("transactional.id.expiration.ms", min(cmp.Or(c.cfg.TransactionalIDRetention, txn.DefaultIDRetention).Milliseconds(), math.MaxInt32)),
		flag("transaction.partition.verification.enable", true),
		number("message.max.bytes", int64(c.cfg.MaxRequestBytes)),
		number("max.request.partition.size.limit", maxPagePartitions),
		number("offsets.retention.minutes", int64(c.cfg.GroupRetention.Minutes())),
		number("group.min.session.timeout.ms", minSessionTimeout.Milliseconds()),
		number("group.max.session.timeout.ms", maxSessionTimeout.Milliseconds()),
		number("group.consumer.min.session.timeout.ms", minSessionTimeout.Milliseconds()),
		number("group.consumer.max.session.timeout.ms", maxSessionTimeout.Milliseconds()),
		number("group.share.max.share.sessions", maxShareSessions),
		staticConfig("group.coordinator.rebalance.protocols", kmsg.ConfigTypeList, "classic,consumer"),
		staticConfig("log.retention.ms", kmsg.ConfigTypeLong, fsm.ConfigDefault(fsm.ConfigRetentionMs)),
		staticConfig("log.retention.bytes", kmsg.ConfigTypeLong, fsm.ConfigDefault(fsm.ConfigRetentionBytes)),
		staticConfig("log.cleanup.policy", kmsg.ConfigTypeList, fsm.ConfigDefault(fsm.ConfigCleanupPolicy)),
		staticConfig("log.message.timestamp.type", kmsg.ConfigTypeString, fsm.ConfigDefault(fsm.ConfigTimestampType)),
		staticConfig("compression.type", kmsg.ConfigTypeString, "producer"),
		staticConfig("inter.broker.protocol.version", kmsg.ConfigTypeString, "4.0"),
	}
	for _, config := range groupconfig.Describe(nil) {
		switch config.Name {
		case groupconfig.ConsumerSessionTimeoutMs, groupconfig.ConsumerHeartbeatIntervalMs, groupconfig.ShareSessionTimeoutMs,
			groupconfig.ShareHeartbeatIntervalMs, groupconfig.LockDurationMs, groupconfig.DeliveryLimit, groupconfig.MaxLocks:
			all = append(all, staticConfig("group."+config.Name, kmsg.ConfigTypeInt, config.Value))
		}
	}
	return all
}
