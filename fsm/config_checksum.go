package fsm

import (
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Some changes to the configs of a topic or a consumer group depend on its other values, such as an append to a list.
// Apply does not interpret configs, so such a command carries the checksum of the configs that its proposer saw.

const configChecksumField = "config_checksum"

// ConfigChecksum identifies a set of configs. It never returns 0.
func ConfigChecksum(config map[string]string) uint64 {
	h := fnv.New64a()
	for _, key := range slices.Sorted(maps.Keys(config)) {
		_, _ = fmt.Fprintf(h, "%d:%s%d:%s", len(key), key, len(config[key]), config[key]) // A hash never fails.
	}
	return h.Sum64() | 1
}

// IsConfigConflict reports whether a command was rejected because another one changed the configs first. The proposer
// should derive its change again from the latest metadata.
func IsConfigConflict(err error) bool {
	r, ok := errors.AsType[*Rejection](err)
	return ok && r.Reason == reason.InvalidField && r.Field == configChecksumField
}

// checkConfigChecksum rejects a change from current to next that was derived from other configs. A command that changes
// nothing may be a retry, and succeeds.
func (v *View) checkConfigChecksum(checksum uint64, current, next map[string]string) *Rejection {
	if v.featureLevel < FeatureLevelSafeguards || checksum == 0 || checksum == ConfigChecksum(current) || maps.Equal(current, next) {
		return nil
	}
	return invalid(configChecksumField, "another request has changed the configs")
}
