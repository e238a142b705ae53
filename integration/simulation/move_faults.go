package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// moveStep is a step of a move.
type moveStep struct {
	name string
	// logged is the text by which the step is recognized in a log.
	logged string
	// needsCancel is set if only a canceled move takes the step.
	needsCancel bool
}

var fenceStep = moveStep{name: "fence", logged: "step=fence"}

// moveSteps lists the steps in their order; see shard/MOVES.md.
var moveSteps = []moveStep{
	{name: "start", logged: "step=start"},
	{name: "copy", logged: "step=copy"},
	fenceStep,
	{name: "handover", logged: `step="hand over"`},
	{name: "close", logged: "step=close"},
	{name: "commit", logged: "step=settle finished=true"},
	{name: "rollback", logged: "step=settle finished=false", needsCancel: true},
}

// The roles of the nodes that take part in a move.
var moveRoles = []string{"source", "destination", "metadata leader"}

// crashEvent returns the event under which Coverage counts the crashes of a role right after a step.
func crashEvent(step moveStep, role string) string {
	return fmt.Sprintf("crashes of the %s after %s", role, step.name)
}

// stepWatch waits for the next move that takes a step.
type stepWatch struct {
	step moveStep
	move chan uint64
}

var stepLine = regexp.MustCompile(` move=(\d+) step=`)

// observeLine detects the steps of moves in the nodes' logs.
func (m *mover) observeLine(line string) {
	if !strings.Contains(line, " step=") {
		return
	}
	move := stepLine.FindStringSubmatch(line)
	if move == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.late {
		l.steps--
	}
	select {
	case m.stepped <- struct{}{}:
	default:
	}
	if m.watch != nil && strings.Contains(line, m.watch.step.logged) {
		id, _ := strconv.ParseUint(move[1], 10, 64) // the pattern matches only digits
		m.watch.move <- id
		m.watch = nil
	}
}

// awaitStep asks the operator for moves until one takes a step, and returns that move's id. It gives up after a while,
// because an earlier fault may prevent all moves.
func (m *mover) awaitStep(ctx context.Context, step moveStep) (id uint64, ok bool) {
	watch := &stepWatch{step, make(chan uint64, 1)}
	m.setWatch(watch)
	defer m.setWatch(nil)
	for range 8 {
		select {
		case m.wanted <- step:
		default:
		}
		select {
		case id := <-watch.move:
			return id, true
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return 0, false
		}
	}
	return 0, false
}

func (m *mover) setWatch(watch *stepWatch) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watch = watch
}

// aimAtStep delays a fault until a move takes a random step, and directs it at a leader that takes part in the move. Half
// of the faults strike at the same virtual instant as the step, and the others while the next step is in flight.
func (m *mover) aimAtStep(ctx context.Context, f *Fault) {
	r := rand.New(rand.NewPCG(f.Random, 0))
	step, role := moveSteps[r.IntN(len(moveSteps))], r.IntN(len(moveRoles))
	id, ok := m.awaitStep(ctx, step)
	mv, known := m.c.Metadata().Move(id)
	if !ok || !known {
		return
	}
	if r.IntN(2) == 0 {
		_ = pause.For(ctx, time.Duration(r.Int64N(int64(3*time.Millisecond))))
	}
	leaders := []int{m.leaderOf(mv.From), m.leaderOf(mv.To), int(m.metadataLeader.Load())}
	if leaders[role] < 0 {
		return
	}
	f.Node, f.Other = leaders[role], leaders[(role+1+r.IntN(2))%len(leaders)]
	if f.Other < 0 || f.Other == f.Node {
		f.Other = (f.Node + 1 + r.IntN(nodes-1)) % nodes
	}
	m.trace.Event("nemesis", "move %d has taken the step %s, and n%d is the %s", id, step.name, f.Node+1, moveRoles[role])
	if f.Kind == MoveLeader {
		f.Random = uint64(max(slices.Index(m.c.Metadata().ShardNumbers(), []uint32{mv.From, mv.To}[role%2]), 0))
	}
	if slices.Contains([]Kind{KillNode, PowerCut, PowerCutAll, WipeNode, FlipBit}, f.Kind) {
		m.count(crashEvent(step, moveRoles[role]))
	}
}

// aimRecovery delays the loss of all nodes until a move takes a random step.
func (m *mover) aimRecovery(ctx context.Context) {
	step := moveSteps[m.rand(501).IntN(len(moveSteps))]
	if id, ok := m.awaitStep(ctx, step); ok {
		m.trace.Event("nemesis", "move %d has taken the step %s", id, step.name)
		m.count(midMoveRecovery)
	}
	m.countClosedMoves()
}
