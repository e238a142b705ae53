package txn

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const testID = "orders"

// testRegistry applies commands for testID.
type testRegistry struct {
	*Registry
	t      *testing.T
	nextID int64
	// prepareErr is the result of preparing a native commit, and prepared counts those calls.
	prepareErr error
	prepared   int
}

func newTestRegistry(t *testing.T) *testRegistry {
	t.Helper()
	return &testRegistry{Registry: NewRegistry(), t: t, nextID: 100}
}

func command(op Op, p Producer) Command {
	return Command{Op: op, Ref: Ref{ID: testID, Name: Name{Producer: p, Number: AnyNumber}}, TimeoutMs: 60_000}
}

func partitions(ids ...uint64) Participants { return NewParticipants(ids, nil) }

func (r *testRegistry) apply(c Command) Outcome {
	if c.NeedsProducerID() {
		c.NewProducerID = r.nextID
		r.nextID++
	}
	return r.Apply(1, &c, func() error { r.prepared++; return r.prepareErr })
}

func (r *testRegistry) state() State {
	s, _ := r.Get(testID)
	return s
}

func (r *testRegistry) init(p Producer) Producer {
	r.t.Helper()
	o := r.apply(command(OpInit, p))
	require.NoError(r.t, o.Rejection)
	return o.Producer
}

func (r *testRegistry) enlist(p Producer, ids ...uint64) Outcome {
	c := command(OpEnlist, p)
	c.Participants = partitions(ids...)
	return r.apply(c)
}

func (r *testRegistry) end(p Producer, commit, bump bool) Outcome {
	c := command(OpEnd, p)
	c.Commit, c.BumpEpoch = commit, bump
	return r.apply(c)
}

func (r *testRegistry) commit(p Producer, commit bool, ids ...uint64) Outcome {
	c := command(OpCommit, p)
	c.Commit, c.Participants = commit, partitions(ids...)
	return r.apply(c)
}

func (r *testRegistry) named(op Op, n Name) Outcome {
	return r.apply(Command{Op: op, Ref: Ref{ID: testID, Name: n}})
}

func (r *testRegistry) forgetAll() {
	c := command(OpForget, NoProducer)
	for _, d := range r.state().Undelivered {
		c.Delivered = append(c.Delivered, d.Name)
	}
	r.apply(c)
}

func TestInitFencesAndAbortsThePreviousInstance(t *testing.T) {
	r := newTestRegistry(t)
	old := r.init(NoProducer)
	require.Equal(t, Producer{ID: 100}, old, "Flink probes ids until it gets epoch 0")
	require.NoError(t, r.enlist(old, 2, 1).Rejection)

	o := r.apply(command(OpInit, NoProducer))
	require.Equal(t, Producer{ID: 100, Epoch: 1}, o.Producer)
	require.Equal(t, Marker{Ref: Ref{ID: testID, Name: Name{Producer: old}}, Participants: partitions(1, 2)}, o.Decision.Marker)
	for _, rejected := range []Outcome{
		r.enlist(old, 1), r.end(old, true, false), r.end(old, false, false), r.end(old, false, true), r.commit(old, true), r.apply(command(OpInit, old)),
	} {
		require.ErrorIs(t, rejected.Rejection, ErrFenced)
	}
	require.ErrorIs(t, r.enlist(Producer{ID: 7}, 1).Rejection, ErrUnknownProducer)
	require.Zero(t, r.prepared)
}

func TestInitOfTheSameInstanceCanBeRetried(t *testing.T) {
	r := newTestRegistry(t)
	first := r.init(NoProducer)
	second := r.init(first)
	require.NoError(t, r.enlist(second, 1).Rejection)
	require.Equal(t, second, r.init(first))
	require.True(t, r.state().Open, "a late request must not abort the next transaction")
}

