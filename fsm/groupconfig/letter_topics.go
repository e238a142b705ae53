package groupconfig

import (
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/fsm"
)

// AutomaticLetters reports whether the group writes its dead letters to the automatic dead-letter topics.
func (s *Share) AutomaticLetters(view *fsm.View) bool {
	return s.DeadLetterTopic == "" && !s.DropFailed && view.FeatureLevel() >= fsm.FeatureLevelSafeDefaults
}

// WritesLetters reports whether a record that fails permanently gets a dead letter.
func (s *Share) WritesLetters(view *fsm.View) bool {
	return s.DeadLetterTopic != "" || s.AutomaticLetters(view)
}

// LetterTopics returns the live topics that may have dead letters of a queue, sorted by name. They include those to
// which it wrote under earlier configs, but not the automatic one of a topic that was removed from it.
func LetterTopics(view *fsm.View, g *fsm.ShareGroup) (topics []*fsm.Topic) {
	if strings.HasSuffix(g.Name, fsm.RedriveSuffix) {
		return nil
	}
	if helper, ok := view.ShareGroup(g.Name + fsm.RedriveSuffix); ok {
		topics = slices.DeleteFunc(view.ShareTopics(helper), func(letters *fsm.Topic) bool {
			jobs, ok := view.JobTopic(letters)
			return ok && !g.HasTopic(jobs.UUID)
		})
	}
	config := ShareOf(view.GroupConfig(g.Name))
	// A queue can name any topic, but may hold back its retention only if the topic has opted in.
	if t, ok := view.Topic(config.DeadLetterTopic); ok && checkDeadLetterTopic(t.Name) == nil && t.EffectiveConfig().DeadLetters {
		topics = append(topics, t)
	}
	if config.AutomaticLetters(view) {
		for _, t := range view.ShareTopics(g) {
			if letters, ok := view.LetterTopic(t); ok {
				topics = append(topics, letters)
			}
		}
	}
	slices.SortFunc(topics, func(a, b *fsm.Topic) int { return strings.Compare(a.Name, b.Name) })
	return slices.Compact(topics)
}
