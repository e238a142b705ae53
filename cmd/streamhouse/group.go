package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/ranges"
)

// These types are the output of -o json. Their field names are stable.
type (
	groupListJSON struct {
		Group   string `json:"group"`
		State   string `json:"state"`
		Members int    `json:"members"`
		Shard   uint32 `json:"shard"`
	}
	groupJSON struct {
		Group       string               `json:"group"`
		State       string               `json:"state"`
		Epoch       int32                `json:"epoch"`
		Shard       uint32               `json:"shard"`
		Coordinator string               `json:"coordinator"`
		Lag         *int64               `json:"lag"`
		MaxLag      int64                `json:"max_lag"`
		LagSeconds  *float64             `json:"lag_seconds"`
		Members     []groupMemberJSON    `json:"members"`
		Partitions  []groupPartitionJSON `json:"partitions"`
		Undoable    *groupChangeJSON     `json:"undoable,omitempty"`
	}
	groupMemberJSON struct {
		MemberID   string             `json:"member_id"`
		InstanceID string             `json:"instance_id,omitempty"`
		ClientID   string             `json:"client_id"`
		Host       string             `json:"host"`
		Epoch      int32              `json:"epoch"`
		Away       bool               `json:"away"`
		Topics     []string           `json:"topics"`
		Assigned   map[string][]int32 `json:"assigned"`
		Revoking   map[string][]int32 `json:"revoking,omitempty"`
		Protocol   string             `json:"protocol,omitempty"`
	}
	groupPartitionJSON struct {
		Topic         string   `json:"topic"`
		Partition     int32    `json:"partition"`
		Committed     *int64   `json:"committed_offset"`
		LogStart      int64    `json:"log_start_offset"`
		HighWatermark int64    `json:"high_watermark"` // the data end
		LogEnd        int64    `json:"log_end_offset"`
		Lag           *int64   `json:"lag"`
		MaxLag        int64    `json:"max_lag"`
		LagSeconds    *float64 `json:"lag_seconds"`
		Expired       int64    `json:"expired,omitzero"`
		MemberID      string   `json:"member_id"`
		Metadata      string   `json:"metadata,omitempty"`
	}
)

func (a *app) groupCommand() *cobra.Command {
	return withAlias("groups", parentCommand("group", "Manage consumer groups",
		`Manage consumer groups, and show their members, partitions, committed offsets and lag.`,
		`  streamhouse consume events --group billing --follow   # a member
  streamhouse group describe billing`,
		a.groupList(), a.groupDescribe(), a.groupReset(), a.groupUndo(), a.groupDelete()))
}

func (a *app) groupList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short: "List all consumer groups",
		Long: `List all consumer groups. A group is "stable", "rebalancing" while partitions move between
members, or "empty" if it has committed offsets but no members.`,
		Example: `  streamhouse group list
  streamhouse group list -o value                       # names only`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			groups, err := admin.ListGroups(ctx)
			if err != nil {
				return err
			}
			list, names := make([]groupListJSON, 0), []string(nil)
			rows := a.newTable("GROUP", "STATE", "MEMBERS", "SHARD")
			for _, g := range groups {
				j := groupListJSON{Group: g.Name, State: string(g.State), Members: g.Members, Shard: g.Shard}
				list, names = append(list, j), append(names, groupNameText(j.Group))
				rows.Add(j.Group, a.groupStateText(j.State), j.Members, j.Shard)
			}
			return output.Write(a.stdout, c.format, list, rows, names)
		}),
	})
}

