package httpapi

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/streamhouse/streamhouse/internal/precondition"
)

// guard is a query parameter with which a request says which object it means by a name. It is not a header, because
// an older node rejects an unknown parameter, but would ignore a header and change the wrong object.
type guard struct {
	param string
	kind  precondition.Kind
	// field names the value that the parameter takes, for the OpenAPI document.
	field string
	// name returns the name of the object, from the request or its decoded input.
	name func(r *http.Request, input any) string
}

func inPath(param string) func(*http.Request, any) string {
	return func(r *http.Request, _ any) string { return r.PathValue(param) }
}

func topicInBody[I any](field string, name func(*I) string) guard {
	return guard{"if_id", precondition.Topic, field, func(_ *http.Request, input any) string { return name(input.(*I)) }}
}

var (
	topicGuard   = guard{"if_id", precondition.Topic, "topic's uuid", inPath("topic")}
	mirrorGuard  = guard{"if_id", precondition.Mirror, "mirror's id", inPath("mirror")}
	userGuard    = guard{"if_id", precondition.User, "user's id", inPath("user")}
	nodeGuard    = guard{"if_id", precondition.Node, "node's membership_id", inPath("node")}
	groupGuard   = guard{"if_revision", precondition.Group, "group's revision", inPath("group")}
	queueGuard   = guard{"if_revision", precondition.Queue, "queue's revision", inPath("queue")}
	subjectGuard = guard{"if_revision", precondition.Subject, "subject's revision", func(r *http.Request, _ any) string {
		return r.URL.Query().Get("subject")
	}}
)

// guards lists the guards by the ID of their route. The route's operation enforces them; see package precondition.
var guards = map[string][]guard{
	"AlterTopic": {topicGuard}, "AlterTopicConfigs": {topicGuard}, "DeleteTopic": {topicGuard}, "ProduceRecords": {topicGuard},
	"TrimTopic": {topicGuard},
	"UndeleteTopic": {topicInBody("uuid of the topic to replace", func(in *undeleteTopicInput) string {
		return cmp.Or(in.Body.NewName, in.Topic)
	})},
	"MovePartitions": {topicInBody(topicGuard.field, func(in *movePartitionsInput) string { return in.Body.Topic })},
	"PinPartitions":  {topicInBody(topicGuard.field, func(in *pinPartitionsInput) string { return in.Body.Topic })},

	"CommitOffsets": {groupGuard, topicGuard}, "DeleteGroup": {groupGuard}, "UndoGroup": {groupGuard},
	"AlterQueue": {queueGuard}, "DeleteQueue": {queueGuard}, "ResetQueue": {queueGuard}, "RedriveQueue": {queueGuard},
	"AlterSubject": {subjectGuard}, "DeleteSubject": {subjectGuard}, "RegisterSchema": {subjectGuard},
	"AlterUser": {userGuard}, "DeleteUser": {userGuard}, "SetPassword": {userGuard}, "CreateToken": {userGuard},

	"AlterMirror": {mirrorGuard}, "PauseMirror": {mirrorGuard}, "ResumeMirror": {mirrorGuard}, "ResetMirror": {mirrorGuard},
	"PromoteMirror": {mirrorGuard}, "DeleteMirror": {mirrorGuard},

	"DrainNode": {nodeGuard}, "UndrainNode": {nodeGuard}, "CordonNode": {nodeGuard}, "UncordonNode": {nodeGuard},
	"DecommissionNode": {nodeGuard},
}

// guardParams documents the guards of a route.
func guardParams(routeID string) (params []*huma.Param) {
	for _, g := range guards[routeID] {
		params = append(params, &huma.Param{
			Name: g.param, In: "query", Schema: &huma.Schema{Type: huma.TypeString},
			Description: "The " + g.field + ". If it is different now, the request fails with PRECONDITION_FAILED and changes nothing.",
		})
	}
	return params
}

// withoutGuards returns u without the guards of a route, which are not fields of its input.
func withoutGuards(u *url.URL, routeID string) *url.URL {
	if len(guards[routeID]) == 0 || u.RawQuery == "" {
		return u
	}
	query := u.Query()
	for _, g := range guards[routeID] {
		query.Del(g.param)
	}
	u = new(*u)
	u.RawQuery = query.Encode()
	return u
}

// withPreconditions adds the guards that a request sets to its context.
func withPreconditions(ctx context.Context, routeID string, r *http.Request, input any) context.Context {
	for _, g := range guards[routeID] {
		id := r.URL.Query().Get(g.param)
		if g.kind == precondition.Topic {
			id = strings.ToLower(id) // Some tools print a UUID in upper case.
		}
		if id != "" {
			ctx = precondition.With(ctx, g.kind, g.name(r, input), id) //nolint:fatcontext // a route has at most a few guards
		}
	}
	return ctx
}
