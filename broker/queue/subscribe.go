package queue

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	// subscribeTimeout limits how long a heartbeat waits for start offsets. Clients wait 30 seconds for the response.
	subscribeTimeout = 15 * time.Second
	// maxQueueNameBytes leaves room for the suffix of share.RedriveGroup within the metadata's limit.
	maxQueueNameBytes = 1000
)

// CheckName returns an error unless a Kafka client may create or change a queue with this name.
func CheckName(name string) error {
	switch {
	case strings.TrimSpace(name) == "" || len(name) > maxQueueNameBytes || strings.ToValidUTF8(name, "") != name:
		return reason.Invalid("group", "got %.64q (%d bytes); must be 1 to %d bytes of UTF-8", name, len(name), maxQueueNameBytes)
	case share.IsRedriveGroup(name):
		return reason.Invalid("group", "got %.64q; names that end in %q are reserved for the progress of redrives", name, share.RedriveGroup(""))
	}
	return nil
}

// Change commits a change that was derived from view. If that creates the queue, Change fails if a consumer group has the
// name. It checks no permissions.
func (s *Service) Change(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) error {
	if _, c.MustExist = view.ShareGroup(c.GetGroup()); !c.GetMustExist() {
		if err := s.router.PrepareQueue(ctx, c.GetGroup()); err != nil {
			return err
		}
	}
	c.Id, c.ConfigChecksum = rand.Uint64()|1, fsm.ConfigChecksum(view.GroupConfig(c.GetGroup()))
	cmd := fsm.NewCommand(c)
	if p := precondition.For(ctx, precondition.Queue, c.GetGroup()); p.ID != "" {
		if err := view.Guard(cmd, []precondition.Precondition{p}); err != nil {
			return err
		}
	}
	_, err := s.cfg.Commands.Propose(ctx, cmd)
	return err
}

// IsolationOf returns the isolation of a queue with the given configs.
func IsolationOf(config map[string]string) fetch.Isolation {
	if groupconfig.ShareOf(config).ReadCommitted {
		return fetch.ReadCommitted
	}
	return fetch.ReadUncommitted
}

// StartOffsets returns where a queue with the given configs starts in new topics, in the order of their partitions.
func (s *Service) StartOffsets(ctx context.Context, config map[string]string, topics ...*fsm.Topic) (offsets []*metav1.ShareOffset, err error) {
	position := fetch.Latest
	if start := groupconfig.StartOf(config); start.Earliest {
		position = fetch.Earliest
	} else if !start.Latest {
		position = fetch.AtTime(max(clustertime.Now().Add(-start.Age).UnixMilli(), 0))
	}
	for _, t := range topics {
		found, err := s.reader.ListOffsets(ctx, t.Name, nil, position.With(IsolationOf(config)))
		if err != nil {
			return nil, err
		}
		for _, o := range found {
			offsets = append(offsets, &metav1.ShareOffset{PartitionId: o.PartitionID, Offset: o.Offset})
		}
	}
	return offsets, nil
}

// subscribeMember makes a queue consume those of a member's topics that exist. listed means that this heartbeat names them.
// Most errors are fatal to a client, so a member that has changed nothing continues with the topics that it has.
func (s *Service) subscribeMember(ctx context.Context, name string, topics []string, listed bool) error {
	for _, topic := range topics {
		if err := s.auth.Authorize(ctx, access.Read, access.Topic(topic)); err != nil {
			return err
		}
	}
	view := s.meta.View()
	if listed {
		view, _ = s.locator.CurrentView(ctx)
		if own := groupconfig.ShareOf(view.GroupConfig(name)).DeadLetterTopic; own != "" && slices.Contains(topics, own) {
			return reason.Invalid("topics", "the share group cannot consume %s, which is its own dead-letter topic; use another group", own)
		}
	}
	missing, exists := missingTopics(view, name, topics)
	if exists && len(missing) == 0 {
		return nil
	}
	// The members of an application start together, and one of them can do the work for all.
	_, err, _ := s.subscribing.Do(name+"\xff"+strings.Join(topics, "\xff"), func() (any, error) { return nil, s.addTopics(ctx, name, topics) })
	if err == nil {
		return nil
	}
	if why := reason.Of(err).Reason; why == reason.WrongGroupType || why == reason.GroupFull && listed {
		return err
	}
	s.log.WarnContext(ctx, "failed to add topics to a queue; retrying at the member's next heartbeat", "queue", name, "error", err)
	if !exists {
		return reason.New(reason.ReplicaNotReady, "the coordinator cannot create the share group yet")
	}
	return nil
}

func (s *Service) addTopics(ctx context.Context, name string, topics []string) error {
	ctx, cancel := context.WithTimeout(ctx, subscribeTimeout)
	defer cancel()
	// A stale share.auto.offset.reset would skip records permanently.
	if err := s.meta.Barrier(ctx); err != nil {
		return err
	}
	view := s.meta.View()
	missing, exists := missingTopics(view, name, topics)
	if exists && len(missing) == 0 {
		return nil
	}
	var offsets []*metav1.ShareOffset
	for _, t := range missing {
		starts, err := s.memberStartOffsets(ctx, view, name, t)
		if err != nil {
			return err
		}
		offsets = append(offsets, starts...)
	}
	return s.Change(ctx, view, &metav1.ChangeShareGroup{Group: name, Subscribe: offsets})
}

// missingTopics returns those of the named topics that a queue could consume but does not, and whether the queue exists.
func missingTopics(view *fsm.View, name string, topics []string) (missing []*fsm.Topic, exists bool) {
	g, exists := view.ShareGroup(name)
	own := groupconfig.ShareOf(view.GroupConfig(name)).DeadLetterTopic
	for _, topic := range topics {
		if t, ok := view.Topic(topic); ok && topic != own && (!exists || !g.HasTopic(t.UUID)) {
			missing = append(missing, t)
		}
	}
	return missing, exists
}