func TestRepeatedEndReportsTheFirstOutcome(t *testing.T) {
	for _, bump := range []bool{false, true} {
		for _, commit := range []bool{false, true} {
			t.Run(fmt.Sprintf("bump=%t,commit=%t", bump, commit), func(t *testing.T) {
				r := newTestRegistry(t)
				p := r.init(NoProducer)
				r.enlist(p, 1)
				first := r.end(p, commit, bump)
				require.Equal(t, commit, first.Decision.Commit)
				require.Equal(t, bump, first.Producer != p)

				again := r.end(p, commit, bump)
				require.Equal(t, Outcome{Result: Result{Name: Name{Producer: first.Producer}}}, again)
				require.NoError(t, r.end(p, commit, false).Rejection, "Flink resumes a commit in the first protocol version")
				require.ErrorIs(t, r.end(p, !commit, bump).Rejection, ErrOtherOutcome)

				r.init(NoProducer)
				require.Equal(t, first.Producer, r.end(p, commit, bump).Producer, "a zombie must not learn its successor's epoch")
				require.ErrorIs(t, r.enlist(first.Producer, 1).Rejection, ErrFenced)
			})
		}
	}
}

func TestLateEndDoesNotEndTheNextTransaction(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	late := command(OpEnd, p)
	late.Commit, late.Number = true, r.enlist(p, 1).Number
	r.apply(late)
	require.Equal(t, late.Number+1, r.enlist(p, 1).Number)
	require.Nil(t, r.apply(late).Decision)
	require.True(t, r.state().Open)
}

func TestEmptyTransactions(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	require.ErrorIs(t, r.end(p, true, false).Rejection, ErrNotOpen)
	require.ErrorIs(t, r.end(p, false, false).Rejection, ErrNotOpen)
	require.ErrorIs(t, r.end(p, true, true).Rejection, ErrNotOpen)
	aborted := r.end(p, false, true)
	require.NoError(t, aborted.Rejection)
	require.Equal(t, p.Epoch+1, aborted.Producer.Epoch)
	require.Empty(t, r.Active())
}

func TestProducerRecoversFromTimeout(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	name := r.enlist(p, 1).Name
	require.Nil(t, r.named(OpTimeOut, Name{Producer: p, Number: 1}).Decision)
	require.Equal(t, CauseTimeout, r.named(OpTimeOut, name).Decision.Cause)
	require.ErrorIs(t, r.enlist(p, 1).Rejection, ErrTimedOut)
	require.ErrorIs(t, r.end(p, true, true).Rejection, ErrTimedOut)
	next := r.end(p, false, true).Producer
	require.Equal(t, next, r.init(p))
	require.NoError(t, r.enlist(next, 1).Rejection)
}

func TestExhaustedEpochsLeadToNewProducerID(t *testing.T) {
	atLastEpoch := func() (*testRegistry, Producer) {
		r := newTestRegistry(t)
		r.init(NoProducer)
		r.ids[testID].Producer.Epoch = lastEpoch
		return r, r.state().Producer
	}
	fresh := Producer{ID: 101}

	r, p := atLastEpoch()
	r.enlist(p, 1)
	o := r.end(p, true, true)
	require.Equal(t, fresh, o.Producer)
	require.Equal(t, p, o.Decision.Producer, "the marker must name the producer id of the batches")
	require.Equal(t, fresh, r.end(p, true, true).Producer)
	require.NoError(t, r.end(p, true, false).Rejection)

	r, p = atLastEpoch()
	require.Equal(t, fresh, r.commit(p, true, 1).Producer)
	require.Equal(t, fresh, r.commit(p, true, 1).Producer)

	for _, resume := range []func(*testRegistry, Producer) Producer{
		(*testRegistry).init, func(r *testRegistry, p Producer) Producer { return r.end(p, false, true).Producer },
	} {
		r, p = atLastEpoch()
		r.named(OpTimeOut, r.enlist(p, 1).Name)
		require.ErrorIs(t, r.enlist(Producer{ID: p.ID, Epoch: math.MaxInt16}, 1).Rejection, ErrFenced)
		require.Equal(t, fresh, resume(r, p))
		require.Equal(t, fresh, resume(r, p))
	}
}

