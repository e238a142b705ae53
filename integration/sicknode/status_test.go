package sicknode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/fitness"
)

// status is the output of "streamhouse cluster status".
type status struct {
	MetadataLeader string `json:"metadata_leader"`
	Health         struct {
		State    string
		Problems []string
	}
	Nodes []struct {
		ID           string
		Fitness      struct{ Causes []string }
		Busy         string
		BusiestTopic string `json:"busiest_topic"`
	}
	Shards []struct {
		Shard  uint32
		Leader string
	}
}

func (s status) String() string {
	return strings.Join(append([]string{s.Health.State}, s.Health.Problems...), " / ")
}

func (s status) shardsOf(leader string) (shards []uint32) {
	for _, sh := range s.Shards {
		if sh.Leader == leader {
			shards = append(shards, sh.Shard)
		}
	}
	return shards
}

func (s status) causesOf(node string) []string {
	for _, n := range s.Nodes {
		if n.ID == node {
			return n.Fitness.Causes
		}
	}
	return nil
}

func (s status) checkOK() error {
	if s.Health.State != "ok" || len(s.Health.Problems) > 0 {
		return fmt.Errorf("the status is %q; expected ok", s)
	}
	return nil
}

// problem describes a line of the status by its start, which names the node, and by a text that it contains.
type problem struct{ start, text string }

func unfit(node string, cause fitness.Cause) problem {
	return problem{node + " is unfit to lead: ", cause.Description()}
}

func (s status) has(p problem) bool {
	return slices.ContainsFunc(s.Health.Problems, func(line string) bool {
		return strings.HasPrefix(line, p.start) && strings.Contains(line, p.text)
	})
}

// checkStatus returns nil if the status names the row's fault, blames no healthy node, and shows the expected leaders.
func (r row) checkStatus(s status) error {
	if causes := strings.Join(s.causesOf("n1"), ","); r.recoversFrom != 0 && causes != r.recoversFrom.String() {
		return fmt.Errorf("n1 has the causes %q; expected %q", causes, r.recoversFrom)
	}
	for _, n := range s.Nodes {
		if r.busy != "" && n.ID == "n1" && (!strings.Contains(n.Busy, r.busy) || n.BusiestTopic != hotTopic) {
			return fmt.Errorf("n1 is busy with %q and the topic %q; expected %q and %q", n.Busy, n.BusiestTopic, r.busy, hotTopic)
		}
	}
	if err := s.checkOK(); len(r.problems) == 0 && err != nil {
		return err
	}
	for _, p := range r.problems {
		if !s.has(p) || s.Health.State != "degraded" {
			return fmt.Errorf("the status is %q; expected degraded with %q", s, p.start+p.text)
		}
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		if slices.Contains(r.yields, node) {
			if led := s.shardsOf(node); len(led) > 0 || s.MetadataLeader == node {
				return fmt.Errorf("%s leads the shards %v, and %s leads the metadata group", node, led, s.MetadataLeader)
			}
		} else if s.has(problem{start: node + " is unfit"}) || s.has(problem{start: node + " is down"}) {
			return fmt.Errorf("the status %q blames %s", s, node)
		}
	}
	return nil
}

// command runs the command line against n3, and returns its standard output.
func (c *cluster) command(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, c.cli, slices.Concat(args, []string{"--addr", c.n3.GRPCAddr})...)
	var stderr strings.Builder
	cmd.Env, cmd.Stderr = append(harness.ChildEnv(), c.n3.CommandEnv()...), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s", args, err, stderr.String())
	}
	return out, err
}

// status queries the status at most once a second, because each query starts a process.
func (c *cluster) status(ctx context.Context, flags ...string) (s status, err error) {
	wait(ctx, time.Second-time.Since(c.lastStatus))
	c.lastStatus = time.Now()
	out, exitErr := c.command(ctx, append([]string{"cluster", "status", "-o", "json"}, flags...)...)
	if err := json.Unmarshal(out, &s); err != nil { // The exit code alone may only mean that the cluster has a problem.
		return s, errors.Join(exitErr, err)
	}
	_, err = fmt.Fprintf(c.statusLog, "%s%s %v %s\n", timestamp(), s.MetadataLeader, s.Shards, s)
	return s, err
}

func (c *cluster) waitStatus(what string, check func(status) error, flags ...string) (s status) {
	harness.Eventually(c.tb, timeout, what, func(ctx context.Context) (err error) {
		if s, err = c.status(ctx, flags...); err != nil {
			return err
		}
		return check(s)
	})
	return s
}
