package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// maxHeldShown limits the number of held topics that the summary lists.
const maxHeldShown = 10

// storageJSON is the output of -o json. Its field names, and those of the nested types, are stable.
type storageJSON struct {
	Time        string `json:"time"`
	ObjectStore string `json:"object_store"`
	Outdated    bool   `json:"outdated"`
	// Total is the sum over the shards.
	Total           usageJSON          `json:"total"`
	ReleasedObjects int64              `json:"objects_awaiting_deletion"`
	OldestMarked    string             `json:"oldest_marked,omitempty"`
	HeldTopics      []string           `json:"held_topics"`
	Shards          []shardStorageJSON `json:"shards"`
	// History is null if the node runs a version that does not report it.
	History *historyJSON `json:"history"`
}

type usageJSON struct {
	Objects   int64 `json:"objects"`
	Segments  int64 `json:"segments"`
	LiveBytes int64 `json:"live_bytes"`
	DeadBytes int64 `json:"dead_bytes"`
}

type shardStorageJSON struct {
	Shard  uint32 `json:"shard"`
	Leader string `json:"leader"`
	usageJSON
	DeadSince string        `json:"dead_since,omitempty"`
	Due       []dueWorkJSON `json:"due"`
	Obstacle  string        `json:"obstacle,omitempty"`
	LastError *failureJSON  `json:"last_error,omitempty"`
}

type dueWorkJSON struct {
	Reason string `json:"reason"`
	Items  int64  `json:"items"`
	Since  string `json:"since"`
}

type failureJSON struct {
	Time    string `json:"time"`
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

func newStorageJSON(s client.Storage) storageJSON {
	j := storageJSON{
		Time: output.Time(s.Time), ObjectStore: s.ObjectStore, Outdated: s.Outdated, Total: totalUsage(s.Shards), ReleasedObjects: s.ReleasedObjects,
		OldestMarked: optionalTime(s.OldestMarked), HeldTopics: append([]string{}, s.HeldTopics...), Shards: []shardStorageJSON{},
		History: newHistoryJSON(s.History),
	}
	for _, sh := range s.Shards {
		shard := shardStorageJSON{
			Shard: sh.Number, Leader: sh.Leader, usageJSON: usageJSON{sh.Objects, sh.Segments, sh.LiveBytes, sh.DeadBytes},
			DeadSince: optionalTime(sh.DeadSince), Due: []dueWorkJSON{}, Obstacle: sh.Obstacle,
		}
		for _, d := range sh.Due {
			shard.Due = append(shard.Due, dueWorkJSON{Reason: d.Reason, Items: d.Items, Since: output.Time(d.Since)})
		}
		if f := sh.LastFailure; f != nil {
			shard.LastError = &failureJSON{Time: output.Time(f.Time), Reason: f.Reason, Message: f.Message}
		}
		j.Shards = append(j.Shards, shard)
	}
	return j
}

func totalUsage(shards []client.ShardStorage) (total usageJSON) {
	for _, sh := range shards {
		total.Objects += sh.Objects
		total.Segments += sh.Segments
		total.LiveBytes += sh.LiveBytes
		total.DeadBytes += sh.DeadBytes
	}
	return total
}

// optionalTime formats a time, and returns "" for the zero time.
func optionalTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	return output.Time(t)
}

func (a *app) clusterStorage() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "storage",
		Short: "Show what the shards store in the bucket, and what is due",
		Long: `Show what each shard stores in the bucket, which merges, purges and compactions are due, and
the last error of that work.

Dead bytes are records that were deleted or copied elsewhere, but share an object with live
records. The leader of a shard rewrites objects for four reasons:

  deadline     an object has held dead bytes for --purge-within
  dead_bytes   more than a fifth of the shard's bytes are dead
  compact      a partition is due for compaction
  merge        a partition has many small segments

An object without live records is deleted after --object-grace. It is counted under "To
delete", and not in its shard.

Every node holds the entries of the manifest in memory until their generation is swept. They
are then sealed into pages in the bucket, and only a reference to each page stays in memory.
Deleted segments leave their pages through the release queue. The audit checks that the
objects of swept generations exist, and the scrubber reads them.

The size of the last metadata backup and the scrubber's progress come from the leaders. The
other figures come from the metadata, so they are complete even if a leader is down. A leader
remembers the last error until it loses the shard, also if a later attempt succeeded.`,
		Example: `  streamhouse cluster storage
  streamhouse cluster storage -o json | jq .total.dead_bytes`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			s, err := admin.ClusterStorage(ctx)
			if err != nil {
				return err
			}
			return a.showStorage(c.format, s)
		}),
	})
}