func TestNativeCommit(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	first := r.commit(p, true, 1)
	require.NoError(t, first.Rejection)
	for _, commit := range []bool{true, false} {
		require.Equal(t, Outcome{Result: first.Result}, r.commit(p, commit, 1), "a retry must learn that the transaction is committed")
	}
	require.Equal(t, 1, r.prepared)

	r.prepareErr = reason.New(reason.PartitionNotOwned, "not owned")
	p = first.Producer
	failed := r.commit(p, true, 1)
	require.False(t, failed.Decision.Commit)
	require.Equal(t, reason.TransactionAborted, reason.Of(failed.Rejection).Reason)
	require.Equal(t, "PARTITION_NOT_OWNED", reason.Of(failed.Rejection).Metadata["cause"])
	r.prepareErr = nil
	require.ErrorIs(t, r.commit(p, true, 1).Rejection, ErrAborted)

	p = r.init(p)
	require.ErrorIs(t, r.commit(p, true, 1).Rejection, ErrConcurrent, "two decisions are undelivered")
	r.forgetAll()
	require.NoError(t, r.commit(p, true, 1).Rejection)
}

func TestReportAbortsOnlyOrphans(t *testing.T) {
	r := newTestRegistry(t)
	require.True(t, r.named(OpResolve, Name{}).Orphan, "the id is unknown")
	p := r.init(NoProducer)
	name := r.enlist(p, 1).Name
	require.False(t, r.named(OpResolve, name).Orphan, "the transaction is open")
	p = r.end(p, true, true).Producer
	require.False(t, r.named(OpResolve, name).Orphan, "the commit is not delivered")
	r.forgetAll()
	require.Equal(t, Outcome{Result: Result{Orphan: true}}, r.named(OpResolve, name), "a late write must not fence the producer")

	require.True(t, r.named(OpResolve, Name{Producer: p}).Orphan)
	require.ErrorIs(t, r.commit(p, true, 1).Rejection, ErrTimedOut, "a native transaction must not commit without its aborted part")
	require.NoError(t, r.commit(r.init(p), true, 1).Rejection)
}

func TestOperatorCannotAbortACommit(t *testing.T) {
	r := newTestRegistry(t)
	abort := command(OpAbort, NoProducer)
	require.ErrorIs(t, r.apply(abort).Rejection, ErrNotFound)
	p := r.init(NoProducer)
	require.ErrorIs(t, r.apply(abort).Rejection, ErrNotOpen)
	r.enlist(p, 1)
	r.end(p, true, false)
	require.ErrorIs(t, r.apply(abort).Rejection, ErrOtherOutcome)

	r.enlist(p, 1)
	require.ErrorIs(t, r.named(OpAbort, Name{Producer: p}).Rejection, ErrConcurrent, "the operator named the committed transaction")
	require.Equal(t, CauseOperator, r.apply(abort).Decision.Cause)
	require.Equal(t, Outcome{}, r.apply(abort))
	require.ErrorIs(t, r.apply(command(OpInit, p)).Rejection, ErrFenced)
}

func TestLimitsNeverPreventAnEnd(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	many := make([]uint64, MaxParticipants)
	for i := range many {
		many[i] = uint64(i)
	}
	for range maxUndelivered {
		require.NoError(t, r.enlist(p, many...).Rejection)
		require.ErrorIs(t, r.enlist(p, MaxParticipants).Rejection, ErrTooManyParticipants)
		require.NoError(t, r.end(p, true, false).Rejection)
	}
	require.ErrorIs(t, r.enlist(p, 1).Rejection, ErrConcurrent)

	for i := r.Len(); i < MaxIDs; i++ {
		r.add(&State{Ref: Ref{ID: fmt.Sprint(i)}})
	}
	another := command(OpInit, NoProducer)
	another.ID = "another"
	require.ErrorIs(t, r.apply(another).Rejection, ErrTooManyIDs)
	r.init(NoProducer)
}

