package metadata

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/abandon"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// attemptTimeout limits the duration of one attempt to propose a command or read an index.
	attemptTimeout = 5 * time.Second
	// enqueueTimeout limits the wait for Raft to accept a command.
	enqueueTimeout = 2 * time.Second
	// maxCommandBytes limits the size of one command.
	maxCommandBytes = 4 << 20

	minRetryDelay = 20 * time.Millisecond
	maxRetryDelay = 500 * time.Millisecond
)

// Proposer proposes commands, as described at Group.Propose. Implementations must be safe for concurrent use.
type Proposer interface {
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Propose sends a command to the leader and returns its result once this node's View includes it. Commands are
// idempotent, so Propose retries until ctx is done.
//
// For a rejected command, Propose returns a *fsm.Rejection. A command that arrives before the cluster is initialized is
// retried instead. When ctx is done, the error wraps ErrNoLeader if the command was definitely not written, and
// ErrOutcomeUnknown otherwise. A command above the cluster's feature level is rejected without being written.
func (g *Group) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	if err := g.checkLevel(ctx, cmd); err != nil {
		return nil, err
	}
	data, err := proto.Marshal(cmd)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	var index uint64
	var res metav1.Result
	err = g.retry(ctx, func(ctx context.Context) error {
		appliedIndex, raw, err := g.proposeOnce(ctx, data)
		if err != nil {
			return err
		}
		index = appliedIndex
		return decodeResult(raw, &res)
	})
	if err != nil {
		return nil, err
	}
	if err := rejectionOf(&res); err != nil {
		return nil, err
	}
	if err := g.WaitApplied(ctx, index); err != nil {
		return nil, fmt.Errorf("command is committed but not yet applied on this node: %w", errors.Join(ErrOutcomeUnknown, err))
	}
	return &res, nil
}

// checkLevel rejects a command that the cluster's feature level does not allow. The level never decreases, so only a
// rejection needs the latest metadata.
func (g *Group) checkLevel(ctx context.Context, cmd *metav1.Command) error {
	if g.View().CheckCommandLevel(cmd) == nil {
		return nil
	}
	err := g.retry(ctx, func(ctx context.Context) error {
		if g.View().ClusterID() == "" { // InitCluster sets the first level.
			return fmt.Errorf("%w: the cluster is not initialized yet", ErrNoLeader)
		}
		return g.barrierOnce(ctx)
	})
	if err != nil {
		return err
	}
	return g.View().CheckCommandLevel(cmd)
}

// rejectionOf returns the *fsm.Rejection of a result, or nil.
func rejectionOf(res *metav1.Result) error {
	rej := res.GetRejection()
	if rej == nil {
		return nil
	}
	return &fsm.Rejection{Reason: reason.Reason(rej.GetReason()), Message: rej.GetMessage(), Field: rej.GetField()}
}

// decodeResult decodes the result of a command. If the command arrived before the cluster was initialized, it returns
// ErrNoLeader so that the caller retries.
func decodeResult(raw []byte, res *metav1.Result) error {
	if err := proto.Unmarshal(raw, res); err != nil {
		return fmt.Errorf("%w: %w", errBadResult, err)
	}
	if rej := res.GetRejection(); reason.Reason(rej.GetReason()) == reason.NoLeader {
		return fmt.Errorf("%w: %s", ErrNoLeader, rej.GetMessage())
	}
	return nil
}

// retry calls try until it succeeds, fails permanently, or ctx is done.
func (g *Group) retry(ctx context.Context, try func(context.Context) error) error {
	maybeWritten := false
	backoff := pause.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for {
		attemptCtx, cancel := g.attemptContext(ctx)
		err := try(attemptCtx)
		cancel()
		if err == nil {
			return nil
		}
		switch classify(err) {
		case outcomePermanent:
			return err
		case outcomeUnknown:
			maybeWritten = true
		case outcomeNotWritten:
		}
		delay := backoff.Next()
		select {
		case <-time.After(delay/2 + rand.N(delay)):
		case <-ctx.Done():
			return retriesExhausted(ctx, maybeWritten, err)
		case <-g.closed:
			return errors.Join(ErrClosed, retriesExhausted(ctx, maybeWritten, err))
		}
	}
}

