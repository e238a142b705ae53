package fsm

import (
	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// TopicCommand builds a command that changes one topic, given the proposer's time. It spares callers from constructing
// protobuf messages.
type TopicCommand func(nowMs int64) *metav1.Command

// CreateTopicCommand returns a command that creates a topic. The UUID must be new. A retry is recognized by its UUID.
func CreateTopicCommand(name string, uuid [16]byte, partitions int32, config map[string]string) TopicCommand {
	return func(nowMs int64) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: name, Uuid: uuid[:], Partitions: uint32(partitions), Config: config, TimeMs: nowMs,
		}}}
	}
}

// AlterTopicCommand returns a command that sets and unsets configs of a topic. If partitions is not 0, the command also
// changes the partition count.
func AlterTopicCommand(name string, partitions int32, set map[string]string, unset []string) TopicCommand {
	return func(int64) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
			Name: name, SetConfig: set, UnsetConfig: unset, Partitions: uint32(partitions),
		}}}
	}
}

// EnablingCompaction returns a command that also ends the topic's CompactionHeld state. The receiver must come from
// AlterTopicCommand.
func (alter TopicCommand) EnablingCompaction() TopicCommand {
	return func(nowMs int64) *metav1.Command {
		cmd := alter(nowMs)
		cmd.GetAlterTopic().EnableCompaction = true
		return cmd
	}
}

// BasedOn returns a command that is rejected unless the topic's configs have a ConfigChecksum, or unconditional if the
// checksum is 0. The receiver must come from AlterTopicCommand.
func (alter TopicCommand) BasedOn(checksum uint64) TopicCommand {
	return func(nowMs int64) *metav1.Command {
		cmd := alter(nowMs)
		cmd.GetAlterTopic().ConfigChecksum = checksum
		return cmd
	}
}

// DeleteTopicCommand returns a command that deletes the topic with this UUID.
func DeleteTopicCommand(name string, uuid [16]byte) TopicCommand {
	return func(nowMs int64) *metav1.Command {
		return &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{Name: name, Uuid: uuid[:], TimeMs: nowMs}}}
	}
}
