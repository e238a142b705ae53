package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// mirrorHeading returns the first rows of a mirror's summary.
func (a *app) mirrorHeading(m *client.Mirror) *output.Rows {
	rows := a.newTable("Mirror", m.Name)
	rows.Add("Source", mirrorSourceText(m))
	rows.Add("Selects", patternsText(m.Spec.Topics, m.Spec.Groups))
	if excluded := patternsText(m.Spec.ExcludeTopics, m.Spec.ExcludeGroups); excluded != "" {
		rows.Add("Excludes", excluded)
	}
	if len(m.Spec.AllowTakeover) > 0 {
		rows.Add("May take over", patternsText(nil, m.Spec.AllowTakeover))
	}
	for _, principal := range slices.Sorted(maps.Keys(m.Spec.Principals)) {
		rows.Add("Maps", principal+" to "+m.Spec.Principals[principal])
	}
	if m.Spec.MapCommonNames {
		rows.Add("Maps", "certificate subjects to their common names")
	}
	if m.Spec.MaxBytesPerSecond > 0 {
		rows.Add("Limit", output.Bytes(m.Spec.MaxBytesPerSecond)+"/s")
	}
	return rows
}

func mirrorSourceText(m *client.Mirror) string {
	return fmt.Sprintf("%s (cluster %s)", strings.Join(m.Spec.Source, ","), cmp.Or(m.SourceClusterID, "without an ID"))
}

func patternsText(topics, groups []string) string {
	var parts []string
	if len(topics) > 0 {
		parts = append(parts, "topics "+strings.Join(topics, ","))
	}
	if len(groups) > 0 {
		parts = append(parts, "groups "+strings.Join(groups, ","))
	}
	return strings.Join(parts, " and ")
}

// mirrorContentsText counts the kinds of things that a mirror is set up to copy.
func mirrorContentsText(s *client.MirrorStatus) string {
	parts := []string{output.Count(len(s.Topics), "topic")}
	if len(s.Mirror.Spec.Groups)+len(s.Groups) > 0 {
		parts = append(parts, output.Count(len(s.Groups), "consumer group"))
	}
	if s.Mirror.Spec.ACLs {
		parts = append(parts, output.Count(s.ACLs, "ACL"))
	}
	if s.Mirror.Spec.Registry != "" {
		parts = append(parts, output.Count(s.Schemas, "schema version"))
	}
	return strings.Join(parts, ", ")
}

func (a *app) mirrorStateText(state client.MirrorState) string {
	switch state {
	case client.MirrorMirroring, client.MirrorPromoted:
		return a.style.Good(string(state))
	case client.MirrorPaused, client.MirrorPromoting:
		return a.style.Warn(string(state))
	default:
		return a.style.Bad(string(state))
	}
}

func copyRateText(p client.MirrorProgress) string {
	if p.BytesPerSecond < 1 {
		return ""
	}
	return output.Bytes(int64(p.BytesPerSecond)) + "/s"
}

func remainingText(p client.MirrorProgress) string {
	if p.Remaining <= 0 {
		return ""
	}
	return units.FormatAge(max(p.Remaining, time.Second))
}

// mirrorProgressText describes the progress in one line, and omits the figures that are unknown.
func mirrorProgressText(p client.MirrorProgress) string {
	text := "the lag is not known yet"
	if p.LagRecords >= 0 {
		text = output.Count(p.LagRecords, "record") + " behind"
	}
	if p.Lag >= time.Second {
		text += " (" + units.FormatAge(p.Lag.Round(time.Second)) + ")"
	}
	if rate := copyRateText(p); rate != "" {
		text += ", copying " + rate
	}
	if remaining := remainingText(p); remaining != "" {
		text += ", about " + remaining + " remaining"
	}
	return text
}

func mirrorTopicNames(topics []client.MirrorTopic) []string {
	return mapStrings(topics, func(t client.MirrorTopic) string { return t.Name })
}

func (a *app) mirrorTopicsTable(topics []client.MirrorTopic) *output.Rows {
	rows := a.newTable("TOPIC", "STATE", "PARTITIONS", "LAG", "LAG SECONDS", "RATE", "REMAINING")
	for i := range topics {
		t := &topics[i]
		j := newMirrorProgressJSON(t.Progress)
		rows.Add(t.Name, a.mirrorStateText(t.State), t.PartitionCount, offsetText(j.LagRecords), lagSecondsText(j.LagSeconds),
			copyRateText(t.Progress), remainingText(t.Progress))
	}
	return withMessages(rows, mapStrings(topics, mirrorTopicMessage))
}

func mirrorTopicMessage(t client.MirrorTopic) string {
	if t.StrayRecords > 0 {
		return "the source has " + output.Count(t.StrayRecords, "record") + " beyond the end of the copy"
	}
	return t.Message
}

// mirrorStatesTable lists the topics that a change has affected.
func (a *app) mirrorStatesTable(topics []client.MirrorTopic) *output.Rows {
	rows := a.newTable("TOPIC", "STATE", "PARTITIONS")
	for i := range topics {
		rows.Add(topics[i].Name, a.mirrorStateText(topics[i].State), topics[i].PartitionCount)
	}
	return withMessages(rows, mapStrings(topics, mirrorTopicMessage))
}

func (a *app) mirrorPartitionsTable(topics []mirrorTopicJSON) *output.Rows {
	rows := a.newTable("TOPIC", "PARTITION", "COPIED END", "SOURCE END", "LAST KNOWN LAG")
	for i := range topics {
		for _, p := range topics[i].Details {
			lag := "unknown"
			if p.LagRecords != nil {
				lag = offsetText(p.LagRecords)
			}
			rows.Add(topics[i].Name, p.Partition, p.EndOffset, offsetText(p.SourceEndOffset), lag)
		}
	}
	return rows
}

func (a *app) mirrorGroupsTable(groups []client.MirrorGroup) *output.Rows {
	rows := a.newTable("GROUP", "STATE", "SOURCE MEMBERS")
	for _, g := range groups {
		rows.Add(g.Name, g.State, g.SourceMembers)
	}
	return withMessages(rows, mapStrings(groups, func(g client.MirrorGroup) string { return g.Message }))
}

func (a *app) mirrorNoticesTable(notices []client.MirrorNotice) *output.Rows {
	rows := a.newTable("NOTICE", "NAME", "MESSAGE")
	for _, n := range notices {
		if n.Incomplete {
			rows.Add(a.style.Bad(n.Kind), n.Name, "incomplete: "+n.Message)
		} else {
			rows.Add(a.style.Warn(n.Kind), n.Name, n.Message)
		}
	}
	return rows
}

func withMessages(rows *output.Rows, messages []string) *output.Rows {
	return withOptionalColumn(rows, "MESSAGE", messages)
}

// withOptionalColumn appends a column unless all of its cells are empty, and returns rows.
func withOptionalColumn(rows *output.Rows, title string, cells []string) *output.Rows {
	if slices.ContainsFunc(cells, func(cell string) bool { return cell != "" }) {
		rows.AddColumn(title, func(row int) string { return cmp.Or(cells[row], "-") })
	}
	return rows
}
