package fsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// commandRules says when a kind of command may be proposed and applied.
type commandRules struct {
	// level is the feature level that introduced the command. Below it, the command is neither proposed nor applied.
	level uint32
	// subject is the noun that LevelTooLow gets for a cluster below level. The default is the name of the command.
	subject string
	// tooLow replaces LevelTooLow for the commands that earlier releases reject with another reason.
	tooLow func(current uint32) *Rejection
	// appliesBelowLevel marks a command that earlier releases apply without checking the level. Apply must do the same,
	// so that all replicas agree. A new command does not set it.
	appliesBelowLevel bool
}

// commandKind is the declaration of one field of metav1.Command.
type commandKind struct {
	commandRules

	field protoreflect.FieldDescriptor
	apply func(*mutation, proto.Message) *Rejection
}

var (
	commandOneof = new(metav1.Command).ProtoReflect().Descriptor().Oneofs().ByName("command")
	// commandKinds is keyed by the name of the command's message. It does not change after initialization.
	commandKinds = make(map[protoreflect.FullName]*commandKind)
)

// declare registers the command with the message M. The file of each subject calls it from init.
func declare[M proto.Message](apply func(*mutation, M) *Rejection, rules commandRules) {
	var zero M
	name, fields := proto.MessageName(zero), commandOneof.Fields()
	for i := range fields.Len() {
		if field := fields.Get(i); field.Message().FullName() == name && commandKinds[name] == nil {
			commandKinds[name] = &commandKind{rules, field, func(m *mutation, body proto.Message) *Rejection { return apply(m, body.(M)) }}
			return
		}
	}
	panic("fsm: " + name + " is declared twice, or is not a field of Command")
}

// NewCommand wraps a message such as *metav1.CreateTopic in a command, without copying it. It panics if the message is
// not a declared command.
func NewCommand(body proto.Message) *metav1.Command {
	kind := commandKinds[proto.MessageName(body)]
	if kind == nil {
		panic("fsm: " + proto.MessageName(body) + " is not a declared command")
	}
	cmd := new(metav1.Command)
	cmd.ProtoReflect().Set(kind.field, protoreflect.ValueOfMessage(body.ProtoReflect()))
	return cmd
}

// kindOf returns the declaration of a command, or nil if this binary does not know the command.
func kindOf(cmd *metav1.Command) *commandKind {
	field := cmd.ProtoReflect().WhichOneof(commandOneof)
	if field == nil {
		return nil
	}
	return commandKinds[field.Message().FullName()]
}

// CheckCommandLevel returns a *Rejection if the cluster is below the feature level of a command, or of any command in a
// batch. Such a command must not be proposed, because it would stop the nodes that do not know it.
func (v *View) CheckCommandLevel(cmd *metav1.Command) error {
	for _, inner := range cmd.GetBatch().GetCommands() {
		if err := v.CheckCommandLevel(inner); err != nil {
			return err
		}
	}
	if kind := kindOf(cmd); kind != nil {
		return cmp.Or(kind.checkLevel(v.featureLevel), v.checkMirrorChangeLevel(cmd.GetChangeMirror())).orNil()
	}
	return nil
}

func (k *commandKind) checkLevel(current uint32) *Rejection {
	switch {
	case current >= k.level:
		return nil
	case k.tooLow != nil:
		return k.tooLow(current)
	default:
		return LevelTooLow(cmp.Or(k.subject, string(k.field.Message().Name())), k.level, current)
	}
}
