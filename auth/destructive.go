package auth

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// maxLoggedPreviousBytes limits a previous value in one line of the log. It is enough for several hundred offsets.
	maxLoggedPreviousBytes = 8 << 10
	// maxLoggedParts limits the lines that a previous value is split into.
	maxLoggedParts = 32
	// maxEventPartBytes limits the change and the previous value in an event.
	maxEventPartBytes = 360
	// maxEventTopics limits the other topics that an event remembers. An event about more of them is only for callers
	// that may describe all topics.
	maxEventTopics   = 16
	maxClientIDBytes = 64

	// securityResource is the type of an event's resource if the event is about users or ACLs.
	securityResource = "security"
	// configsSuffix follows the type of an event's resource if the event shows its configs.
	configsSuffix = "/configs"
)

// Destructive describes a change that destroys or overwrites something, or that undoes such a change.
type Destructive struct {
	// Resource is the topic, group or subject that changes, or else access.Cluster. Only callers that may describe it
	// see the event.
	Resource access.Resource
	// Queue is set if Resource is a queue. Clients take the group of an event for a consumer group, so it stays empty.
	Queue bool
	// Topics lists the other topics that the change or Previous names. It may have duplicates. Only callers that may
	// describe all of them see the event.
	Topics []string
	// Previous is the value before the change, such as "orders/0=17 orders/1=40". It must not contain secrets. It may
	// have any length: the log and the event keep as many of its first words as they have capacity for.
	Previous string
	// Detail follows Previous in the log, but is not part of the event.
	Detail string
	// ShowsConfigs limits the event to callers that may also describe the configs of Resource.
	ShowsConfigs bool
	// Series is set for a change that programs repeat routinely, and names what it changes within Resource, such as
	// "partition 3". The log summarizes a caller's repeats in a series, and the events those in all series of Resource.
	Series string
	// Kind is the kind of the event. It defaults to events.KindChange.
	Kind events.Kind

	security bool // the change is one to users or ACLs
}

// AuditDestructive replaces AuditChange for a destructive change. If the change succeeded or its outcome is unknown, it
// writes the audit line in every security mode, with the previous value, and records an event. Otherwise it is the same
// as AuditChange. Callers use AuditChange for a request that they know to change nothing, and neither for a dry run.
func (a *Authorizer) AuditDestructive(ctx context.Context, err error, d Destructive, format string, args ...any) error {
	if !mayHaveChanged(err) {
		return a.AuditChange(ctx, err, format, args...)
	}
	a.auditDestructive(ctx, a.state(), err, d, fmt.Sprintf(format, args...))
	return err
}

// mayHaveChanged reports whether a change with the result err may have taken effect.
func mayHaveChanged(err error) bool {
	return err == nil || slices.Contains([]reason.Reason{
		reason.OutcomeUnknown, reason.DeadlineExceeded, reason.Canceled, reason.Internal, reason.None,
	}, reason.Of(err).Reason)
}

func (a *Authorizer) auditDestructive(ctx context.Context, s *access.State, err error, d Destructive, change string) {
	l := newChangeLine(ctx, s, err, change)
	l.previous, l.unknown = clip(d.Previous+d.Detail, maxLoggedPreviousBytes), err != nil
	l.optional = s.Mode() == access.Off && !d.security
	if d.Series == "" || !a.audit.series.absorb(l, d) {
		a.audit.writeParts(ctx, l, d.Previous+d.Detail)
	}
	a.cfg.Events.Record(d.event(l, a.cfg.NodeID))
}

// writeParts writes a line, and repeats it with the next part of a previous value that is too long for one line.
func (a *audit) writeParts(ctx context.Context, l changeLine, previous string) {
	for l.part = 1; l.part <= maxLoggedParts; l.part++ {
		l.previous = clip(previous, maxLoggedPreviousBytes)
		a.writeChange(ctx, l)
		if len(previous) <= maxLoggedPreviousBytes {
			return
		}
		previous = previous[len(strings.TrimSuffix(l.previous, "[...]")):]
	}
}

