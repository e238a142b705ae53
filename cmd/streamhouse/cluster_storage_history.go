package main

import (
	"fmt"
	"math"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// historyJSON is a part of storageJSON. A figure that is unknown is null.
type historyJSON struct {
	EntriesInMemory    int64                 `json:"entries_in_memory"`
	SealedSegments     int64                 `json:"sealed_segments"`
	PageReferences     int64                 `json:"page_references"`
	PageBytes          int64                 `json:"page_bytes"`
	QueuedSegments     int64                 `json:"queued_segments"`
	Obstacle           string                `json:"obstacle,omitempty"`
	BackupBytes        *int64                `json:"backup_bytes"`
	NewestGeneration   uint32                `json:"newest_generation"`
	UnsweptGenerations uint32                `json:"unswept_generations"`
	AuditRatio         float64               `json:"audit_ratio"`
	Audited            string                `json:"audited,omitempty"`
	ListedWhole        bool                  `json:"listed_whole"`
	ScrubbedSegments   *int64                `json:"scrubbed_segments"`
	Scrubbed           string                `json:"scrubbed,omitempty"`
	ScrubObstacle      string                `json:"scrub_obstacle,omitempty"`
	CompactedTopics    []sealedCompactedJSON `json:"compacted_topics"`
}

type sealedCompactedJSON struct {
	Name           string `json:"topic"`
	State          string `json:"state"`
	Segments       int64  `json:"segments"`
	SealedSegments int64  `json:"sealed_segments"`
	Explanation    string `json:"explanation"`
}

func newHistoryJSON(h *client.History) *historyJSON {
	if h == nil {
		return nil
	}
	j := &historyJSON{
		EntriesInMemory: h.EntriesInMemory, SealedSegments: h.SealedSegments, PageReferences: h.PageReferences, PageBytes: h.PageBytes,
		QueuedSegments: h.QueuedSegments, Obstacle: h.Obstacle, BackupBytes: h.BackupBytes,
		NewestGeneration: h.NewestGeneration, UnsweptGenerations: h.UnsweptGenerations,
		AuditRatio: h.AuditRatio, Audited: optionalTime(h.Audited), ListedWhole: h.ListedWhole,
		ScrubbedSegments: h.ScrubbedSegments, Scrubbed: optionalTime(h.Scrubbed), ScrubObstacle: h.ScrubObstacle,
		CompactedTopics: []sealedCompactedJSON{},
	}
	for _, t := range h.CompactedTopics {
		j.CompactedTopics = append(j.CompactedTopics, sealedCompactedJSON(t))
	}
	return j
}

// addHistoryRows adds the lines about the manifest to the summary of cluster storage.
func (a *app) addHistoryRows(rows *output.Rows, h *client.History, now time.Time) {
	if h == nil {
		rows.Add("Manifest", "unknown; the node runs a version that does not report it")
		return
	}
	for _, t := range h.CompactedTopics {
		text := fmt.Sprintf("topic %s has %s, %d of them sealed: %s", t.Name, output.Count(t.Segments, "segment"), t.SealedSegments, t.Explanation)
		if t.State == "too_large" {
			text = a.style.Warn(text)
		}
		rows.Add("Compaction", text)
	}
	entries := fmt.Sprintf("%d entries in memory", h.EntriesInMemory)
	if h.EntriesInMemory == 1 {
		entries = "1 entry in memory"
	}
	if h.PageReferences > 0 {
		entries += ", including " + output.Count(h.PageReferences, "page reference")
	}
	rows.Add("Manifest", entries)
	rows.Add("Sealed", a.sealedText(h))
	backup := a.style.Warn("unknown; the metadata leader has not reported one")
	if h.BackupBytes != nil {
		backup = output.Bytes(*h.BackupBytes)
	}
	rows.Add("Last backup", backup)
	if h.NewestGeneration == 0 {
		return // The rest requires the feature level that the obstacle names.
	}
	rows.Add("Generations", fmt.Sprintf("the newest is %d; %d not swept yet", h.NewestGeneration, h.UnsweptGenerations))
	rows.Add("Audit", auditText(h, now))
	if h.SealedSegments > 0 {
		rows.Add("Scrubber", a.scrubText(h, now))
	}
}

func (a *app) sealedText(h *client.History) string {
	switch {
	case h.Obstacle != "":
		return a.style.Warn("none; " + h.Obstacle)
	case h.PageReferences == 0:
		return "none"
	}
	text := output.Count(h.SealedSegments, "segment")
	if h.QueuedSegments > 0 {
		text += fmt.Sprintf(", and %d in the release queue,", h.QueuedSegments)
	}
	return text + " in " + output.Bytes(h.PageBytes) + " of pages"
}

func auditText(h *client.History, now time.Time) string {
	switch {
	case h.UnsweptGenerations > h.NewestGeneration:
		return "no generation is swept yet"
	case h.ListedWhole:
		return "lists the cluster as a whole; " + lastPassText(h.Audited, now)
	case h.AuditRatio == 1:
		return "between two passes; " + lastPassText(h.Audited, now)
	default:
		return fmt.Sprintf("this pass has covered %s of the swept generations; %s", coverageText(h.AuditRatio), lastPassText(h.Audited, now))
	}
}

func (a *app) scrubText(h *client.History, now time.Time) string {
	if h.ScrubbedSegments == nil {
		return a.style.Warn("unknown; " + h.ScrubObstacle)
	}
	covered := coverageText(float64(*h.ScrubbedSegments) / float64(h.SealedSegments))
	text := fmt.Sprintf("this pass has read %s of the sealed segments; %s", covered, lastPassText(h.Scrubbed, now))
	if h.ScrubObstacle != "" {
		text += "; " + a.style.Warn(h.ScrubObstacle)
	}
	return text
}

// coverageText rounds down, so that only a complete pass shows 100%.
func coverageText(ratio float64) string { return fmt.Sprintf("%g%%", math.Floor(1000*ratio)/10) }

func lastPassText(end, now time.Time) string {
	if end.IsZero() {
		return "no pass has finished yet"
	}
	return "the last full pass ended " + units.FormatAge(now.Sub(end)) + " ago"
}
