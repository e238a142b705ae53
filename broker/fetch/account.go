package fetch

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// served describes what a caller is about to receive from one partition. The zero value stands for nothing.
type served struct {
	ref locate.PartitionRef
	// group is empty unless the request names a consumer group.
	group string
	bytes int
	// records is 0 if the front end has yet to decode or filter the batches. It then calls Config.CountRecords itself.
	records int
}

// quotaRule says what happens to a read if the caller has exceeded its quota.
type quotaRule uint8

const (
	// delayOverQuota serves the read, and delays the caller's next requests.
	delayOverQuota quotaRule = iota
	// dropOverQuota rejects the read with errOverQuota, as Kafka does.
	dropOverQuota
)

var errOverQuota = errors.New("the caller has exceeded its quota")

// account is the last step of every read. It checks the permissions again, because the read may have waited. It then
// charges the quota, and feeds the balancer's meter and the metrics. If it fails, it has counted nothing, and the
// records must not be sent.
//
// part returns each of the n parts of the response. It is a function so that no request has to allocate a list.
func (rd *Reader) account(ctx context.Context, rule quotaRule, n int, part func(i int) served) error {
	bytes := 0
	for i := range n {
		if s := part(i); s != (served{}) {
			if err := rd.stillMayRead(ctx, s.ref.Topic.Name, s.group); err != nil {
				return err
			}
			bytes += s.bytes
		}
	}
	if rule == delayOverQuota {
		rd.auth.Charge(ctx, access.ConsumeBytes, bytes)
	} else if !rd.auth.TryCharge(ctx, access.ConsumeBytes, bytes) {
		return errOverQuota
	}
	for i := range n {
		if s := part(i); s.bytes > 0 {
			rd.cfg.CountBytes(s.ref.Partition.ID, s.bytes)
			rd.cfg.CountRecords(s.ref.Topic.Name, s.group, s.records)
		}
	}
	return nil
}

// accountOne is account for a read of one partition, under delayOverQuota.
func (rd *Reader) accountOne(ctx context.Context, s served) error {
	return rd.account(ctx, delayOverQuota, 1, func(int) served { return s })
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