func (a *app) groupDescribe() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "describe GROUP",
		Short: "Show a group's members, assignments, offsets and lag",
		Long: `Show the members of a group and their assigned partitions. For each partition of the group's
topics, show the committed offset, the high watermark and the lag. LAG is the number of
unread records. LAG SECONDS is the age of the oldest one, or "-" if it is unknown.

The lag is unknown in a partition that has records but no committed offset, because a consumer
may have started at the beginning or at the end. LAG is then "unknown", as is the group's total.
In JSON, lag is null, and max_lag counts such a partition from its beginning.

Transaction markers and uncommitted records at the end of a partition are not lag. If there
are any, DATA END shows where the lag ends. In JSON, END is log_end_offset, and DATA END is
high_watermark. EXPIRED counts the unread records that retention has deleted behind a job that
waits in a queue.`,
		Example: `  streamhouse group describe billing
  streamhouse group describe billing -o json | jq .lag`,
		Args: exactArgs("GROUP"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			described, err := admin.DescribeGroup(ctx, args[0])
			if err != nil {
				return pointToQueue(ctx, admin, "describe", args[0], err)
			}
			g := newGroupJSON(described)
			if c.format == output.Table {
				if described.Undoable != nil {
					defer a.logf("%s", undoText(g.Group, *described.Undoable))
				}
				return a.writeGroup(g)
			}
			return output.Write(a.stdout, c.format, g, nil, []string{groupNameText(g.Group)})
		}),
	})
}

func newGroupJSON(g client.Group) groupJSON {
	j := groupJSON{
		Group: g.Name, State: string(g.State), Epoch: g.Epoch, Shard: g.Shard, Coordinator: g.Coordinator, MaxLag: g.Lag(),
		Members: make([]groupMemberJSON, 0, len(g.Members)), Partitions: make([]groupPartitionJSON, 0, len(g.Partitions)),
	}
	if g.Undoable != nil {
		j.Undoable = new(newGroupChangeJSON(*g.Undoable))
	}
	if g.LagKnown() {
		j.Lag = new(g.Lag())
	}
	if d, known := g.LagTime(); known {
		j.LagSeconds = new(d.Seconds())
	}
	for _, m := range g.Members {
		j.Members = append(j.Members, groupMemberJSON{
			MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, Host: m.Host, Epoch: m.Epoch, Away: m.Away, Topics: m.Topics,
			Assigned: byTopic(m.Assigned), Revoking: byTopic(m.Revoking), Protocol: m.Protocol,
		})
	}
	for _, p := range g.Partitions {
		pj := groupPartitionJSON{
			Topic: p.Topic, Partition: p.Partition, LogStart: p.LogStartOffset, HighWatermark: p.HighWatermark, LogEnd: p.LogEndOffset,
			MaxLag: p.Lag, Expired: p.Expired, MemberID: p.MemberID,
		}
		if !p.LagUnknown {
			pj.Lag = new(p.Lag)
		}
		if p.LagTime != nil {
			pj.LagSeconds = new(p.LagTime.Seconds())
		}
		if p.Committed != nil {
			pj.Committed, pj.Metadata = &p.Committed.Offset, p.Committed.Metadata
		}
		j.Partitions = append(j.Partitions, pj)
	}
	return j
}

func byTopic(list []client.TopicPartition) map[string][]int32 {
	m := make(map[string][]int32)
	for _, tp := range list {
		m[tp.Topic] = append(m[tp.Topic], tp.Partition)
	}
	return m
}

// groupNameText quotes a group name if it contains control characters, which Kafka clients may use. Without the quotes,
// a script could mistake part of the name for another group, and a terminal would interpret escape sequences in it.
func groupNameText(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }) {
		return strconv.Quote(name)
	}
	return name
}

// groupStateText colors a group state.
func (a *app) groupStateText(state string) string {
	switch client.GroupState(state) {
	case client.GroupStable:
		return a.style.Good(state)
	case client.GroupRebalancing:
		return a.style.Warn(state)
	default:
		return state
	}
}

// partitionsText formats an assignment, for example "events 0-3,7".
func partitionsText(m map[string][]int32) string {
	var parts []string
	for _, topic := range slices.Sorted(maps.Keys(m)) {
		parts = append(parts, topic+" "+ranges.Format(m[topic], ","))
	}
	return strings.Join(parts, ", ")
}

func offsetText(o *int64) string {
	if o == nil {
		return "-"
	}
	return fmt.Sprint(*o)
}

