package main

import (
	"fmt"
	"math"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/internal/units"
)

// compactionJSON is part of the output of -o json. Its field names are stable.
type compactionJSON struct {
	State               string  `json:"state"`
	Explanation         string  `json:"explanation"`
	CompactedEndOffset  int64   `json:"compacted_end_offset"`
	DirtyRatio          float64 `json:"dirty_ratio"`
	LastPass            string  `json:"last_pass,omitempty"`
	Due                 string  `json:"due,omitempty"`
	TombstonesEndOffset int64   `json:"tombstones_end_offset"`
	TombstonesUntil     string  `json:"tombstones_until,omitempty"`
}

func newCompactionJSON(c *client.Compaction) *compactionJSON {
	if c == nil {
		return nil
	}
	return &compactionJSON{
		State: c.State, Explanation: c.Explanation, CompactedEndOffset: c.CompactedEndOffset, DirtyRatio: c.DirtyRatio,
		LastPass: optionalTime(c.LastPass), Due: optionalTime(c.Due),
		TombstonesEndOffset: c.TombstonesEndOffset, TombstonesUntil: optionalTime(c.TombstonesUntil),
	}
}

func enableCompactionCommand(topic string) string {
	return "streamhouse topic alter " + topic + " --enable-compaction"
}

// writeCompaction prints the compaction state of a topic's partitions. It prints nothing for a topic that does not have
// the compact policy.
func (a *app) writeCompaction(t client.Topic, now time.Time) error {
	if t.CompactionHeld {
		_, err := fmt.Fprintf(a.stdout, "\n%s The topic keeps every value, as it did before.\nTo delete the older values of each key, run: %s\n",
			a.style.Warn("Compaction is held since the upgrade."), enableCompactionCommand(t.Name))
		return err
	}
	rows := a.newTable("PARTITION", "COMPACTED END", "DIRTY", "LAST PASS", "TOMBSTONES", "WHY NOT NOW")
	for _, p := range t.Partitions {
		c := p.Compaction
		if c == nil {
			continue
		}
		dirty, lastPass := "", "never"
		// The node does not measure a partition that it may not compact.
		if c.State != "held" && c.State != "unsealing" && c.State != "too_large" {
			dirty = fmt.Sprintf("%.0f%%", math.Floor(100*c.DirtyRatio))
		}
		if !c.LastPass.IsZero() {
			lastPass = agoText(c.LastPass, now)
		}
		rows.Add(p.Number, c.CompactedEndOffset, dirty, lastPass, tombstonesText(c, now), c.Explanation)
	}
	return a.appendTables(rows)
}

func tombstonesText(c *client.Compaction, now time.Time) string {
	switch {
	case c.TombstonesEndOffset == 0:
		return ""
	case c.TombstonesUntil.After(now):
		return fmt.Sprintf("below %d, kept %s more", c.TombstonesEndOffset, units.FormatAge(c.TombstonesUntil.Sub(now)))
	default:
		return fmt.Sprintf("below %d, await removal", c.TombstonesEndOffset)
	}
}
