package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// statusJSON is the output of -o json. Its field names, and those of the nested types, are stable.
type statusJSON struct {
	ClusterID      string      `json:"cluster_id"`
	ClusterName    string      `json:"cluster_name"`
	ObjectStore    string      `json:"object_store"`
	AnsweredBy     string      `json:"answered_by"`
	MetadataLeader string      `json:"metadata_leader"`
	FeatureLevel   uint32      `json:"feature_level"`
	JoiningNodes   []string    `json:"joining_nodes"`
	Health         healthJSON  `json:"health"`
	Nodes          []nodeJSON  `json:"nodes"`
	Shards         []shardJSON `json:"shards"`
	OpenMoves      []moveJSON  `json:"open_moves"`
}

type healthJSON struct {
	// State is ok, degraded or unavailable.
	State health.State `json:"state"`
	// Problems are human-readable reasons why the state is not ok.
	Problems           []string             `json:"problems"`
	Metadata           quorumJSON           `json:"metadata"`
	Shards             int                  `json:"shards"`
	ShardsWithout      []uint32             `json:"shards_without_leader"`
	ReplicasBehind     []laggingReplicaJSON `json:"replicas_behind"`
	UploadBacklogBytes int64                `json:"upload_backlog_bytes"`
}

type quorumJSON struct {
	Voters  int `json:"voters"`
	Alive   int `json:"voters_alive"`
	Quorum  int `json:"quorum"`
	MayStop int `json:"may_stop"`
}

type laggingReplicaJSON struct {
	Shard     uint32 `json:"shard"`
	Node      string `json:"node"`
	Role      string `json:"role"`
	Answers   bool   `json:"answers"`
	Applied   uint64 `json:"applied_index"`
	Committed uint64 `json:"committed_index"`
}

type nodeJSON struct {
	ID           string `json:"id"`
	Zone         string `json:"zone"`
	State        string `json:"state"`
	Alive        bool   `json:"alive"`
	MetadataRole string `json:"metadata_role"`
	GRPCAddr     string `json:"grpc_addr"`
	HTTPAddr     string `json:"http_addr"`
	RaftAddr     string `json:"raft_addr"`
	Replicas     int    `json:"replicas"`
	Leaders      int    `json:"leaders"`
	// Stop lists the Raft groups that would become unavailable if the node stopped now.
	Stop lossJSON `json:"unavailable_if_stopped"`
	// The fields below are empty if the node is unresponsive or runs a release that does not report them.
	Version          string `json:"version"`
	FeatureLevel     uint32 `json:"feature_level"`
	Refusal          string `json:"refuses_writes"`
	ObjectStore      string `json:"object_store"`
	ObjectStoreError string `json:"object_store_error"`
	CertificateError string `json:"certificate_error"`
	DiskTotalBytes   int64  `json:"disk_total_bytes"`
	DiskFreeBytes    int64  `json:"disk_free_bytes"`
	LogBytes         int64  `json:"log_bytes"`
}

type lossJSON struct {
	Metadata bool     `json:"metadata_group"`
	Shards   []uint32 `json:"shards"`
}

type shardJSON struct {
	Shard              uint32            `json:"shard"`
	State              client.ShardState `json:"state"`
	Leader             string            `json:"leader"`
	Term               uint64            `json:"term"`
	CommitIndex        uint64            `json:"commit_index"`
	UploadBacklogBytes int64             `json:"upload_backlog_bytes"`
	LogBytes           int64             `json:"log_bytes"`
	Replicas           []replicaJSON     `json:"replicas"`
}

type replicaJSON struct {
	ID           string `json:"id"`
	Node         string `json:"node"`
	Role         string `json:"role"`
	AppliedIndex uint64 `json:"applied_index"`
}

