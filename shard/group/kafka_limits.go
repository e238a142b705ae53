package group

import (
	"errors"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// maxLongNameBytes limits the total size of a shard's long group names, which are the names longer than
	// maxNameBytes. A snapshot repeats the name with every offset, so a name counts once for the group and once for
	// each of its offsets.
	maxLongNameBytes = 64 << 20
	// limitLogInterval limits how often a coordinator logs that a request has exceeded a limit.
	limitLogInterval = 10 * time.Second
)

// ErrTooManyLongNames means that the shard has reached maxLongNameBytes.
var ErrTooManyLongNames = reason.Sentinel(reason.CoordinatorFull, fmt.Sprintf(
	"the group's shard has reached the limit of %d bytes for group names longer than %d bytes; use a shorter name", maxLongNameBytes, maxNameBytes))

// checkKafkaWrite returns an error if this replica cannot currently change the named group for a Kafka client.
func (c *Coordinator) checkKafkaWrite(name string) error {
	if err := ValidateKafkaName(name); err != nil {
		return reason.Invalid("group", "%s", err)
	}
	if err := c.ready(name); err != nil {
		return err
	}
	if err := ValidateName(name); err != nil && !c.kafkaRulesEnabled() {
		return reason.Invalid("group", "%s; such names require feature level %d", err, fsm.FeatureLevelKafkaRules)
	}
	return c.checkFeatureLevel()
}

// checkNameBudget returns ErrTooManyLongNames if creating the group, or adding the offsets to it, would exceed
// maxLongNameBytes.
func (c *Coordinator) checkNameBudget(name string, offsets []Offset) (err error) {
	if len(name) <= maxNameBytes {
		return nil
	}
	c.log.Read(func(r *Registry) {
		if r.hasAllOffsets(name, offsets) {
			return
		}
		if r.longNameBytes()+len(name)*(1+len(offsets)) > maxLongNameBytes {
			err = ErrTooManyLongNames
		}
	})
	return err
}

// logLimit logs err if it reports an exceeded limit, or a protocol that the feature level does not allow. JoinGroup and
// OffsetCommit responses have no error message field, so the log is the only place that explains the failure.
func (c *Coordinator) logLimit(name string, err error) {
	if err == nil {
		return
	}
	message := "rejected a Kafka request that exceeds a limit"
	if errors.Is(err, errMixedGroupsLevel) {
		message = "rejected a group member that uses another protocol"
	} else if r := reason.Of(err).Reason; r != reason.GroupFull && r != reason.CoordinatorFull && r != reason.InvalidField {
		return
	}
	last, now := c.limitLoggedMs.Load(), time.Now().UnixMilli()
	if now-last >= limitLogInterval.Milliseconds() && c.limitLoggedMs.CompareAndSwap(last, now) {
		c.logger.Warn(message, "group", truncate(name, maxNameBytes), "error", err)
	}
}
