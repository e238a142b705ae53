package fetch

import (
	"cmp"
	"context"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// served describes what a read is about to return. It uses functions so that a fetch of many partitions allocates nothing.
type served struct {
	partitions int
	// part returns a partition and the bytes read from it. ok is false if the partition has been denied or has no result.
	part func(i int) (ref locate.PartitionRef, bytes int, ok bool)
	// deny removes the records of a partition that the caller may no longer read.
	deny func(i int, err error)
}

// quotaRule says what happens to a caller that is over its quota.
type quotaRule int

const (
	delayNextRequests quotaRule = iota
	withholdRecords             // as Kafka does
)

// account is the last step of every read. It checks the permissions and the topic again, because the read may have
// waited, charges the quota, and counts the bytes for the balancer. It returns false if the rule withholds all records.
//
// The number of records is known only once the front end has decoded or filtered the batches, so the front end calls
// Config.CountRecords itself.
func (rd *Reader) account(ctx context.Context, rule quotaRule, group string, s served) bool {
	view, total := rd.meta.View(), 0
	for i := range s.partitions {
		if ref, bytes, ok := s.part(i); ok {
			if err := cmp.Or(rd.stillMayRead(ctx, ref.Topic.Name, group), checkOpen(view, ref)); err != nil {
				s.deny(i, err)
				continue
			}
			total += bytes
		}
	}
	if rule == delayNextRequests {
		rd.auth.Charge(ctx, access.ConsumeBytes, total)
	} else if total > 0 && !rd.auth.TryCharge(ctx, access.ConsumeBytes, total) {
		return false
	}
	for i := range s.partitions {
		if ref, bytes, ok := s.part(i); ok {
			rd.cfg.CountBytes(ref.Partition.ID, bytes)
		}
	}
	return true
}

// checkOpen returns an error if the topic of a read has been deleted since the read found it. The shards still have the
// records of a trashed topic. A restore under another name ends the read too, because that name has other ACLs.
func checkOpen(view *fsm.View, ref locate.PartitionRef) error {
	if t := view.TopicOf(ref.Partition); t.Trashed() || t.Name != ref.Topic.Name {
		return locate.TopicNotFound(ref.Topic.Name)
	}
	return nil
}

// accountPartition accounts for a gRPC or HTTP read. If it fails, the records must not be sent.
func (rd *Reader) accountPartition(ctx context.Context, ref locate.PartitionRef, group string, bytes int) (denied error) {
	rd.account(ctx, delayNextRequests, group, served{
		partitions: 1,
		part:       func(int) (locate.PartitionRef, int, bool) { return ref, bytes, denied == nil },
		deny:       func(_ int, err error) { denied = err },
	})
	if denied == nil { // The client is a reader even if it has caught up. Only the front end knows how much it sends.
		auth.ClientRow(ctx).CountRead(ref.Topic.Name, 0, 0)
	}
	return denied
}

// accountFetch accounts for a Kafka fetch, which names no group, and removes the records that must not be sent.
func (rd *Reader) accountFetch(ctx context.Context, reads []PartitionRead) {
	s := served{
		partitions: len(reads),
		part: func(i int) (locate.PartitionRef, int, bool) {
			return reads[i].ref, reads[i].Bytes(), reads[i].Bytes() > 0
		},
		deny: func(i int, err error) { reads[i].ReadOutcome = ReadOutcome{Err: reason.Of(err)} },
	}
	if !rd.account(ctx, withholdRecords, "", s) {
		dropRecords(ctx, reads)
		return
	}
	client, counted := auth.ClientRow(ctx), ""
	for i := range reads {
		switch r := &reads[i]; {
		case r.Bytes() > 0:
			rd.cfg.CountRecords(r.Topic, "", r.Records.Records)
			client.CountRead(r.Topic, r.Bytes(), r.Records.Records)
			counted = r.Topic
		case r.Err == nil && r.Topic != counted: // The client is a reader even if it has caught up.
			client.CountRead(r.Topic, 0, 0)
			counted = r.Topic
		}
	}
}

// mayRead authorizes a read of a topic, on behalf of a consumer group unless group is empty.
func (rd *Reader) mayRead(ctx context.Context, topic, group string) error {
	if group != "" {
		if err := rd.auth.Authorize(ctx, access.Read, access.Group(group)); err != nil {
			return err
		}
	}
	return rd.auth.Authorize(ctx, access.Read, access.Topic(topic))
}

// stillMayRead repeats the check of mayRead after a wait, during which a permission may have been revoked. Unlike
// mayRead, it does not audit unenforced denials, because the first check has already audited them.
func (rd *Reader) stillMayRead(ctx context.Context, topic, group string) error {
	if rd.auth.Allows(ctx, access.Read, access.Topic(topic)) && (group == "" || rd.auth.Allows(ctx, access.Read, access.Group(group))) {
		return nil
	}
	return rd.mayRead(ctx, topic, group)
}
