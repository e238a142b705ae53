package sicknode

import (
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// row is a situation, and what the operator must see in it.
type row struct {
	name string
	// situation is the text for the manual.
	situation string
	// inject starts the situation. If the nodes must be set up for it, prepare does that, and returns its replacement.
	inject  func(*cluster)
	prepare func(*cluster) (inject func())
	flags   map[string]string
	// tls enables TLS and ACLs.
	tls bool
	// durable adds a writer that waits for the object store.
	durable bool
	// hold is how long the situation lasts after the recovery, if that differs from defaultHold.
	hold time.Duration

	// yields lists the nodes that must lead nothing. No other node may be reported as unfit or down.
	yields []string
	// keepsLeaders forbids every leader change.
	keepsLeaders bool
	// problems must be in the status, which is queried with statusFlags. Without any, the status must be ok.
	problems    []problem
	statusFlags []string
	// busy must be in what the status says about the load of n1, together with hotTopic. The status must then stay ok.
	busy string
	// recoversFrom must be named by the status as the reason why n1 gets no leaderships.
	recoversFrom fitness.Causes
	// alerts must be active while the situation lasts. Those in tolerated may be, depending on timing, and no others.
	alerts    []alert
	tolerated []string

	// dataDir, if set, takes the data directories off the machine's disk.
	dataDir func(node string) string
}

// alert identifies an active alert. In an expectation, an empty label matches every value.
type alert struct{ name, node, cause string }

var (
	// outageAlerts may be pending during an election, but must resolve although the fault lasts.
	outageAlerts = []string{"NoQuorum", "ShardWithoutLeader", "CommitsStalled"}
	// restartAlerts are pending if a scrape happens to fall into a restart.
	restartAlerts = []string{"NodeDown", "ShardUnderReplicated", "GossipSplit", "NoQuorum", "ShardWithoutLeader"}
	// failoverAlerts follow from a failover, or from a node that cannot keep up. The rates cover minutes, so a few seconds of
	// errors dominate them in a young cluster.
	failoverAlerts = slices.Concat(outageAlerts, []string{
		"ProduceErrorRatioHigh", "ProduceLatencyHigh", "GossipSplit", "ReplicaBehind", "MetadataBehind", "NodeUnfit",
	})
	storeAlerts = []string{
		"S3UploadFailed", "S3ErrorRatioHigh", "S3LatencyHigh", "UploadBacklogHigh", "MetadataCheckpointLate", "SchemasUnsaved",
		"MergesFailing",
	}
)

// makesUnfit adds the expectation that the status and an alert name the nodes and the cause, and that the nodes yield.
func (r row) makesUnfit(cause fitness.Cause, nodes ...string) row {
	for _, node := range nodes {
		r.problems = append(r.problems, unfit(node, cause))
		r.alerts = append(r.alerts, alert{"NodeUnfit", node, cause.String()})
	}
	r.yields, r.tolerated = nodes, slices.Concat(r.tolerated, failoverAlerts)
	return r
}

var rows = []row{
	row{
		name: "large-packets", situation: "The links of n1 drop packets above 1,400 bytes.", inject: dropLargePackets,
	}.makesUnfit(fitness.Network, "n1"),
	row{
		name: "delay", situation: "The links of n1 add 300 ms in each direction.",
		inject: shapeLinks(func() harness.Shaper { return harness.Delay(300 * time.Millisecond) }),
	}.makesUnfit(fitness.Network, "n1"),
	row{
		name: "narrow-link", situation: "The links of n1 carry only 500 kbit/s.",
		inject: shapeLinks(func() harness.Shaper { return harness.Narrow(500_000, 200*time.Millisecond) }),
	}.makesUnfit(fitness.Network, "n1"),
	row{
		name: "packet-loss", situation: "n1 loses 30% of the packets from its peers.", inject: losePackets,
	}.makesUnfit(fitness.Network, "n1"),
	row{
		name: "cut-link", situation: "The link between n1 and n2 is cut.", inject: cutLink,
	}.makesUnfit(fitness.PeerUnreachable, "n1", "n2"),
	row{
		name: "one-way-link", situation: "No packet from n1 reaches n2.", inject: cutLinkOneWay,
	}.makesUnfit(fitness.PeerUnreachable, "n1", "n2"),
	{
		name: "cannot-send", situation: "n1 receives from its peers, but cannot send to them.", inject: cutOutbound,
		yields: []string{"n1"}, problems: []problem{{start: "n1 is down"}}, alerts: []alert{{name: "GossipSplit"}}, tolerated: failoverAlerts,
	},
	{
		name: "cannot-receive", situation: "n1 sends to its peers, but receives nothing from them.", inject: cutInbound,
		yields: []string{"n1"}, problems: []problem{{start: "n1 is down"}}, alerts: []alert{{name: "GossipSplit"}}, tolerated: failoverAlerts,
	},
	row{
		name: "starved", situation: "n1 runs for only 0.3 s of every 3 s.", inject: starve,
		tolerated: []string{"LogWriteSlow", "NodeDown", "ShardUnderReplicated"}, // It can miss a scrape.
	}.makesUnfit(fitness.Starved, "n1"),
	row{
		name: "frozen-disk", situation: "The disk of n1 completes no write.", prepare: freezeDisk,
		alerts: []alert{{name: "LogWriteSlow", node: "n1"}},
	}.makesUnfit(fitness.DiskStalled, "n1"),
	row{
		name: "slow-disk", situation: "Each fsync on n1 takes 300 ms.", prepare: slowDisk, tolerated: []string{"LogWriteSlow"},
	}.makesUnfit(fitness.DiskSlow, "n1"),
	row{
		name: "lost-store", situation: "The object store rejects n1, and a schema is registered.", inject: loseStore, durable: true,
		alerts: []alert{{name: "S3UploadFailed", node: "n1"}}, tolerated: storeAlerts,
	}.makesUnfit(fitness.StoreUnavailable, "n1"),
	unreadableStoreRow, unreadableRecordsRow, slowStoreRow, cpuLimitRow,
	{
		name: "crash-loop", situation: "n1 keeps crashing, and is restarted each time.", inject: crashRepeatedly,
		yields: []string{"n1"}, recoversFrom: fitness.Of(fitness.Crashed),
		alerts: []alert{{name: "NodeRestarting", node: "n1"}}, tolerated: slices.Concat(restartAlerts, failoverAlerts, []string{"NodeRelapsing"}),
	},
	{
		name: "unread-log", situation: "Nothing reads the log output of n1, and n2 restarts.", prepare: stallLog,
		problems: []problem{{start: "n1 cannot write its log output"}},
		alerts:   []alert{{name: "LogOutputBlocked", node: "n1"}}, tolerated: slices.Concat(restartAlerts, []string{"ProduceLatencyHigh"}),
	},
	{
		name: "catch-up", situation: "n1 misses a burst of writes, and n2 dies 3 s later.", inject: dependOnLaggingFollower,
		yields: []string{"n2"}, problems: []problem{{start: "n2 is down"}},
		alerts:    []alert{{name: "NodeDown", node: "n2"}, {name: "ShardUnderReplicated"}},
		tolerated: slices.Concat(failoverAlerts, []string{"NodeDown", "LogWriteSlow"}),
	},
	{
		name: "flipped-bit", situation: "A link without TLS corrupts a heartbeat to n1, which then becomes the leader.", inject: flipHeartbeatBit,
		alerts: []alert{{name: "RaftRequestsCorrupt", node: "n1"}}, tolerated: []string{"ShardWithoutLeader"},
	},
	{
		name: "kafka-port", situation: "A firewall blocks the Kafka port of n1, and you cordon n1.", inject: blockKafkaPort,
		yields: []string{"n1"}, statusFlags: []string{"--check-addrs"}, problems: []problem{{start: "the kafka listener of n1 does not work from here"}},
		tolerated: []string{"ShardWithoutLeader"},
	},
	openFilesRow, droppedConnectionsRow, blockedUDPRow,
	{
		name: "store-outage", situation: "The object store is unavailable to all nodes.", inject: stopStore,
		flags: map[string]string{"upload-interval": "2s"}, keepsLeaders: true,
		hold: 35 * time.Second, // A node that has lost the store alone yields sooner.
		problems: []problem{
			{start: "n1 cannot use the object store"}, {start: "n2 cannot use the object store"}, {start: "n3 cannot use the object store"},
		},
		alerts: []alert{{name: "S3UploadFailed"}, {name: "S3ErrorRatioHigh"}}, tolerated: storeAlerts,
	},
	readersFillLinkRow, readersExhaustCPURow, uploadCatchUpRow,
	{name: "healthy", situation: "All nodes are healthy.", inject: func(*cluster) {}, keepsLeaders: true},
	{name: "rolling-restart", situation: "The nodes have restarted one at a time.", inject: restartAll, tolerated: restartAlerts},
	{name: "denied-client", situation: "A client writes without a permission.", inject: denyClient, tls: true, keepsLeaders: true},
	{name: "mirror-reader", situation: "A consumer follows a mirrored topic.", inject: followMirror, keepsLeaders: true},
}