// attemptContext returns the context of one attempt. It ends early if another node becomes the leader, because a sick
// former leader may never respond.
func (g *Group) attemptContext(ctx context.Context) (_ context.Context, cancel func()) {
	before, _ := g.Leader()
	ctx, cancelTimeout := context.WithTimeout(ctx, attemptTimeout)
	ctx, stop := abandon.When(ctx, func() bool {
		leader, ok := g.Leader()
		return ok && leader != before
	})
	return ctx, func() { stop(); cancelTimeout() }
}

// retriesExhausted returns the error for a call that has run out of time.
func retriesExhausted(ctx context.Context, maybeWritten bool, lastErr error) error {
	kind := ErrNoLeader
	if maybeWritten {
		kind = ErrOutcomeUnknown
	}
	return fmt.Errorf("%w: %w (last error: %v)", kind, context.Cause(ctx), lastErr) //nolint:errorlint // The last attempt's error is informational and must not match errors.Is.
}

// proposeOnce sends the command to the current leader.
func (g *Group) proposeOnce(ctx context.Context, data []byte) (uint64, []byte, error) {
	if g.IsLeader() {
		return g.ProposeLocal(ctx, data)
	}
	client, err := g.leaderClient()
	if err != nil {
		return 0, nil, err
	}
	resp, err := client.ProposeMetadata(ctx, &nodev1.ProposeMetadataRequest{Command: data})
	if err != nil {
		return 0, nil, fmt.Errorf("forward command to the metadata leader: %w", err)
	}
	return resp.GetIndex(), resp.GetResult(), nil
}

func (g *Group) leaderClient() (nodev1.NodeServiceClient, error) {
	nodeID, ok := g.Leader()
	if !ok {
		return nil, ErrNoLeader
	}
	client, err := g.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrNoLeader, nodeID, err)
	}
	return client, nil
}

// ProposeLocal proposes an encoded command on this replica, which must be the leader. It returns the command's index
// and the encoded metav1.Result, which may be a rejection. ErrNotLeader and ErrBadCommand mean that nothing was
// written. After any other error, the outcome is unknown.
func (g *Group) ProposeLocal(ctx context.Context, cmd []byte) (index uint64, result []byte, err error) {
	if len(cmd) > maxCommandBytes {
		return 0, nil, fmt.Errorf("%w: command has %d bytes; the limit is %d", ErrBadCommand, len(cmd), maxCommandBytes)
	}
	var c metav1.Command
	if err := proto.Unmarshal(cmd, &c); err != nil {
		return 0, nil, fmt.Errorf("%w: %w", ErrBadCommand, err)
	}
	if err := checkCommand(&c); err != nil {
		return 0, nil, err
	}
	if !g.IsLeader() {
		return 0, nil, ErrNotLeader
	}
	var f raft.ApplyFuture
	err = g.await(ctx, func(rf *raft.Raft) raft.Future {
		f = rf.Apply(cmd, enqueueTimeout)
		return f
	})
	if err != nil {
		return 0, nil, err
	}
	switch v := f.Response().(type) {
	case *metav1.Result:
		raw, err := proto.Marshal(v)
		if err != nil {
			return 0, nil, fmt.Errorf("encode result: %w", err)
		}
		return f.Index(), raw, nil
	case error:
		return 0, nil, fmt.Errorf("%w: %w", ErrOutcomeUnknown, v)
	default:
		return 0, nil, fmt.Errorf("%w: applied without a result", ErrOutcomeUnknown)
	}
}

// await waits for a Raft future until ctx is done.
func (g *Group) await(ctx context.Context, start func(*raft.Raft) raft.Future) error {
	err := g.replica.Await(ctx, start)
	switch {
	case errors.Is(err, replica.ErrClosed):
		return ErrClosed
	case err != nil && ctx.Err() != nil:
		return errors.Join(ErrOutcomeUnknown, err)
	default:
		return fromRaft(err)
	}
}
