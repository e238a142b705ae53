package broker

import (
	"fmt"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Limits holds the maximum sizes of a record and a request.
type Limits struct{ RecordBytes, RequestBytes int }

// NodeLimits returns the limits of this node, which a topic can only lower.
func (b *Broker) NodeLimits() Limits {
	return Limits{RecordBytes: b.cfg.MaxRecordBytes, RequestBytes: b.cfg.MaxRequestBytes}
}

// Limits returns the limits of a topic on this node.
func (b *Broker) Limits(t *fsm.Topic) Limits {
	return Limits{RecordBytes: b.maxRecordBytes(t), RequestBytes: b.cfg.MaxRequestBytes}
}

// maxRecordBytes returns the record size limit: the lower of the topic's config and this node's setting.
func (b *Broker) maxRecordBytes(t *fsm.Topic) int {
	if n := t.EffectiveConfig().MaxMessageBytes; n > 0 {
		return int(min(n, int64(b.cfg.MaxRecordBytes)))
	}
	return b.cfg.MaxRecordBytes
}

// describeRecordLimit names the setting that determines maxRecordBytes, for use in error messages.
func (b *Broker) describeRecordLimit(t *fsm.Topic) string {
	node := fmt.Sprintf("the node's --max-record-bytes of %d", b.cfg.MaxRecordBytes)
	switch n := t.EffectiveConfig().MaxMessageBytes; {
	case n <= 0:
		return node
	case n > int64(b.cfg.MaxRecordBytes):
		return fmt.Sprintf("%s, which overrides the topic's %s of %d", node, fsm.ConfigMaxMessageBytes, n)
	default:
		return fmt.Sprintf("the topic's %s of %d", fsm.ConfigMaxMessageBytes, n)
	}
}

// withRecordLimit extends a record-too-large error with the setting that imposed the limit.
func (b *Broker) withRecordLimit(e *reason.Error, t *fsm.Topic) *reason.Error {
	e.Message += " (set by " + b.describeRecordLimit(t) + ")"
	return e
}
