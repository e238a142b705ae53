package fsm

import (
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// StartMoveCommand returns a command that opens a move. It uses only the fields From, To, Partitions, Slots, Cause and
// StartedMs. token is a random number. It identifies the command, so that a retry opens no second move.
func StartMoveCommand(mv Move, token uint64) *metav1.Command {
	mv.token = token
	return NewCommand(mv.item().GetStart())
}

// CancelMoveCommand returns a command that cancels a move. It truncates a message that is too long.
func CancelMoveCommand(id uint64, message string, nowMs int64) *metav1.Command {
	message = strings.ToValidUTF8(message[:min(len(message), maxStringBytes)], "")
	return NewCommand(&metav1.CancelMove{Move: id, Message: message, TimeMs: nowMs})
}

// ShardStateCommand returns a command that changes the state of a shard. term is needed only to retire a draining shard.
func ShardStateCommand(number uint32, state ShardState, term uint64) *metav1.Command {
	return NewCommand(&metav1.SetShardState{Shard: number, State: state, Term: term})
}
