package brokertest

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// groupLog is a group.Log that is always ready, and applies each entry immediately.
type groupLog struct {
	mu       sync.Mutex
	registry *group.Registry // guarded by mu
}

func newCoordinator(view func() *fsm.View) *group.Coordinator {
	return group.NewCoordinator(&groupLog{registry: group.NewRegistry()}, view, 0, slog.New(slog.DiscardHandler))
}

// Ready implements group.Log.
func (*groupLog) Ready() error { return nil }

// Read implements group.Log.
func (l *groupLog) Read(f func(*group.Registry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f(l.registry)
}

// Propose implements group.Log.
func (l *groupLog) Propose(_ context.Context, kind group.Kind, body []byte) (result group.Result, rejectErr, err error) {
	var cmd group.Command
	if kind == group.KindCommand {
		cmd, err = group.DecodeCommand(body)
	} else {
		cmd.Commit = new(group.Commit)
		*cmd.Commit, err = group.DecodeCommit(kind, body)
	}
	if err != nil {
		return result, nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if cmd.Commit != nil {
		return result, l.registry.Commit(time.Now().UnixMilli(), cmd.Commit, func(uint64) bool { return false }), nil
	}
	result, rejectErr = l.registry.Apply(time.Now().UnixMilli(), cmd)
	return result, rejectErr, nil
}
