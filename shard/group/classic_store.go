package group

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// classicStore persists the generations of classic groups in the shard's log.
type classicStore struct{ *Coordinator }

var _ classic.Store = classicStore{}

// Ready implements classic.Store.
func (s classicStore) Ready() error {
	if s.log.Ready() != nil {
		return classic.ErrNotCoordinator
	}
	return nil
}

// Tenure implements classic.Store.
func (s classicStore) Tenure(name string) (t classic.Tenure, err error) {
	s.log.Read(func(r *Registry) {
		t, err = r.tenure(name), r.Slots.Check(name)
		if g := r.groups[name]; err == nil && g != nil && !g.membership.Empty() {
			err = classic.ErrConverted
		}
	})
	return t, err
}

func (r *Registry) tenure(name string) classic.Tenure {
	t := classic.Tenure{Move: r.Slots.Of(name).Move}
	if g := r.groups[name]; g != nil {
		t.Epoch, t.Conversions = g.membership.epoch, g.conversions
	}
	return t
}

// isCurrent reports whether a generation belongs to its group's tenure. The coordinator has checked that too, but its
// proposal may have been delayed. One without a tenure was proposed below the feature level of conversions.
func (r *Registry) isCurrent(c Command) bool {
	now := r.tenure(c.Group)
	if c.Tenure == nil {
		return now.Conversions == 0
	}
	return *c.Tenure == now
}

// SaveClassic implements classic.Store.
func (s classicStore) SaveClassic(ctx context.Context, name string, state *classic.State, tenure classic.Tenure) error {
	level := s.view().FeatureLevel()
	if level < fsm.FeatureLevelClassicGroups {
		return ErrFeatureLevel
	}
	cmd := Command{Group: name, Classic: state, KafkaExpiry: s.kafkaRulesEnabled()}
	if level >= fsm.FeatureLevelMixedGroups {
		cmd.Tenure = &tenure
	}
	_, err := s.propose(ctx, cmd)
	return err
}

// LoadClassic implements classic.Store.
func (s classicStore) LoadClassic(name string) (state *classic.State) {
	s.log.Read(func(r *Registry) {
		if g := r.groups[name]; g != nil {
			state = g.classic
		}
	})
	return state
}

// ClassicGroups implements classic.Store.
func (s classicStore) ClassicGroups() (names []string) {
	s.log.Read(func(r *Registry) {
		for name, g := range r.groups {
			if g.isClassic() {
				names = append(names, name)
			}
		}
	})
	return names
}

// PartitionCount implements classic.Store.
func (s classicStore) PartitionCount(topics []string) (n int) {
	view := s.view()
	for _, name := range topics {
		if t, ok := view.Topic(name); ok {
			n += len(t.PartitionIDs)
		}
	}
	return n
}

// Classic returns the coordinator for groups that use Kafka's classic protocol.
func (c *Coordinator) Classic() *classic.Coordinator { return c.classic }
