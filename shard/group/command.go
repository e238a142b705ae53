package group

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// Command is a change to a group. Exactly one of the fields from Heartbeat to Undo is set.
type Command struct {
	Group     string
	Heartbeat *Heartbeat
	Leave     *Leave
	Delete    *Delete
	// Classic is a completed generation of a classic group.
	Classic *classic.State
	// DeleteOffsets lists the partitions whose committed offsets are deleted.
	DeleteOffsets []uint64
	// Commit is an offset commit from a Kafka client, unless Native is set. It is applied by Registry.Commit, not by
	// Registry.Apply.
	Commit *Commit
	// Copy holds offsets from the source of a mirror. It is applied by Registry.Copy.
	Copy   *Copy
	Expire *Expire
	Undo   *Undo

	// Native is set together with a Commit that is not from a Kafka client, and implies Commit.LimitGrowthOnly.
	Native bool
	// KafkaExpiry may be set together with Classic. It makes the group and its offsets expire by Kafka's rule; see
	// expiry.go.
	KafkaExpiry bool
	// DiscardPending may be set together with Delete or DeleteOffsets. It extends the deletion to the offsets of
	// undecided transactions, which would otherwise restore what was deleted when they commit.
	DiscardPending bool
	// Save may be set together with Commit or DiscardPending, and is always set with Undo. From
	// fsm.FeatureLevelSafeDefaults, it may also be set in any Delete or Expire.
	Save *Save
	// Conversion may be set together with a Heartbeat that joins a classic group.
	Conversion *Conversion
	// Tenure may be set together with Classic. The generation is then rejected if the group has another tenure.
	Tenure *classic.Tenure
	// Revision may be set together with Delete, Undo or Native, from fsm.FeatureLevelSafeDefaults on. The command is
	// then rejected if the group's offsets have another Revision.
	Revision string
}

// Leave is the command that removes a member from its group; see Group.Leave.
type Leave struct {
	MemberID string
	Epoch    int32
	// Temporary is set if a static member leaves only temporarily and keeps its partitions.
	Temporary bool
}

// Delete is the command that deletes an empty group and its committed offsets. If UnchangedSinceMs is not 0, a group
// that was used after that time is kept.
type Delete struct{ UnchangedSinceMs int64 }

// Encode returns the command in the format used in the log and between nodes.
func (c *Command) Encode() ([]byte, error) {
	out := &metav1.GroupCommand{Group: c.Group, KafkaRules: c.KafkaExpiry, DiscardPending: c.DiscardPending, Save: c.Save.proto()}
	out.Revision = c.Revision
	switch {
	case c.Heartbeat != nil:
		h := c.Heartbeat
		out.Command = &metav1.GroupCommand_Heartbeat{Heartbeat: &metav1.GroupHeartbeat{
			Member: specToProto(h.Spec), Sequence: h.Sequence, Epoch: h.Epoch, Owned: h.Owned, Topics: topicsToProto(h.Topics),
		}}
		if v := c.Conversion; v != nil {
			out.Conversion = &metav1.GroupConversion{Generation: v.Generation, MemberIds: v.MemberIDs, Members: membersToProto(v.Members)}
		}
	case c.Leave != nil:
		out.Command = &metav1.GroupCommand_Leave{Leave: &metav1.GroupLeave{MemberId: c.Leave.MemberID, Epoch: c.Leave.Epoch, Away: c.Leave.Temporary}}
	case c.Delete != nil:
		out.Command = &metav1.GroupCommand_Delete{Delete: &metav1.GroupDelete{UnchangedSinceMs: c.Delete.UnchangedSinceMs}}
	case c.Classic != nil:
		out.Command = &metav1.GroupCommand_Classic{Classic: c.Classic.Proto()}
		if t := c.Tenure; t != nil {
			out.Tenure = &metav1.GroupTenure{Epoch: t.Epoch, Conversions: t.Conversions, Move: t.Move}
		}
	case c.DeleteOffsets != nil:
		out.Command = &metav1.GroupCommand_Forget{Forget: &metav1.GroupForget{PartitionIds: c.DeleteOffsets}}
	case c.Native:
		kind, body := c.Commit.Encode()
		out.Command = &metav1.GroupCommand_NativeCommit{NativeCommit: &metav1.GroupNativeCommit{Kind: uint32(kind), Body: body}}
	case c.Commit != nil:
		out.Command = &metav1.GroupCommand_Commit{Commit: commitToProto(c.Commit)}
	case c.Copy != nil:
		out.Command = &metav1.GroupCommand_Copy{Copy: c.Copy.Proto()}
	case c.Undo != nil:
		u := c.Undo
		out.Command = &metav1.GroupCommand_Undo{Undo: &metav1.GroupUndo{ChangeId: u.ChangeID, Revision: u.Revision, LogStarts: u.LogStarts}}
	case c.Expire != nil:
		e := c.Expire
		out.Command = &metav1.GroupCommand_Expire{Expire: &metav1.GroupExpire{
			PartitionIds: e.PartitionIDs, CommittedUntilMs: e.CommittedUntilMs, Epoch: e.Epoch, Generation: e.Generation, UnchangedSinceMs: e.UnchangedSinceMs,
		}}
	}
	return proto.MarshalOptions{Deterministic: true}.Marshal(out)
}

