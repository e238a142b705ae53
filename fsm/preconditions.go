package fsm

import (
	"fmt"
	"hash/fnv"
	"strconv"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Apply compares the ids and revisions below with those in commands, so their forms must never change.

// ID returns the topic's UUID in its usual text form.
func (t *Topic) ID() string { return uuid.UUID(t.UUID).String() }

// MembershipID tells the node from one that had its name and has been removed. Like the node's state, it outlasts an
// incarnation.
func (n *Node) MembershipID() string { return strconv.Itoa(int(n.Number)) }

// QueueRevision differs after the queue has been recreated, reset or altered, and after it has gained or lost a topic.
// The progress of its workers does not change it.
func (v *View) QueueRevision(g *ShareGroup) string {
	h := fnv.New64a()
	_, _ = fmt.Fprintf(h, "%d %d", g.changeID, ConfigChecksum(v.GroupConfig(g.Name))) // A hash never fails.
	for topic, generation := range g.topics.All() {
		_, _ = fmt.Fprintf(h, " %x:%d", topic, generation)
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// identify returns the id or the revision of an object. ok is false if the view has no such object.
func (v *View) identify(kind precondition.Kind, name string) (id string, ok bool) {
	switch kind {
	case precondition.Topic:
		if t, ok := v.Topic(name); ok {
			return t.ID(), true
		}
	case precondition.Queue:
		if g, ok := v.ShareGroup(name); ok {
			return v.QueueRevision(g), true
		}
	case precondition.Mirror:
		if m, ok := v.Mirror(name); ok {
			return m.ID, true
		}
	case precondition.User:
		if u, ok := v.access.User(name); ok {
			return u.ID(), true
		}
	case precondition.Node:
		if n, ok := v.Node(name); ok {
			return n.MembershipID(), true
		}
	case precondition.Group, precondition.Subject: // Their own state machines compare the revisions.
	}
	return "", false
}

// CheckPreconditions returns an error if a name belongs to another object than a request expects. It accepts a name
// without an object, which the operation reports itself, and which the retry of a deletion finds.
func (v *View) CheckPreconditions(all []precondition.Precondition) error {
	for _, p := range all {
		if id, ok := v.identify(p.Kind, p.Name); ok && id != p.ID {
			return p.Check(id)
		}
	}
	return nil
}

// Guard checks preconditions, and attaches them to a command, so that Apply checks them again. Below
// FeatureLevelSafeDefaults, an older node would ignore them and diverge, so only this view is checked.
func (v *View) Guard(cmd *metav1.Command, all []precondition.Precondition) error {
	if v.featureLevel >= FeatureLevelSafeDefaults {
		for _, p := range all {
			cmd.Preconditions = append(cmd.Preconditions, &metav1.Precondition{Kind: string(p.Kind), Name: p.Name, Id: p.ID})
		}
	}
	return v.CheckPreconditions(all)
}

// checkGuard rejects a command whose preconditions do not hold.
func (v *View) checkGuard(cmd *metav1.Command) *Rejection {
	if c := cmd.GetChangeShareGroup(); c != nil {
		if g, ok := v.ShareGroup(c.GetGroup()); ok && g.changeID == c.GetId() { // The first attempt has changed the revision.
			return nil
		}
	}
	for _, p := range cmd.GetPreconditions() {
		err := v.CheckPreconditions([]precondition.Precondition{{Kind: precondition.Kind(p.GetKind()), Name: p.GetName(), ID: p.GetId()}})
		if err != nil {
			return reject(reason.PreconditionFailed, "%v", err)
		}
	}
	return nil
}
