package shard

import (
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func newShareRegistry(slots.Source) hosted.Machine { return share.NewRegistry() }

func newShareLeader(s *Shard) hosted.Leader {
	log := hostedLog[*share.Registry]{s}
	return share.NewLeader(share.Config{
		Log: log, Partitions: log, Metadata: s.cfg.Metadata, Node: s.cfg.Queues,
		Lease: s.cfg.Replica.Timeouts.Heartbeat, SaveInterval: s.cfg.UploadInterval, Metrics: s.cfg.Metrics.queues, Logger: s.log,
	})
}

// Queues returns the leader of the share partitions in the shard's partitions.
func (s *Shard) Queues() *share.Leader { return find[*share.Leader](s.hosted) }
