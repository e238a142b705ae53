package group

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// restoreChunkSize limits the number of offsets in each log entry that RestoreGroup writes.
const restoreChunkSize = 1000

// emptyGeneration returns a placeholder that marks a recovered group as having had members. The protocol of those
// members does not matter, because the next member of either protocol replaces the placeholder.
func emptyGeneration() *classic.State { return &classic.State{ProtocolType: "consumer"} }

// RestoreGroup writes a group's offsets to the log after a recovery from the object store, before the shard is ready.
// If hadMembers is set, partitions without a commit keep counting toward the group's lag. An entry that the registry
// rejects does not fail the recovery.
func (c *Coordinator) RestoreGroup(ctx context.Context, name string, offsets []Offset, hadMembers bool, mirror MirrorState) error {
	if mirrorWithID(c.view(), mirror.MirrorID) != nil {
		mirror.Version = 1
		if mirror.IsCopy() {
			return c.restoreCommands(ctx, Command{Group: name, Copy: &Copy{mirror, offsets}})
		}
		if err := c.restoreCommands(ctx, Command{Group: name, Copy: &Copy{MirrorState: mirror}}); err != nil {
			return err
		}
	}
	// The metadata backup may be older than the offsets, so the recovered cluster may be at a lower feature level than
	// the one at which the offsets were committed.
	kafkaRules := c.kafkaRulesEnabled()
	var plain, kafka []Offset
	for _, o := range offsets {
		switch {
		case o.Kafka && kafkaRules:
			kafka = append(kafka, o)
		case o.Offset >= 0:
			plain = append(plain, o)
		}
	}
	for chunk := range slices.Chunk(plain, restoreChunkSize) {
		kind, body := (&Commit{Group: name, Offsets: chunk}).Encode()
		if _, _, err := c.log.Propose(ctx, kind, body); err != nil {
			return err
		}
	}
	var commands []Command
	for chunk := range slices.Chunk(kafka, restoreChunkSize) {
		commands = append(commands, Command{Group: name, Commit: &Commit{Offsets: chunk}})
	}
	if hadMembers && len(offsets) > 0 && c.view().FeatureLevel() >= fsm.FeatureLevelClassicGroups {
		commands = append(commands, Command{Group: name, Classic: emptyGeneration(), KafkaExpiry: len(kafka) > 0 && len(plain) == 0})
	}
	return c.restoreCommands(ctx, commands...)
}

func (c *Coordinator) restoreCommands(ctx context.Context, commands ...Command) error {
	for _, cmd := range commands {
		body, err := cmd.Encode()
		if err != nil {
			return err
		}
		if _, _, err := c.log.Propose(ctx, KindCommand, body); err != nil {
			return err
		}
	}
	return nil
}
