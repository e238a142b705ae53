package kafka

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/queue"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	// maxSessionMemberChars limits a member id to the length of a UUID, as Kafka does.
	maxSessionMemberChars = 36
	// maxSharePartitions limits the partitions of a request and of a session, and maxAcknowledgeTypes the acknowledge types
	// of a request. Each takes far more memory than bytes on the wire.
	maxSharePartitions  = 50_000
	maxAcknowledgeTypes = 1_000_000
)

type sharePartitionKey struct {
	topicID [16]byte
	number  int32
}

// shareRequest holds what ShareFetch and ShareAcknowledge have in common.
type shareRequest struct {
	member queue.Member
	epoch  int32
	renews bool // the flag IsRenewAck

	partitions []queue.PartitionFetch
	indexes    map[sharePartitionKey]int // of partitions, until they are run
	// rejected holds the partitions whose acknowledgements renew without the flag.
	rejected map[sharePartitionKey]bool
	// types counts the acknowledge types, and at least one for each range.
	types int
	// err is set if the whole request is invalid.
	err error
}

func newShareRequest(group, member *string, epoch int32, renews bool) *shareRequest {
	r := &shareRequest{
		member: queue.Member{Group: stringOrEmpty(group), ID: stringOrEmpty(member)}, epoch: epoch, renews: renews,
		indexes: make(map[sharePartitionKey]int), rejected: make(map[sharePartitionKey]bool),
	}
	r.err = locate.CheckKafkaGroupName(r.member.Group)
	if id := r.member.ID; id == "" || !utf8.ValidString(id) || utf8.RuneCountInString(id) > maxSessionMemberChars {
		r.err = reason.Invalid("member_id", "got %.64q; must be 1 to %d characters of UTF-8", id, maxSessionMemberChars)
	}
	return r
}

// checkPartitions reports whether the request is still valid if it lists n partitions.
func (r *shareRequest) checkPartitions(n int) bool {
	if n > maxSharePartitions {
		r.err = reason.Invalid("topics", "must list at most %d partitions", maxSharePartitions)
	}
	return r.err == nil
}

// partition returns the entry of a partition, which it adds if necessary.
func (r *shareRequest) partition(key sharePartitionKey) *queue.PartitionFetch {
	i, ok := r.indexes[key]
	if !ok {
		i = len(r.partitions)
		r.indexes[key] = i
		r.partitions = append(r.partitions, queue.PartitionFetch{TopicID: key.topicID, Partition: key.number})
	}
	return &r.partitions[i]
}

// acknowledge adds a range of offsets. The partition's leader validates it.
func (r *shareRequest) acknowledge(key sharePartitionKey, b kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch) {
	if r.err != nil {
		return
	}
	if r.types += max(len(b.AcknowledgeTypes), 1); r.types > maxAcknowledgeTypes {
		r.err = reason.Invalid("acknowledgements", "must have at most %d acknowledge types", maxAcknowledgeTypes)
		return
	}
	p := r.partition(key)
	if r.rejected[key] || !r.renews && slices.Contains(b.AcknowledgeTypes, int8(share.Renew)) {
		r.rejected[key], p.Acks = true, nil
		return
	}
	actions := make([]share.Action, len(b.AcknowledgeTypes))
	for i, kind := range b.AcknowledgeTypes {
		actions[i] = share.Action(kind)
	}
	p.Acks = append(p.Acks, share.Acknowledgement{First: b.FirstOffset, Last: b.LastOffset, Actions: actions})
}

// admitShare validates and authorizes a request, and returns its sender.
func (c *requestContext) admitShare(ctx context.Context, r *shareRequest) (shareCaller, error) {
	err := r.err
	if err == nil {
		err = c.auth.Authorize(ctx, access.Read, access.Group(r.member.Group))
	}
	if err != nil {
		c.broker.CountConsumeError("", "", err)
		return shareCaller{}, err
	}
	user, _ := c.auth.Identify(ctx)
	return shareCaller{member: r.member, user: user, conn: c.conn}, nil
}

// runShare acknowledges and acquires. It leaves the results in r.partitions, sorted by topic and partition.
func (c *requestContext) runShare(ctx context.Context, turn *shareTurn, r *shareRequest, limits queue.Limits) {
	slices.SortFunc(r.partitions, func(a, b queue.PartitionFetch) int {
		return cmp.Or(bytes.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Partition, b.Partition))
	})
	limits.Last = turn.closes
	turn.locks.Fetch(ctx, r.partitions, limits)
	label := "" // A client can name any group, but the metrics have labels only for those that exist.
	if _, exists := c.broker.View().ShareGroup(r.member.Group); exists {
		label = r.member.Group
	}
	for i := range r.partitions {
		p := &r.partitions[i]
		if r.rejected[sharePartitionKey{p.TopicID, p.Partition}] {
			p.AckErr = reason.Invalid("acknowledgements", "a renewal requires IsRenewAck, which exists from version 2")
		}
		// The hint may belong to the fetch, while the acknowledgements have failed for another reason.
		err := cmp.Or(p.AckErr, p.Err)
		redirected := c.redirects(p.LeaderHint) && acknowledgeCode(err) == codeNotLeader
		if err != nil && !redirected && ctx.Err() == nil {
			c.broker.CountConsumeError(p.Topic, label, err)
		}
	}
}

func (c *requestContext) lockDuration(r *shareRequest) time.Duration {
	return groupconfig.LockDurationOf(c.broker.View().GroupConfig(r.member.Group))
}

// acknowledgeResult returns the error code and the message for a partition's acknowledgements. Only the codes that
// clients show to the application have a message, so that a response stays about as small as its request.
func (c *requestContext) acknowledgeResult(ctx context.Context, err error) (int16, *string) {
	code := acknowledgeCode(err)
	if code == codeInvalidRequest || code == codeInvalidRecordState {
		return code, c.message(ctx, err)
	}
	return code, nil
}
