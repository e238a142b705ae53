package txn

import (
	"math"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Op is the type of a Command. The numbers are written to the log and sent between nodes, so they must never change.
type Op int32

const (
	// OpInit starts a new epoch and aborts the open transaction. Producer is NoProducer for a new instance of a client,
	// or the client's own producer if it recovers from an error (KIP-360).
	OpInit Op = 1
	// OpEnlist adds participants to the open transaction, and opens one if there is none.
	OpEnlist Op = 2
	// OpVerify returns the name of the open transaction if it includes the participants. It is never logged.
	OpVerify Op = 3
	// OpEnd commits or aborts the open transaction of a Kafka client.
	OpEnd Op = 4
	// OpCommit decides a native transaction, which has written to its participants without enlisting them. It aborts
	// the transaction unless Commit is set. It succeeds only if the transaction is committed, now or earlier.
	OpCommit Op = 5
	// OpAbort aborts the open transaction for an operator, and fences its producer. Unless Producer is NoProducer, the
	// transaction must be the named one.
	OpAbort Op = 6
	// OpResolve asks whether the shard that has an open part of the named transaction must abort it.
	OpResolve Op = 7
	// OpTimeOut aborts the named transaction if it is still open.
	OpTimeOut Op = 8
	// OpForget only applies Delivered.
	OpForget Op = 9
	// OpExpire deletes the transactional id if it has not been used since UsedMs.
	OpExpire Op = 10
	// OpEvict is like OpExpire, but keeps the producers fenced that the id has fenced. It requires
	// fsm.FeatureLevelSafeguards.
	OpEvict Op = 11
	// OpExpect reports that a Kafka client has looked up the coordinator, and is about to send it a request. It is never
	// logged, and requires fsm.FeatureLevelSafeguards.
	OpExpect Op = 12
)

// Command is a request to the coordinator of a transactional id.
type Command struct {
	Op Op
	// Ref names the transaction. Only OpResolve and OpAbort take its Number from the caller, and the
	// coordinator sets it otherwise.
	Ref
	// Commit is the outcome that OpEnd or OpCommit requests.
	Commit bool
	// BumpEpoch makes OpEnd start a new epoch, as the second version of Kafka's protocol requires (KIP-890).
	BumpEpoch bool
	// TimeoutMs is the transaction timeout for OpInit.
	TimeoutMs int32
	// NewProducerID is an unused producer id. It must be set if NeedsProducerID returns true.
	NewProducerID int64
	// Participants are used by OpEnlist, OpVerify and OpCommit.
	Participants Participants
	// Delivered lists the earlier transactions of the id whose markers have reached all participants. The coordinator
	// adds them to any command, so that forgetting a decision needs no entry of its own.
	Delivered []Name
	// UsedMs is used by OpExpire and OpEvict.
	UsedMs int64
	// Origin is the connection of a request in the first version of Kafka's protocol. It is neither logged nor sent to
	// other nodes.
	Origin Origin
	// Pin belongs to the connection of a Kafka request, and is nil otherwise. Like Origin, it stays on this node.
	Pin *Pin
}

// Result is the result of a Command that was not rejected.
type Result struct {
	// Name is the open transaction after OpEnlist and OpVerify. After OpInit, OpEnd and OpCommit, its Producer is the
	// one with which the client continues.
	Name
	// Orphan is the result of OpResolve. It means that the transaction can never commit the reported part.
	Orphan bool
}

// lastEpoch is the highest epoch that a client gets. The one above it is reserved for fencing that client, so that a
// timeout never needs a new producer id.
const lastEpoch = math.MaxInt16 - 1

// NeedsProducerID reports whether the command may assign a new producer id, because the transactional id is new or has
// used up its epochs.
func (c *Command) NeedsProducerID() bool {
	return c.Op == OpInit || (c.Op == OpCommit || c.Op == OpEnd && c.BumpEpoch) && c.Producer.Epoch >= lastEpoch
}

// check validates a command from a client or from another node.
func (c *Command) check() error {
	if err := ValidateID(c.ID); err != nil {
		return reason.Invalid("transactional_id", "%s", err)
	}
	switch {
	case c.Op < OpInit || c.Op > OpResolve && c.Op != OpExpect:
		return reason.Invalid("op", "unknown operation %d", c.Op)
	case c.Op == OpInit && c.TimeoutMs <= 0:
		return reason.Invalid("transaction_timeout_ms", "got %d; must be positive", c.TimeoutMs)
	case c.NeedsProducerID() && c.NewProducerID <= 0:
		return reason.Invalid("new_producer_id", "got %d; must be positive", c.NewProducerID)
	}
	return checkSize(c.Participants)
}

func checkSize(p Participants) error {
	if p.Len() > MaxParticipants || len(p.Groups) > maxGroups {
		return ErrTooManyParticipants
	}
	return nil
}

// names reports whether the command refers to the transaction n.
func (c *Command) names(n Name) bool {
	return c.Producer == n.Producer && (c.Number == AnyNumber || c.Number == n.Number)
}
