package recovery

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// Object names, relative to the cluster id:
//
//	metadata/<epoch>-<index>-<ULID>.meta            a metadata backup
//	groups/<shard>/<epoch>-<index>-<ULID>.meta      the committed offsets of a shard's consumer groups
//	schemas/full/<epoch>-<revision>-<ULID>.meta     the whole schema registry
//	schemas/changes/<epoch>-<revision>-<ULID>.meta  changes to the schema registry, up to that revision
//	recovery/<ULID>.meta                            the initial metadata of a recovery
//	recovery/<ULID>.claim                           the node that starts the recovered cluster
//	upgrade-hold                                    pins the cluster's feature level
//
// The epoch is the id of the most recent recovery, or firstEpoch if there was none. The index is the Raft log index,
// which orders the backups within an epoch. The ULID makes the name unique.
const (
	metaSuffix  = ".meta"
	claimSuffix = ".claim"
	indexDigits = 20
)

// firstEpoch is the epoch of a cluster that was never recovered. It sorts before every real ULID.
const firstEpoch = "00000000000000000000000000"

func epochOf(recoveryID string) string {
	if recoveryID == "" {
		return firstEpoch
	}
	return recoveryID
}

func metadataPrefix(clusterID string) string { return clusterID + "/metadata/" }

func allGroupsPrefix(clusterID string) string { return clusterID + "/groups/" }

func groupsPrefix(clusterID string, shard uint32) string {
	return fmt.Sprintf("%s%d/", allGroupsPrefix(clusterID), shard)
}

func fullSchemasPrefix(clusterID string) string { return clusterID + "/schemas/full/" }

func schemaChangesPrefix(clusterID string) string { return clusterID + "/schemas/changes/" }

func recoveryPrefix(clusterID string) string { return clusterID + "/recovery/" }

func recoveryName(clusterID, id string) string { return recoveryPrefix(clusterID) + id + metaSuffix }

func claimName(clusterID, id string) string { return recoveryPrefix(clusterID) + id + claimSuffix }

func holdName(clusterID string) string { return clusterID + "/upgrade-hold" }

// position orders a backup relative to other backups.
type position struct {
	epoch string
	index uint64
	id    string // the ULID
}

// newPosition returns the position for a new backup. It is dated like an upload, because a recovery compares them.
func newPosition(recoveryID string, index uint64) position {
	id := ulid.MustNew(ulid.Timestamp(clustertime.Latest()), ulid.DefaultEntropy())
	return position{epoch: epochOf(recoveryID), index: index, id: id.String()}
}

func (p position) name(prefix string) string {
	return fmt.Sprintf("%s%s-%0*d-%s%s", prefix, p.epoch, indexDigits, p.index, p.id, metaSuffix)
}

// compare orders positions from oldest to newest.
func (p position) compare(o position) int {
	return cmp.Or(cmp.Compare(p.epoch, o.epoch), cmp.Compare(p.index, o.index), cmp.Compare(p.id, o.id))
}

// parsePosition parses an object name under a prefix. It accepts only names that position.name produces.
func parsePosition(prefix, name string) (position, bool) {
	parts := strings.Split(strings.TrimSuffix(strings.TrimPrefix(name, prefix), metaSuffix), "-")
	if len(parts) != 3 {
		return position{}, false
	}
	index, err := strconv.ParseUint(parts[1], 10, 64)
	p := position{epoch: parts[0], index: index, id: parts[2]}
	return p, err == nil && isULID(p.epoch) && isULID(p.id) && p.name(prefix) == name
}

// parseRecovery parses the name of a recovery's metadata or claim.
func parseRecovery(clusterID, name, suffix string) (id string, ok bool) {
	id = strings.TrimSuffix(strings.TrimPrefix(name, recoveryPrefix(clusterID)), suffix)
	return id, isULID(id) && id != firstEpoch && name == recoveryPrefix(clusterID)+id+suffix
}

func isULID(s string) bool {
	id, err := ulid.ParseStrict(s)
	return err == nil && id.String() == s
}
