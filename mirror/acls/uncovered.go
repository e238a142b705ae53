package acls

import (
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// noteUncovered reports the mirrored topics that no ACL covers on either side. Their clients rely on settings of the source's
// brokers, whose values Apache Kafka does not reveal. Such a topic may also be unused, so the copy is not incomplete.
func (p *plan) noteUncovered(view *fsm.View, m *fsm.Mirror) {
	literals, prefixes := make(map[string]bool), make(map[string]bool)
	for _, a := range slices.Concat(p.wanted, view.Access().ACLs()) {
		if a.Type == access.Topics && a.Prefix {
			prefixes[a.Name] = true
		} else if a.Type == access.Topics {
			literals[a.Name] = true
		}
	}
	var uncovered []string
	for t := range view.MirrorTopics(m.Name) {
		covered := literals[access.Wildcard] || literals[t.Name]
		for n := len(t.Name); n > 0 && !covered; n-- {
			covered = prefixes[t.Name[:n]]
		}
		if !covered && t.Mirrored() && !fsm.IsLetterTopic(t.Name) { // Letters have the ACLs of their topic.
			uncovered = append(uncovered, t.Name)
		}
	}
	if len(uncovered) > 0 {
		p.notices.Addf(kindACL, "", "there is no ACL for %d of the mirrored topics, such as %s; add ACLs here for the clients that "+
			"allow.everyone.if.no.acl.found or super.users admits at the source", len(uncovered), slices.Min(uncovered))
	}
}