func newStatusJSON(c client.Cluster, r health.Report, moves []client.Move) statusJSON {
	s := statusJSON{
		ClusterID: c.ID, ClusterName: c.Name, ObjectStore: c.ObjectStore, AnsweredBy: c.AskedNode, MetadataLeader: c.MetadataLeader,
		FeatureLevel: c.FeatureLevel, JoiningNodes: append([]string{}, c.JoiningNodes...),
		Health: newHealthJSON(r, len(c.Shards)), Nodes: []nodeJSON{}, Shards: []shardJSON{}, OpenMoves: newMovesJSON(moves),
	}
	for _, n := range c.Nodes {
		stop := r.StopImpacts[n.ID]
		s.Nodes = append(s.Nodes, nodeJSON{
			ID: n.ID, Zone: n.Zone, State: string(n.State), Alive: n.Alive, MetadataRole: n.MetadataRole,
			GRPCAddr: n.GRPCAddr, HTTPAddr: n.HTTPAddr, RaftAddr: n.RaftAddr, Replicas: n.Replicas, Leaders: n.Leaders,
			Stop:    lossJSON{Metadata: stop.Metadata, Shards: append([]uint32{}, stop.Shards...)},
			Version: n.Report.Version, FeatureLevel: n.FeatureLevel, Refusal: string(n.Report.Refusal),
			ObjectStore: n.Report.ObjectStore, ObjectStoreError: n.Report.ObjectStoreError, CertificateError: n.Report.CertificateError,
			DiskTotalBytes: n.Report.DiskTotalBytes, DiskFreeBytes: n.Report.DiskFreeBytes, LogBytes: n.Report.LogBytes,
		})
	}
	for _, sh := range c.Shards {
		j := shardJSON{
			Shard: sh.Number, State: shardState(sh), Leader: sh.Leader, Term: sh.Term, CommitIndex: sh.CommitIndex,
			UploadBacklogBytes: sh.UploadBacklogBytes, LogBytes: sh.LogBytes, Replicas: []replicaJSON{},
		}
		for _, p := range sh.Replicas {
			j.Replicas = append(j.Replicas, replicaJSON{ID: p.ID, Node: p.Node, Role: p.Role, AppliedIndex: p.AppliedIndex})
		}
		s.Shards = append(s.Shards, j)
	}
	return s
}

func newHealthJSON(r health.Report, shards int) healthJSON {
	m := r.Metadata
	j := healthJSON{
		State: r.State, Problems: append([]string{}, r.Problems...),
		Metadata: quorumJSON{Voters: m.Voters, Alive: m.Alive, Quorum: m.Quorum, MayStop: m.FailureTolerance()}, Shards: shards,
		ShardsWithout: append([]uint32{}, r.Leaderless...), ReplicasBehind: []laggingReplicaJSON{}, UploadBacklogBytes: r.UploadBacklogBytes,
	}
	for _, b := range r.Lagging {
		j.ReplicasBehind = append(j.ReplicasBehind, laggingReplicaJSON{
			Shard: b.Shard, Node: b.Node, Role: b.Role, Answers: b.Responsive(), Applied: b.Applied, Committed: b.Committed,
		})
	}
	return j
}

func (a *app) clusterStatus() *cobra.Command {
	var (
		c    connection
		wait string
	)
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of the cluster, its nodes and its shards",
		Long: `Show the state of the cluster: its leaders, the shards without a leader, lagging replicas,
the Raft groups that would become unavailable if a given node stopped now, the shards that
are starting or draining, and the open moves.

The cluster is "ok" when every shard accepts writes, all expected nodes and replicas are
healthy, and any single node can be stopped. A cluster of one or two nodes cannot tolerate a
stopped node, so in such a cluster "ok" means only that every node has its replicas.

The cluster is "degraded" when every shard accepts writes but there is a problem, such as a
missing replica, an unreachable object store, or a certificate that clients would reject. It
is "unavailable" when a shard or the metadata group does not accept writes, or when the
cluster is not bootstrapped yet. The "Problem" lines list the causes.

A replica is lagging if it takes more than half a second to apply committed entries.

With --wait ok, the command waits until the cluster is ok, and fails after --timeout.`,
		Example: `  streamhouse cluster status
  streamhouse cluster status --wait ok --timeout 5m
  streamhouse cluster status -o json | jq -r .health.state`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("wait") && wait != string(health.OK) {
				return usagef("--wait %q: must be %s", wait, health.OK)
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				assessFn := assess
				if wait != "" {
					assessFn = assessUntilOK
				}
				cluster, report, err := assessFn(ctx, admin)
				if cluster.AskedNode == "" && err != nil {
					return err
				}
				return errors.Join(a.showStatus(c.format, cluster, report, a.openMoves(ctx, admin, cluster)), err)
			})
		}),
	}
	c.withFlags(cmd)
	cmd.Flags().StringVar(&wait, "wait", "", "wait until the cluster is `ok`, for at most --timeout")
	return cmd
}

// detailTimeout limits a request whose result a command can do without.
const detailTimeout = 5 * time.Second

// openMoves returns the open moves. A failure is only logged, because the rest of the status is still useful. It does
// not ask a node without current metadata, which might make the request wait.
func (a *app) openMoves(ctx context.Context, admin *client.Admin, c client.Cluster) []client.Move {
	if c.FeatureLevel < fsm.FeatureLevelMoves || c.Outdated || ctx.Err() != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, detailTimeout)
	defer cancel()
	moves, err := admin.ListMoves(ctx)
	if err != nil {
		a.logf("failed to get the open moves: %v", clienterr.StripAddress(err))
	}
	return withoutClosedMoves(moves)
}

