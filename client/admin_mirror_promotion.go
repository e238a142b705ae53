package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// promotionPollInterval is how often AwaitPromotion asks for the states of the topics.
const promotionPollInterval = 250 * time.Millisecond

// Promotion holds the options of [Admin.PromoteMirror].
type Promotion struct {
	MirrorScope

	// Force promotes the topics immediately, without the source. The records that were not copied yet are lost.
	Force bool
	// Timeout is how long the cluster waits for writes at the source to stop. The default is one minute.
	Timeout time.Duration
	// AcceptIncomplete lets a planned promotion continue although the mirror has incomplete notices that are not lossless.
	// Without it, such a promotion fails with [ErrWrongMirrorState].
	AcceptIncomplete bool
}

// PromoteMirror starts to make mirrored topics writable, and returns them with the last known lag of each partition.
// Pass them to [Admin.AwaitPromotion] to wait for the outcome. A forced promotion has finished when it returns.
func (a *Admin) PromoteMirror(ctx context.Context, name string, p Promotion) (MirrorChange, error) {
	res, err := mirrorRequest(ctx, a, idempotent, api.PromoteMirror, &streamhousev1.PromoteMirrorRequest{
		Name: name, Topics: p.Topics, DryRun: p.DryRun, Force: p.Force, TimeoutMs: nonzeroMilliseconds(p.Timeout),
		AcceptIncomplete: p.AcceptIncomplete,
	})
	return mirrorChangeFrom(res.GetTopics(), res.GetNotices()), err
}

// AwaitPromotion waits until none of the topics is being promoted, and returns their latest states, also with an error.
// If a topic was not promoted, the error is [ErrWrongMirrorState] and says why. If progress is not nil, it is called
// with the states while some are still being promoted.
//
// A promotion survives the failure of nodes, so AwaitPromotion retries transient errors until ctx is done. The promotion
// continues if ctx is canceled.
func (a *Admin) AwaitPromotion(ctx context.Context, name string, topics []MirrorTopic, progress func([]MirrorTopic)) ([]MirrorTopic, error) {
	topics = slices.Clone(topics)
	for {
		switch err := a.refreshMirrorTopics(ctx, name, topics); {
		case retryable(err, idempotent):
		case err != nil:
			return topics, err
		case !slices.ContainsFunc(topics, func(t MirrorTopic) bool { return t.State == MirrorPromoting }):
			return topics, promotionError(topics)
		case progress != nil:
			progress(topics)
		}
		if err := pause.For(ctx, promotionPollInterval); err != nil {
			return topics, err
		}
	}
}

// refreshMirrorTopics replaces topics with their current states.
func (a *Admin) refreshMirrorTopics(ctx context.Context, name string, topics []MirrorTopic) error {
	status, err := a.DescribeMirror(ctx, name, MirrorQuery{})
	if err != nil {
		return err
	}
	if status.outdated() {
		return &Error{Code: codes.Unavailable, Reason: ErrNoLeader, Message: status.Mirror.Error} // The node may not know of the promotion.
	}
	for i := range topics {
		at, found := slices.BinarySearchFunc(status.Topics, topics[i].Name, func(t MirrorTopic, name string) int { return cmp.Compare(t.Name, name) })
		if !found {
			return preconditionError(ErrWrongMirrorState, fmt.Sprintf("topic %s was deleted during its promotion", topics[i].Name))
		}
		topics[i] = status.Topics[at]
	}
	return nil
}

// promotionError describes the first topic that is not promoted. It returns nil if there is none.
func promotionError(topics []MirrorTopic) error {
	for i := range topics {
		if t := &topics[i]; t.State != MirrorPromoted {
			return preconditionError(ErrWrongMirrorState, fmt.Sprintf("topic %s was not promoted: %s", t.Name, cmp.Or(t.Message, "its state is "+string(t.State))))
		}
	}
	return nil
}
