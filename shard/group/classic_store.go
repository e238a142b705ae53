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
func (s classicStore) Tenure(name string) (uint64, error) {
	custody := s.custody(name)
	return custody.Move, custody.Check()
}

// SaveClassic implements classic.Store.
func (s classicStore) SaveClassic(ctx context.Context, name string, state *classic.State) error {
	if s.view().FeatureLevel() < fsm.FeatureLevelClassicGroups {
		return ErrFeatureLevel
	}
	_, err := s.propose(ctx, Command{Group: name, Classic: state, KafkaExpiry: s.kafkaRulesEnabled()})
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

// Classic returns the coordinator for groups that use Kafka's classic protocol.
func (c *Coordinator) Classic() *classic.Coordinator { return c.classic }