func (a *app) showStatus(format output.Format, c client.Cluster, r health.Report, moves []client.Move) error {
	if format == output.Table {
		return a.writeStatus(c, r, moves)
	}
	return output.Write(a.stdout, format, newStatusJSON(c, r, moves), nil, mapStrings(c.Nodes, nodeID))
}

// assessUntilOK polls until the cluster is ok. If ctx is done first, it returns the last status and an error.
func assessUntilOK(ctx context.Context, admin *client.Admin) (client.Cluster, health.Report, error) {
	var (
		last   client.Cluster
		report health.Report
	)
	for {
		c, r, err := assess(ctx, admin)
		switch {
		case err == nil && r.State == health.OK:
			return c, r, nil
		case err == nil:
			last, report = c, r
			err = fmt.Errorf("the cluster is %s: %s", r.State, strings.Join(r.Problems, "; "))
		case ctx.Err() == nil && !clienterr.IsUnavailable(err):
			return last, report, err
		case last.AskedNode != "":
			err = fmt.Errorf("the last known state of the cluster is %s: %s", report.State, strings.Join(report.Problems, "; "))
		}
		if stopped := pause.For(ctx, statusPollInterval); errors.Is(stopped, context.Canceled) {
			return last, report, stopped
		} else if stopped != nil {
			return last, report, fmt.Errorf("timed out waiting for the cluster to be ok: %w", err)
		}
	}
}

// assess fetches and evaluates the cluster status. Followers always trail the leader slightly, so if a replica appears
// to lag, assess checks again after health.CatchUpTime.
func assess(ctx context.Context, admin *client.Admin) (client.Cluster, health.Report, error) {
	c, err := admin.ClusterStatus(ctx)
	if err != nil {
		return c, health.Report{}, err
	}
	committed := health.CommitsOf(c)
	r := health.Assess(c, committed)
	if len(r.Lagging) == 0 {
		return c, r, nil
	}
	if err := pause.For(ctx, health.CatchUpTime); err != nil {
		return c, r, err
	}
	if c, err = admin.ClusterStatus(ctx); err != nil {
		return c, r, err
	}
	return c, health.Assess(c, committed), nil
}

func (a *app) writeStatus(c client.Cluster, r health.Report, moves []client.Move) error {
	if c.Founding != nil {
		_, err := fmt.Fprintln(a.stdout, a.style.Bad(health.BootstrapText(*c.Founding)))
		return err
	}
	head := &output.Rows{Titles: []string{"Cluster", fmt.Sprintf("%s, %s, id %s", c.Name, a.healthText(r.State), c.ID)}, Style: a.style}
	for _, p := range r.Problems {
		head.Add("Problem", a.style.Warn(p))
	}
	head.Add("Metadata", a.metadataText(r.Metadata))
	head.Add("Shards", a.shardsText(c.Shards, r.Leaderless))
	head.Add("Lagging", a.laggingText(r.Lagging))
	head.Add("Not uploaded", fmt.Sprintf("%s, to %s", output.Bytes(r.UploadBacklogBytes), c.ObjectStore))
	if c.FeatureLevel > 0 {
		head.Add("Feature level", c.FeatureLevel)
	}
	for _, t := range []*output.Rows{head, a.nodeRows(c, r), a.shardRows(c, r)} {
		if t != head {
			if _, err := fmt.Fprintln(a.stdout); err != nil {
				return err
			}
		}
		if _, err := t.WriteTo(a.stdout); err != nil {
			return err
		}
	}
	return a.appendTables(a.moveRows(moves, time.Now()))
}

func (a *app) healthText(s health.State) string {
	switch s {
	case health.OK:
		return a.style.Good(string(s))
	case health.Degraded:
		return a.style.Warn(string(s))
	default:
		return a.style.Bad(string(s))
	}
}

func (a *app) metadataText(m health.Metadata) string {
	leader := a.style.Bad("no leader")
	if m.Leader != "" {
		leader = "led by " + m.Leader
	}
	alive := fmt.Sprintf("%d of %d voters alive", m.Alive, m.Voters)
	switch tolerated := m.FailureTolerance(); {
	case m.Alive < m.Quorum:
		return leader + ", " + a.style.Bad(fmt.Sprintf("%s, quorum is %d", alive, m.Quorum))
	case tolerated == 0:
		return leader + ", " + a.style.Warn(alive+", cannot lose another")
	default:
		return fmt.Sprintf("%s, %s, can lose %d", leader, alive, tolerated)
	}
}