func (a *app) showStorage(format output.Format, s client.Storage) error {
	if format != output.Table {
		numbers := mapStrings(s.Shards, func(sh client.ShardStorage) string { return strconv.FormatUint(uint64(sh.Number), 10) })
		return output.Write(a.stdout, format, newStorageJSON(s), nil, numbers)
	}
	if _, err := a.storageSummary(s).WriteTo(a.stdout); err != nil {
		return err
	}
	shards := a.newTable("SHARD", "LEADER", "OBJECTS", "SEGMENTS", "LIVE", "DEAD", "OLDEST DEAD", "DUE")
	failures := a.newTable("SHARD", "FAILED", "WORK", "LAST ERROR")
	for _, sh := range s.Shards {
		deadAge := ""
		if !sh.DeadSince.IsZero() {
			deadAge = units.FormatAge(s.Time.Sub(sh.DeadSince))
		}
		due := mapStrings(sh.Due, func(d client.DueWork) string { return dueText(d, s.Time) })
		shards.Add(sh.Number, a.leaderText(sh.Leader), sh.Objects, sh.Segments, output.Bytes(sh.LiveBytes), output.Bytes(sh.DeadBytes), deadAge, strings.Join(due, ", "))
		if f := sh.LastFailure; f != nil {
			failures.Add(sh.Number, units.FormatAge(s.Time.Sub(f.Time))+" ago", f.Reason, f.Message)
		}
	}
	return a.appendTables(shards, failures)
}

// appendTables writes each table that has rows, after an empty line.
func (a *app) appendTables(tables ...*output.Rows) error {
	for _, t := range tables {
		if len(t.Cells) == 0 {
			continue
		}
		if _, err := fmt.Fprintln(a.stdout); err != nil {
			return err
		}
		if _, err := t.WriteTo(a.stdout); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) storageSummary(s client.Storage) *output.Rows {
	total := totalUsage(s.Shards)
	rows := &output.Rows{Titles: []string{"Object store", s.ObjectStore}, Style: a.style}
	if s.Outdated {
		rows.Add("Problem", a.style.Warn("the node cannot reach the metadata leader, so these figures may be stale"))
	}
	for _, problem := range obstacleTexts(s.Shards) {
		rows.Add("Problem", a.style.Warn(problem))
	}
	rows.Add("Live", fmt.Sprintf("%s in %s and %s", output.Bytes(total.LiveBytes), output.Count(total.Objects, "object"), output.Count(total.Segments, "segment")))
	dead := "none"
	if total.DeadBytes > 0 {
		dead = fmt.Sprintf("%s, %d%% of these objects; purged at the latest after %s (--purge-within)",
			output.Bytes(total.DeadBytes), 100*total.DeadBytes/(total.LiveBytes+total.DeadBytes), units.FormatDuration(s.PurgeWithin))
	}
	rows.Add("Dead", dead)
	rows.Add("To delete", releasedText(s))
	if names := s.HeldTopics; len(names) > 0 {
		list := strings.Join(names[:min(len(names), maxHeldShown)], ", ")
		if len(names) > maxHeldShown {
			list += fmt.Sprintf(" and %d more", len(names)-maxHeldShown)
		}
		rows.Add("Compaction", fmt.Sprintf("held since the upgrade for %s; enable it with %s", list, enableCompactionCommand("NAME")))
	}
	a.addHistoryRows(rows, s.History, s.Time)
	return rows
}

// obstacleTexts returns one line for each obstacle, with the shards that it affects.
func obstacleTexts(shards []client.ShardStorage) []string {
	var obstacles []string
	affected := make(map[string][]uint32)
	for _, sh := range shards {
		if sh.Obstacle == "" {
			continue
		}
		if affected[sh.Obstacle] == nil {
			obstacles = append(obstacles, sh.Obstacle)
		}
		affected[sh.Obstacle] = append(affected[sh.Obstacle], sh.Number)
	}
	return mapStrings(obstacles, func(o string) string { return health.FormatShards(affected[o]) + ": " + o })
}

func releasedText(s client.Storage) string {
	if s.ReleasedObjects == 0 {
		return "none"
	}
	text := fmt.Sprintf("%s, kept for %s (--object-grace)", output.Count(s.ReleasedObjects, "object"), units.FormatDuration(s.ObjectGrace))
	if !s.OldestMarked.IsZero() {
		text += "; the oldest has waited " + units.FormatAge(s.Time.Sub(s.OldestMarked))
	}
	return text
}

func dueText(d client.DueWork, now time.Time) string {
	noun := "partition"
	if d.Reason == "deadline" || d.Reason == "dead_bytes" {
		noun = "object"
	}
	return fmt.Sprintf("%s (%s, for %s)", d.Reason, output.Count(d.Items, noun), units.FormatAge(now.Sub(d.Since)))
}
