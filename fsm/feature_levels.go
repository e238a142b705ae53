package fsm

import (
	"fmt"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).setFeatureLevel, commandRules{})
}

// FeatureLevel is the highest feature level that this binary supports. A level defines the commands of the metadata
// group and of the shards. A command is proposed only after the whole cluster has switched to its level.
const FeatureLevel = 20

// FeatureLevelGroups is the first level at which shards replicate the members of consumer groups.
const FeatureLevelGroups = 2

// FeatureLevelRecovery is the minimum level of a cluster that was recovered from its object store. The shards of a
// recovered cluster record in their Raft logs the offsets at which they resume.
const FeatureLevelRecovery = 3

// FeatureLevelCommitSequence is the first level at which a shard's Raft log includes the sequence number of a member's
// offset commit.
const FeatureLevelCommitSequence = 4

// FeatureLevelReplace is the first level with the ReplaceSegments command, which is needed to repair corrupt objects.
const FeatureLevelReplace = 4

// FeatureLevelConfigs is the first level at which Apply accepts any well-formed topic config and leaves validation to
// the proposer. At lower levels, Apply accepts only the three level4Configs.
const FeatureLevelConfigs = 5

// FeatureLevelListeners is the first level at which the metadata stores arbitrary listeners and a number for each node.
const FeatureLevelListeners = 6

// FeatureLevelClassicGroups is the first level at which shards replicate the members of groups that use Kafka's classic
// protocol.
const FeatureLevelClassicGroups = 6

// FeatureLevelAccess is the first level at which the metadata stores users, ACLs and quotas.
const FeatureLevelAccess = 7

// FeatureLevelKafkaRules is the first level at which the state machines apply Apache Kafka's rules to the requests of
// Kafka clients. docs/reference/compatibility.md lists what changes at this level.
const FeatureLevelKafkaRules = 8

// FeatureLevelMerges is the first level at which uploaded segments are merged, purged of deleted records and compacted.
const FeatureLevelMerges = 9

// FeatureLevelTransactions is the first level with transactions and conditional appends.
const FeatureLevelTransactions = 10

// FeatureLevelSchemas is the first level with the schema registry, and with ACLs on its subjects.
const FeatureLevelSchemas = 11

// FeatureLevelMoves is the first level at which shards can be added and retired, and partitions and slots can move.
const FeatureLevelMoves = 12

// FeatureLevelSafeguards is the first level at which the state machines check what earlier levels left to the proposer
// or to the client, such as the safety of a decommission and the first sequence of a producer.
// docs/reference/compatibility.md lists what changes at this level.
const FeatureLevelSafeguards = 13

// FeatureLevelMirrors is the first level at which topics and consumer groups can be copied from another cluster.
const FeatureLevelMirrors = 14

// FeatureLevelQueues is the first level with share groups, in the metadata and in the shards.
const FeatureLevelQueues = 15

// FeatureLevelCordons is the first level at which an operator can keep leaders off a node.
const FeatureLevelCordons = 16

// FeatureLevelMirrorChanges is the first level at which a mirror can be altered, and has exclusions, mapped principals
// and limits on its trims.
const FeatureLevelMirrorChanges = 17

// FeatureLevelQueueAccounting is the first level at which queues count their drops, and save which records above their
// start offsets are settled. docs/reference/compatibility.md lists what else changes at this level.
const FeatureLevelQueueAccounting = 17

// FeatureLevelFloors is the first level at which the metadata replaces the names of deleted objects with the commit floor,
// and those of deleted topics with the epoch floor.
const FeatureLevelFloors = 18

// FeatureLevelHistory is the first level at which the names of objects have generations, and at which old entries of
// the manifest are sealed into pages in the bucket. From this level on, a shard's upload can have a log start offset.
const FeatureLevelHistory = 19

// FeatureLevelUndelete is the first level at which deleted topics and overwritten offsets are kept for the undelete
// window, and at which a topic can be protected from deletion.
const FeatureLevelUndelete = 19

// FeatureLevelMixedGroups is the first level at which a consumer group can change its protocol while it has members.
const FeatureLevelMixedGroups = 19

// FeatureLevelSafeDefaults is the first level at which the state machines lose no record, job or restriction of access
// under the default settings. docs/reference/compatibility.md lists what changes at this level.
const FeatureLevelSafeDefaults = 20

// LevelTooLow returns the rejection of a request that needs a higher feature level than the cluster has. The subject is
// a singular noun, such as "a queue".
func LevelTooLow(subject string, required, current uint32) *Rejection {
	return reject(reason.FeatureLevelTooLow, "%s requires feature level %d, but the cluster is at level %d; "+
		"upgrade or remove the older nodes, and finish the upgrade", subject, required, current)
}

// checkFeatureLevel rejects metadata of an unsupported level. This binary would silently drop the fields that it does
// not know.
func checkFeatureLevel(level uint32) error {
	if level > FeatureLevel {
		return fmt.Errorf("%w: it has feature level %d, but this binary supports only level %d; use a newer binary", ErrFeatureLevel, level, FeatureLevel)
	}
	return nil
}

// FeatureLevelCommand returns the command that raises the cluster to a level. It carries this view's scaling settings,
// because a replica that applied InitCluster with an older release lacks them. The cluster would otherwise scale
// differently depending on which node is the controller.
func (v *View) FeatureLevelCommand(level uint32) *metav1.Command {
	return NewCommand(&metav1.SetFeatureLevel{Level: level, Scaling: v.Scaling().proto()})
}

// setFeatureLevel enables newer commands once every node supports them. The level never decreases.
func (m *mutation) setFeatureLevel(c *metav1.SetFeatureLevel) *Rejection {
	level := c.GetLevel()
	if level < m.featureLevel {
		return invalid("level", "got %d; must not be below the current level %d", level, m.featureLevel)
	}
	for _, n := range m.nodes {
		if n.FeatureLevel < level {
			return wrongState("node %s supports only feature level %d, but level %d was requested; upgrade the node first", n.ID, n.FeatureLevel, level)
		}
	}
	if m.featureLevel < FeatureLevelMerges && level >= FeatureLevelMerges {
		m.holdCompaction()
	}
	if m.featureLevel < FeatureLevelSchemas && level >= FeatureLevelSchemas && m.recoveryID != "" {
		m.schemas = schemas.StartAfterRecovery()
	}
	if m.featureLevel < FeatureLevelMoves && level >= FeatureLevelMoves {
		m.scaling = m.scaling.with(c.GetScaling())
	}
	if m.featureLevel < FeatureLevelSafeguards && level >= FeatureLevelSafeguards {
		m.exemptExistingProducers()
	}
	if m.featureLevel < FeatureLevelFloors && level >= FeatureLevelFloors {
		m.floorsSinceIndex = m.index
	}
	if m.featureLevel < FeatureLevelHistory && level >= FeatureLevelHistory {
		m.generations.Newest = 1
	}
	m.featureLevel = level
	m.numberNodes()
	return nil
}
