package fsm

import (
	"fmt"
	"strconv"
	"strings"
)

// The limits of the state machine. Replicas with different limits would reject different commands and diverge, so a
// limit can change only with a new feature level.
const (
	// MaxPartitions is how many partitions a topic can have.
	MaxPartitions = 100_000
	// MaxTotalPartitions is how many partitions all topics together can have.
	MaxTotalPartitions = 1_000_000
	// MaxShards is how many shards a cluster can have.
	MaxShards = 1024
	// MaxReplicas is how many replicas a shard can list, including replicas that are being replaced.
	MaxReplicas = 9
	// GroupSlots is the number of slots that consumer groups hash to.
	GroupSlots = 64

	maxNameBytes   = 249
	maxNodeIDBytes = 64
	maxStringBytes = 1024
	maxProducerIDs = 1_000_000
)

func isInvalidNameRune(c rune) bool {
	return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-'
}

func isName(s string, maxBytes int) bool {
	return s != "" && len(s) <= maxBytes && !strings.ContainsFunc(s, isInvalidNameRune)
}

func validateName(s string, maxBytes int) error {
	if !isName(s, maxBytes) {
		return fmt.Errorf("%s must have 1 to %d ASCII letters, digits, periods, underscores or hyphens", quoteShort(s), maxBytes)
	}
	return nil
}

// ValidateName checks the name of a topic or of a consumer group.
func ValidateName(name string) error { return validateName(name, maxNameBytes) }

// ValidateNodeID checks the id of a node.
func ValidateNodeID(id string) error { return validateName(id, maxNodeIDBytes) }

// quoteShort quotes untrusted text and truncates it to fit in a message.
func quoteShort(s string) string {
	const limit = 64
	if len(s) > limit {
		return strconv.Quote(s[:limit]) + "…"
	}
	return strconv.Quote(s)
}

// NodeOf returns the node that holds a replica: the part of the replica's id before the slash.
func NodeOf(replicaID string) string {
	nodeID, _, _ := strings.Cut(replicaID, "/")
	return nodeID
}

// validateReplicaID checks that an id is <node id>/<name>.
func validateReplicaID(field, replicaID, nodeID string) *Rejection {
	prefix, name, ok := strings.Cut(replicaID, "/")
	if !ok || prefix != nodeID || !isName(name, maxNodeIDBytes) {
		return invalid(field, "got %s; must have the form %s/<id>", quoteShort(replicaID), nodeID)
	}
	return nil
}

func validateString(field, value string, required bool) *Rejection {
	switch {
	case required && value == "":
		return invalid(field, "must be set")
	case len(value) > maxStringBytes:
		return invalid(field, "got %d bytes; the limit is %d", len(value), maxStringBytes)
	}
	return nil
}