func (a *app) shardsText(shards []client.Shard, leaderless []uint32) string {
	leaders := a.style.Good("all have a leader")
	switch {
	case len(shards) == 0:
		return a.style.Bad("none yet")
	case len(leaderless) > 0:
		leaders = a.style.Bad("no leader for " + health.FormatShards(leaderless))
	case len(shardsIn(shards, client.ShardStarting)) > 0:
		leaders = a.style.Good("all others have a leader")
	}
	return strings.Join(slices.Concat([]string{strconv.Itoa(len(shards))}, mapStrings(shardTransitions(shards), a.style.Warn), []string{leaders}), ", ")
}

// maxLaggingShown limits the number of lagging replicas that the summary lists.
const maxLaggingShown = 6

// laggingText describes the lagging replicas. It groups unresponsive replicas by node, and lists the others
// individually.
func (a *app) laggingText(list []health.Replica) string {
	if len(list) == 0 {
		return a.style.Good("no replicas")
	}
	unresponsive := make(map[string][]uint32)
	var lag []string
	for _, b := range list {
		switch {
		case !b.Responsive():
			unresponsive[b.Node] = append(unresponsive[b.Node], b.Shard)
		case b.Applied >= b.Committed:
			lag = append(lag, fmt.Sprintf("%s in shard %d is down", b.Node, b.Shard))
		default:
			lag = append(lag, fmt.Sprintf("%s in shard %d by %s", b.Node, b.Shard, entriesText(b.Committed-b.Applied)))
		}
	}
	var parts []string
	for _, node := range slices.Sorted(maps.Keys(unresponsive)) {
		parts = append(parts, fmt.Sprintf("%s is unresponsive in %s", node, health.FormatShards(unresponsive[node])))
	}
	parts = append(parts, lag...)
	if n := len(parts); n > maxLaggingShown {
		parts = append(parts[:maxLaggingShown], fmt.Sprintf("and %d more", n-maxLaggingShown))
	}
	return a.style.Bad(strings.Join(parts, "; "))
}

func entriesText(n uint64) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprintf("%d entries", n)
}

func (a *app) lossText(n client.Node, l health.StopImpact) string {
	switch {
	case !n.Alive:
		return ""
	case l.None():
		return "nothing"
	case !l.Metadata:
		return a.style.Warn(health.FormatShards(l.Shards))
	case len(l.Shards) == 0:
		return a.style.Warn("metadata group")
	default:
		return a.style.Warn("metadata group, " + health.FormatShards(l.Shards))
	}
}

func (a *app) nodeRows(c client.Cluster, r health.Report) *output.Rows {
	rows := a.newTable("NODE", "STATE", "ALIVE", "ZONE", "METADATA", "REPLICAS", "LEADERS", "UNAVAILABLE IF STOPPED", "GRPC", "HTTP", "RAFT", "VERSION", "LEVEL")
	for _, n := range c.Nodes {
		role := n.MetadataRole
		if n.ID == c.MetadataLeader {
			role = "leader"
		}
		alive, state := a.style.Good("yes"), string(n.State)
		if !n.Alive {
			alive = a.style.Bad("no")
		}
		if n.State != client.NodeActive {
			state = a.style.Warn(state)
		}
		rows.Add(n.ID, state, alive, n.Zone, role, n.Replicas, n.Leaders, a.lossText(n, r.StopImpacts[n.ID]), n.GRPCAddr, n.HTTPAddr, n.RaftAddr, n.Report.Version, levelText(n))
	}
	return rows
}

// levelText returns the feature level that a node supports, or "" if it is unknown.
func levelText(n client.Node) string {
	if n.FeatureLevel == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(n.FeatureLevel), 10)
}

func (a *app) shardRows(c client.Cluster, r health.Report) *output.Rows {
	rows := a.newTable("SHARD", "LEADER", "TERM", "COMMITTED", "LOG", "NOT UPLOADED", "REPLICAS (APPLIED)")
	lagging := make(map[string]bool)
	for _, b := range r.Lagging {
		lagging[fmt.Sprint(b.Shard, "/", b.Node)] = true
	}
	for _, sh := range c.Shards {
		var replicas []string
		for _, p := range sh.Replicas {
			text := fmt.Sprintf("%s (%d)", p.Node, p.AppliedIndex)
			if p.Role != client.RoleVoter {
				text = fmt.Sprintf("%s (%d, %s)", p.Node, p.AppliedIndex, p.Role)
			}
			if lagging[fmt.Sprint(sh.Number, "/", p.Node)] {
				text = a.style.Bad(text)
			}
			replicas = append(replicas, text)
		}
		rows.Add(sh.Number, a.leaderText(sh.Leader), sh.Term, sh.CommitIndex, output.Bytes(sh.LogBytes), output.Bytes(sh.UploadBacklogBytes), strings.Join(replicas, ", "))
	}
	return rows
}

// leaderText returns the id of a leader, or "none" if there is no leader.
func (a *app) leaderText(node string) string {
	return cmp.Or(node, a.style.Bad("none"))
}
