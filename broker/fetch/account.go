package fetch

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// account is the last step of a read of one partition. It checks the permissions again, because the read may have
// waited. If it fails, the records must not be sent. A caller that is over its quota gets them, but its next requests
// are delayed.
//
// The number of records is known only once the front end has decoded or filtered the batches, so the front end calls
// Config.CountRecords itself.
func (rd *Reader) account(ctx context.Context, ref locate.PartitionRef, group string, bytes int) error {
	if err := rd.stillMayRead(ctx, ref.Topic.Name, group); err != nil {
		return err
	}
	rd.auth.Charge(ctx, access.ConsumeBytes, bytes)
	rd.cfg.CountBytes(ref.Partition.ID, bytes)
	return nil
}

// accountFetch is like account, but follows Kafka's rules: a denial fails only the partitions that it concerns, and a
// caller that is over its quota gets no records. A fetch request does not name the group.
func (rd *Reader) accountFetch(ctx context.Context, reads []PartitionRead) {
	bytes := 0
	for i := range reads {
		if r := &reads[i]; r.Bytes() > 0 {
			if err := rd.stillMayRead(ctx, r.Topic, ""); err != nil {
				r.ReadOutcome = ReadOutcome{Err: reason.Of(err)}
			}
			bytes += r.Bytes()
		}
	}
	if bytes > 0 && !rd.auth.TryCharge(ctx, access.ConsumeBytes, bytes) {
		dropRecords(ctx, reads)
		return
	}
	for i := range reads {
		if r := &reads[i]; r.Bytes() > 0 {
			rd.cfg.CountBytes(r.ref.Partition.ID, r.Bytes())
			rd.cfg.CountRecords(r.Topic, "", r.Records.Records)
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
