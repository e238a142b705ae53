package admin

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/controller"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/units"
)

// checkKeepsRecords rejects an unconfirmed change that can delete records or split keys, unless the topic is known to
// have none. It does not matter whether any would expire immediately, because a retention of six minutes deletes them
// soon. The error describes the effect, so that it serves as the preview of the change.
func (a *Topics) checkKeepsRecords(ctx context.Context, t *fsm.Topic, c *metav1.AlterTopic) error {
	view, next := a.meta.View(), t.WithConfigsOf(c)
	changes := fsm.DestructiveChanges(t, next)
	splitsKeys := int(c.GetPartitions()) > t.NumPartitions() && next.EffectiveConfig().Compacted
	if len(changes) == 0 && !splitsKeys {
		return nil
	}
	if err := view.CheckAlterable(t, c); err != nil { // A confirmation would not help.
		return err
	}
	records, known := a.countOffsets(ctx, view, t)
	var letters int64
	if dead, ok := view.LetterTopic(t); ok { // They follow the topic's limits, and may have outlived all of its records.
		n, counted := a.countOffsets(ctx, view, dead)
		letters, known = n, known && counted
	}
	if known && records+letters == 0 {
		return nil
	}
	const split = "most keys would move to another partition, so compaction would never remove their old values"
	if len(changes) == 0 {
		return reason.New(reason.ConfirmationRequired, "adding partitions needs a confirmation, because topic %s has records, and %s", t.Name, split)
	}
	change, effect := "this change", "its records"
	if a.auth.Allows(ctx, access.DescribeConfigs, access.Topic(t.Name)) {
		phrases := make([]string, len(changes))
		for i, d := range changes {
			phrases[i] = fmt.Sprintf("%s from %s to %s", d.Key, formatLimit(d.Key, d.From), formatLimit(d.Key, d.To))
		}
		change = "changing " + strings.Join(phrases, " and ")
		effect = describeExpiry(controller.ExpiredOffsets(view, next, clustertime.Now()), records, known)
	}
	if letters > 0 {
		effect += ", and its dead letters"
	}
	if splitsKeys {
		effect += "; also, " + split
	}
	return reason.New(reason.ConfirmationRequired, "%s needs a confirmation, because topic %s can permanently lose %s", change, t.Name, effect)
}

// checkOutlivesRetention rejects an unconfirmed restore that retention would defeat. Any topic that has reached its
// retention loses the records that expired while it was in the trash, which must not get in the way of an urgent
// repair.
func checkOutlivesRetention(plan *restorePlan, expiring int64) error {
	var uploaded int64
	for p := range plan.view.PartitionsOf(plan.trashed) {
		uploaded += p.CountOffsets(p.LogStart, p.NextBase())
	}
	inTrash := clustertime.Since(time.UnixMilli(plan.trashed.Deletion.DeletedMs))
	if expiring == 0 || expiring <= uploaded/2 && !plan.restored.EffectiveConfig().ExceedsHalfTheRetention(inTrash) {
		return nil
	}
	return reason.New(reason.ConfirmationRequired,
		"the restore needs a confirmation or a higher retention, because about %d of the %d uploaded records of topic %s would expire immediately",
		expiring, uploaded, plan.trashed.Name)
}

// countOffsets returns how many offsets a topic has outside its gaps. It queries the leaders, because records may await
// their upload. known is false if one of them did not respond.
func (a *Topics) countOffsets(ctx context.Context, view *fsm.View, t *fsm.Topic) (offsets int64, known bool) {
	usage := a.locator.QueryUsage(ctx, a.locator.UsageQueriesFor(t.PartitionIDs))
	ends, responses := usage.ByPartition(), usage.Responses()
	for p := range view.PartitionsOf(t) {
		if r := responses[p.ID]; r == nil || !r.Reported {
			return 0, false
		}
		offsets += p.CountOffsets(p.LogStart, max(ends[p.ID].HighWatermark, p.NextBase()))
	}
	return offsets, true
}

func describeExpiry(expiring, records int64, known bool) string {
	text := "its records"
	if known {
		text = fmt.Sprintf("its records (%d in all)", records)
	}
	if expiring > 0 {
		text += fmt.Sprintf(", of which about %d would expire immediately", expiring)
	}
	return text
}

// formatLimit adds the unit to the value of a config, because a number in the wrong unit is the usual mistake.
func formatLimit(key, value string) string {
	switch n, err := strconv.ParseInt(value, 10, 64); {
	case err != nil:
		return value
	case n == fsm.Unlimited:
		return "unlimited"
	case strings.HasSuffix(key, ".bytes"):
		return units.FormatSize(n)
	case n > math.MaxInt64/int64(time.Millisecond):
		return value + "ms"
	default:
		return units.FormatDuration(time.Duration(n) * time.Millisecond)
	}
}