func TestParticipantsOfAllTransactionsAreLimited(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	huge := command(OpEnlist, p)
	huge.Participants.Groups = []string{strings.Repeat("g", maxParticipantBytes)}
	require.NoError(t, r.apply(huge).Rejection)
	require.NoError(t, r.end(p, true, false).Rejection)
	require.ErrorIs(t, r.enlist(p, 1).Rejection, ErrCoordinatorFull)
	r.forgetAll()
	require.NoError(t, r.enlist(p, 1).Rejection)
}

func TestIDsWithWorkLeftDoNotExpire(t *testing.T) {
	r := newTestRegistry(t)
	p := r.init(NoProducer)
	expire := command(OpExpire, p)
	expire.UsedMs = r.state().UsedMs
	r.enlist(p, 1)
	r.apply(expire)
	r.end(p, true, true)
	r.apply(expire)
	r.forgetAll()
	expire.UsedMs--
	r.apply(expire)
	require.Equal(t, 1, r.Len())
	expire.UsedMs++
	r.apply(expire)
	require.Zero(t, r.Len())
	require.Empty(t, r.Active())
}

// Random commands from stale and current producers, in any order and repeated, never decide a transaction twice or in
// two ways. A registry that is restored from a snapshot before every command behaves the same.
func TestRandomCommandsDecideOnce(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		r, copied := newTestRegistry(t), newTestRegistry(t)
		names := []Name{{Producer: NoProducer}}
		decided := make(map[Name]bool)
		for range 100 {
			c := command(Op(1+rng.IntN(int(OpForget))), NoProducer)
			c.Name = names[max(0, len(names)-1-rng.IntN(3)*rng.IntN(3))]
			c.Commit, c.BumpEpoch, c.Participants = rng.IntN(2) == 0 && c.Op != OpTimeOut, rng.IntN(2) == 0, partitions(rng.Uint64N(3))
			if undelivered := r.state().Undelivered; len(undelivered) > 0 && rng.IntN(2) == 0 {
				c.Delivered = []Name{undelivered[0].Name}
			}
			encoded, err := proto.Marshal(c.Proto())
			require.NoError(t, err)
			var in metav1.TransactionCommand
			require.NoError(t, proto.Unmarshal(encoded, &in))
			decoded, err := CommandFromProto(&in)
			require.NoError(t, err)
			items := copied.Items(nil)
			copied.Registry = NewRegistry()
			for _, item := range items {
				require.NoError(t, copied.restoreID(item.GetTransactionalId()))
			}

			o := r.apply(c)
			require.Equal(t, o, copied.apply(decoded), "seed %d", seed)
			require.Equal(t, r.Active(), copied.Active(), "seed %d", seed)
			require.Equal(t, r.participantBytes, copied.participantBytes, "seed %d", seed)
			if d := o.Decision; d != nil {
				require.NotContains(t, decided, d.Name, "seed %d", seed)
				decided[d.Name] = d.Commit
			}
			if _, known := decided[c.Name]; o.Orphan && !known {
				decided[c.Name] = false
			}
			if o.Rejection == nil && (c.Op == OpCommit && c.Number == 0 || c.Op == OpEnd && c.Commit) {
				require.True(t, decided[c.Name], "seed %d: %+v was reported as committed", seed, c)
			}
			if s, ok := r.Get(testID); ok && s.Name != names[len(names)-1] {
				names = append(names, s.Name)
			}
			require.LessOrEqual(t, len(r.state().Undelivered), maxUndelivered)
		}
	}
}

func TestGeneratedIDsRouteToTheirGroup(t *testing.T) {
	for _, group := range []string{"billing", "a/b", "/", generatedPrefix + "x/y"} {
		require.Equal(t, group, RoutingKey(GenerateID(group)))
	}
	for _, id := range []string{"billing", generatedPrefix, generatedPrefix + "x", generatedPrefix + "/x"} {
		require.Equal(t, id, RoutingKey(id))
	}
	for _, id := range []string{"", "\xff", strings.Repeat("x", MaxIDBytes+1)} {
		require.Error(t, ValidateID(id))
	}
}