func lagText(lag *int64) string {
	if lag == nil {
		return "unknown"
	}
	return fmt.Sprint(*lag)
}

// totalLagText returns the lag of a group, or its limits and the reason why it is unknown.
func totalLagText(g groupJSON) string {
	if g.Lag != nil {
		return lagText(g.Lag)
	}
	known, uncommitted := int64(0), 0
	for _, p := range g.Partitions {
		if p.Lag == nil {
			uncommitted++
		} else {
			known += *p.Lag
		}
	}
	return fmt.Sprintf("unknown (%d to %d; no commit in %s)", known, g.MaxLag, output.Count(uncommitted, "partition"))
}

func lagSecondsText(seconds *float64) string {
	if seconds == nil {
		return "-"
	}
	return strconv.FormatFloat(*seconds, 'f', 0, 64)
}

func (a *app) writeGroup(g groupJSON) error {
	members := a.newTable("MEMBER", "INSTANCE", "CLIENT", "HOST", "EPOCH", "ASSIGNED", "REVOKING")
	for _, m := range g.Members {
		instance := m.InstanceID
		if m.Away {
			instance += " (away)"
		}
		members.Add(m.MemberID, instance, lines.Cell([]byte(m.ClientID)), m.Host, m.Epoch, partitionsText(m.Assigned), partitionsText(m.Revoking))
	}
	if slices.ContainsFunc(g.Members, func(m groupMemberJSON) bool { return m.Protocol != g.Members[0].Protocol }) {
		members.AddColumn("PROTOCOL", func(row int) string { return g.Members[row].Protocol })
	}
	// LAG SECONDS is not next to LAG, because scripts select MEMBER by its position.
	partitions := a.newTable("TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER", "LAG SECONDS")
	for _, p := range g.Partitions {
		partitions.Add(p.Topic, p.Partition, offsetText(p.Committed), p.LogEnd, lagText(p.Lag), p.MemberID, lagSecondsText(p.LagSeconds))
	}
	if slices.ContainsFunc(g.Partitions, func(p groupPartitionJSON) bool { return p.HighWatermark != p.LogEnd }) {
		partitions.AddColumn("DATA END", func(row int) string { return fmt.Sprint(g.Partitions[row].HighWatermark) })
	}
	if slices.ContainsFunc(g.Partitions, func(p groupPartitionJSON) bool { return p.Expired > 0 }) {
		partitions.AddColumn("EXPIRED", func(row int) string { return fmt.Sprint(g.Partitions[row].Expired) })
	}
	_, err := fmt.Fprintf(a.stdout, "Group %s is %s in epoch %d, lag %s, coordinated by %s (shard %d)\n\n",
		groupNameText(g.Group), a.groupStateText(g.State), g.Epoch, totalLagText(g), a.leaderText(g.Coordinator), g.Shard)
	if err != nil {
		return err
	}
	if _, err := members.WriteTo(a.stdout); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(a.stdout); err != nil {
		return err
	}
	_, err = partitions.WriteTo(a.stdout)
	return err
}

func (a *app) groupDelete() *cobra.Command {
	remove := func(admin *client.Admin, ctx context.Context, name string) error {
		if err := a.checkRestorable(ctx, admin, "the offsets of group "+groupNameText(name)); err != nil {
			return err
		}
		if err := admin.DeleteGroup(ctx, name); err != nil {
			return pointToQueue(ctx, admin, "delete", name, err)
		}
		a.noteUndo(ctx, admin, name, client.ActionDeleteGroup)
		return nil
	}
	return a.deleteCommand(remove, "delete the group although the node has no undelete window", &cobra.Command{
		Use:   "delete GROUP",
		Short: "Delete an empty group and its committed offsets",
		Long: `Delete a group and its committed offsets. The group must have no members, so stop its
consumers first. If the group is used again, "streamhouse consume" starts from the
beginning. "streamhouse group undo" restores the offsets within --undelete-window.`,
		Example: `  streamhouse group delete billing`,
		Args:    exactArgs("GROUP"),
	})
}