// DecodeCommand is the inverse of Encode. Its errors have the reason INVALID_FIELD.
func DecodeCommand(data []byte) (Command, error) {
	in := &metav1.GroupCommand{}
	if err := proto.Unmarshal(data, in); err != nil {
		return Command{}, reason.Invalid("command", "failed to decode: %s", err)
	}
	c := Command{Group: in.GetGroup(), KafkaExpiry: in.GetKafkaRules(), DiscardPending: in.GetDiscardPending()}
	c.Save, c.Revision = saveFromProto(in.GetSave()), in.GetRevision()
	switch cmd := in.GetCommand().(type) {
	case *metav1.GroupCommand_Heartbeat:
		h := cmd.Heartbeat
		c.Heartbeat = &Heartbeat{
			Spec: specFromProto(h.GetMember()), Sequence: h.GetSequence(), Epoch: h.GetEpoch(), Owned: h.GetOwned(), Topics: topicsFromProto(h.GetTopics()),
		}
		if v := in.GetConversion(); v != nil {
			c.Conversion = &Conversion{Generation: v.GetGeneration(), MemberIDs: v.GetMemberIds(), Members: membersFromProto(v.GetMembers())}
		}
	case *metav1.GroupCommand_Leave:
		c.Leave = &Leave{MemberID: cmd.Leave.GetMemberId(), Epoch: cmd.Leave.GetEpoch(), Temporary: cmd.Leave.GetAway()}
	case *metav1.GroupCommand_Delete:
		c.Delete = &Delete{UnchangedSinceMs: cmd.Delete.GetUnchangedSinceMs()}
	case *metav1.GroupCommand_Classic:
		c.Classic = classic.FromProto(cmd.Classic)
		if t := in.GetTenure(); t != nil {
			c.Tenure = &classic.Tenure{Epoch: t.GetEpoch(), Conversions: t.GetConversions(), Move: t.GetMove()}
		}
	case *metav1.GroupCommand_Forget:
		c.DeleteOffsets = append([]uint64{}, cmd.Forget.GetPartitionIds()...)
	case *metav1.GroupCommand_Commit:
		c.Commit = commitFromProto(c.Group, cmd.Commit)
	case *metav1.GroupCommand_NativeCommit:
		commit, err := DecodeCommit(Kind(cmd.NativeCommit.GetKind()), cmd.NativeCommit.GetBody())
		if err != nil {
			return Command{}, reason.Invalid("command", "failed to decode: %s", err)
		}
		commit.Group, commit.LimitGrowthOnly = c.Group, true
		c.Commit, c.Native = &commit, true
	case *metav1.GroupCommand_Copy:
		c.Copy = new(CopyFromProto(cmd.Copy))
	case *metav1.GroupCommand_Undo:
		if c.Save == nil {
			return Command{}, reason.Invalid("save", "must be set for an undo")
		}
		c.Undo = &Undo{ChangeID: cmd.Undo.GetChangeId(), Revision: cmd.Undo.GetRevision(), LogStarts: cmd.Undo.GetLogStarts()}
	case *metav1.GroupCommand_Expire:
		e := cmd.Expire
		c.Expire = &Expire{
			PartitionIDs: e.GetPartitionIds(), CommittedUntilMs: e.GetCommittedUntilMs(), Epoch: e.GetEpoch(), Generation: e.GetGeneration(),
			UnchangedSinceMs: e.GetUnchangedSinceMs(),
		}
	default:
		return Command{}, reason.Invalid("command", "unknown command type")
	}
	if c.Group == "" {
		return Command{}, reason.Invalid("group", "must be set")
	}
	if c.Commit != nil {
		c.Commit.save, c.Commit.revision = c.Save, c.Revision
	}
	return c, nil
}

func commitToProto(c *Commit) *metav1.GroupKafkaCommit {
	return &metav1.GroupKafkaCommit{
		MemberId: c.Committer.MemberID, MemberEpoch: c.Committer.Epoch, Offsets: kafkaOffsetsToProto(c.Offsets), LimitGrowthOnly: c.LimitGrowthOnly,
	}
}

func commitFromProto(name string, in *metav1.GroupKafkaCommit) *Commit {
	return &Commit{
		Group: name, Committer: Committer{MemberID: in.GetMemberId(), Epoch: in.GetMemberEpoch()}, Offsets: kafkaOffsetsFromProto(in.GetOffsets()),
		Kafka: true, LimitGrowthOnly: in.GetLimitGrowthOnly(),
	}
}

func kafkaOffsetsToProto(offsets []Offset) (out []*metav1.GroupKafkaOffset) {
	for _, o := range offsets {
		out = append(out, &metav1.GroupKafkaOffset{
			PartitionId: o.PartitionID, Offset: o.Offset, Metadata: o.Metadata, LeaderEpoch: o.LeaderEpoch, ExpiresMs: o.ExpiresMs,
		})
	}
	return out
}

func kafkaOffsetsFromProto(in []*metav1.GroupKafkaOffset) (offsets []Offset) {
	for _, o := range in {
		offsets = append(offsets, Offset{
			PartitionID: o.GetPartitionId(), Offset: o.GetOffset(), Metadata: o.GetMetadata(),
			Kafka: true, LeaderEpoch: o.GetLeaderEpoch(), ExpiresMs: o.GetExpiresMs(),
		})
	}
	return offsets
}
