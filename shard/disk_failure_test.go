package shard

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

var errDisk = errors.New("disk failure")

// failingDisk fails every database write once broken is set.
type failingDisk struct {
	raftlog.OSDisk

	broken atomic.Bool
}

func (d *failingDisk) Commit(string) error {
	if d.broken.Load() {
		return errDisk
	}
	return nil
}

// Raft counts an entry as stored before it is on disk. If the write then fails, the entry must be neither applied nor
// acknowledged.
func TestFailedDiskWriteIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*node) error{
		"records": func(n *node) error {
			_, err := n.shard.Append(n.t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(n.t, 1, "b")}}, false)
			return err
		},
		"offsets": func(n *node) error {
			return n.shard.groups.CommitOffsets(n.t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: 1}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				d := &failingDisk{}
				n := newNode(t, 1, func(c *Config) {
					uploadOnDemand(c)
					c.Replica.Disk, c.Replica.Store, c.Replica.Fatal = d, replica.Bolt, func(error) {}
				})
				n.write(1, 1, "a", false)
				d.broken.Store(true)
				require.ErrorIs(t, write(n), ErrUnknownOutcome)
				require.EqualValues(t, 1, n.shard.HighWatermark(1))
			})
		})
	}
}