// event returns the event for a line. It omits the error, which may name resources that its reader may not describe.
func (d Destructive) event(l changeLine, nodeID string) events.Event {
	e := events.Event{Kind: d.Kind, Resources: d.resources()}
	if e.Kind == "" {
		e.Kind = events.KindChange
	}
	if d.Resource.Type == access.Groups && !d.Queue {
		e.Group = d.Resource.Name
	}
	verb := "made a change"
	if l.unknown {
		e.Severity, verb = events.Warning, "requested a change whose outcome is unknown"
	}
	e.Message = fmt.Sprintf("%s %s: %s.", l.describe(), verb, printable(l.change, maxEventPartBytes))
	if d.Previous != "" {
		e.Message += " Previously: " + printable(d.Previous, maxEventPartBytes) + "."
	}
	if nodeID != "" {
		e.Message += " Node " + nodeID + " served the request."
	}
	if d.Series != "" {
		e.Series = l.describe() + verb
	}
	return e
}

func (d Destructive) resources() []events.Resource {
	if d.security {
		return []events.Resource{{Type: securityResource}}
	}
	topics := slices.Compact(slices.Sorted(slices.Values(d.Topics)))
	if len(topics) > maxEventTopics {
		topics = []string{""}
	}
	all := []events.Resource{{Type: string(d.Resource.Type), Name: d.Resource.Name}}
	if d.ShowsConfigs {
		all = append(all, events.Resource{Type: string(d.Resource.Type) + configsSuffix, Name: d.Resource.Name})
	}
	for _, name := range topics {
		all = append(all, events.Resource{Type: string(access.Topics), Name: name})
	}
	return all
}

// MayDescribe reports whether the caller may describe all resources of an event. It neither blocks nor audits.
func (a *Authorizer) MayDescribe(ctx context.Context, resources []events.Resource) bool {
	return !slices.ContainsFunc(resources, func(r events.Resource) bool {
		op := access.Describe
		typeName, configs := strings.CutSuffix(r.Type, configsSuffix)
		if configs {
			op = access.DescribeConfigs
		}
		switch t := access.ResourceType(typeName); {
		case r.Type == securityResource:
			return !a.Admin().Allows(ctx, access.Describe)
		case r.Name == "":
			return !a.Scope(ctx).AllowsAll(op, t)
		default:
			return !a.Allows(ctx, op, access.Resource{Type: t, Name: r.Name})
		}
	})
}

// actor is the origin of a change.
type actor struct{ user, host, clientID, method string }

func actorOf(ctx context.Context, s *access.State) actor {
	c := callOf(ctx)
	p, _ := c.principal(s) // the error is irrelevant, because the request has already been allowed
	who := actor{user: p.User, host: c.host, method: c.method}
	if c.client.Protocol == clients.Kafka { // CallerName is stored and shown, so its form must not depend on a library's release.
		who.clientID = clip(c.client.ID, maxClientIDBytes)
	}
	return who
}

// describe returns the subject of a sentence, such as `User alice at 10.0.0.7 (client "billing")`.
func (a actor) describe() string {
	who := "User " + printable(a.user, maxEventPartBytes)
	switch a.user {
	case socketUser:
		who = "A caller on the admin socket"
	case access.Anonymous:
		who = "An anonymous caller"
	}
	if a.host != "" {
		who += " at " + a.host
	}
	if a.clientID != "" {
		who += " (client " + printable(strconv.Quote(a.clientID), 2*maxClientIDBytes) + ")"
	}
	return who
}

// CallerName returns a short, printable name for the caller. It is the user, or for an anonymous caller the client id
// and the host, such as "terraform at 10.0.0.7" or "anonymous at 10.0.0.7".
func (a *Authorizer) CallerName(ctx context.Context) string {
	who := actorOf(ctx, a.state())
	if who.user != access.Anonymous {
		return who.user
	}
	name := "anonymous"
	if who.clientID != "" {
		name = printable(who.clientID, maxClientIDBytes)
	}
	return name + " at " + who.host // The name of a user has no spaces, so a client id cannot pass for one.
}

// clip shortens s to at most limit bytes and an ellipsis. It prefers to end after a word, so that no number is cut.
func clip(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	if i := strings.LastIndexByte(s[:limit+1], ' '); i > limit/2 {
		return s[:i] + " [...]"
	}
	return strings.ToValidUTF8(s[:limit], "") + "[...]"
}

// printable clips s, and escapes the characters that a terminal or a page would not show as text.
func printable(s string, limit int) string {
	var b strings.Builder
	for _, r := range clip(s, 2*limit) {
		if r != utf8.RuneError && strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRuneToASCII(r), "'"))
		}
	}
	return clip(b.String(), limit)
}
