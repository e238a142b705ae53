package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// api describes one request type: the supported versions, the handler and who may send it.
type api struct {
	min, max int16
	handle   func(*requestContext, context.Context, kmsg.Request) (kmsg.Response, error)
	// advertisedMin is the oldest version that ApiVersions lists. It can be lower than min, but requests below min are
	// still rejected.
	advertisedMin int16
	// advertisedMax is the newest version that ApiVersions lists; see withUnlisted.
	advertisedMax int16
	// level is the feature level that the versions from levelMin on require.
	level    uint32
	levelMin int16
	rules    auth.Method
}

// newAPI returns the table entry for a handler of request type R.
func newAPI[R kmsg.Request](minVersion, maxVersion int16, handle func(*requestContext, context.Context, R) (kmsg.Response, error)) api {
	return api{min: minVersion, max: maxVersion, advertisedMin: minVersion, advertisedMax: maxVersion, handle: func(c *requestContext, ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
		return handle(c, ctx, r.(R)) //nolint:forcetypeassert // kmsg returns this type for the key
	}}
}

// withUnlisted returns an entry that also serves the versions up to maxVersion, without advertising them.
//
// Some clients infer a Kafka release from a single advertised version, or are configured with a release, and then send
// the versions of that release. DescribeLogDirs v5 implies Kafka 4.3, so every request is served up to its version in
// that release. Advertising those versions would change the behavior of the clients that negotiate. For example, their
// writes to a recreated topic would fail with UNKNOWN_TOPIC_ID.
func (a api) withUnlisted(maxVersion int16) api {
	a.max = maxVersion
	return a
}

// needs returns an entry for a request that requires permissions. The listener checks only the caller's credentials,
// because a response reports denials for each resource. The handler, or the operation that it calls, must authorize.
func (a api) needs(permissions ...auth.Permission) api {
	a.rules.Permissions = permissions
	return a
}

// forAnyUser returns an entry for a request that succeeds without permissions, and lists only what the caller may see.
func (a api) forAnyUser() api {
	a.rules.AnyUser = true
	return a
}

// beforeLogin returns an entry for a request that needs no credentials.
func (a api) beforeLogin() api {
	a.rules.AllowAnonymous = true
	return a
}

// withQuota returns an entry for a request to which a quota applies in addition to the request quota.
func (a api) withQuota(quota access.QuotaKind) api {
	a.rules.Quota = quota
	return a
}

// committing returns an entry for a request with which a consumer commits offsets or settles records.
func (a api) committing() api {
	a.rules.Commits = true
	return a
}

// fromLevel returns an entry whose versions from firstVersion on are neither advertised nor served below a feature level.
func (a api) fromLevel(level uint32, firstVersion int16) api {
	a.level, a.levelMin = level, firstVersion
	return a
}

// apiAt returns the entry of a request with the versions of a feature level, and false if the level has none.
func (s *Server) apiAt(key kmsg.Key, level uint32) (api, bool) {
	a, known := s.apis[key]
	if level < a.level {
		a.max = a.levelMin - 1
		a.advertisedMax = min(a.advertisedMax, a.max)
	}
	return a, known && a.min <= a.max
}

// Methods returns the authorization rules of the supported requests, by method name.
func Methods() map[string]auth.Method {
	methods := make(map[string]auth.Method)
	for key, a := range apis() {
		methods[auth.Kafka+key.Name()] = a.rules
	}
	return methods
}

// transactionsEnabled reports whether all nodes of the cluster support transactions, as far as this node knows.
func (s *Server) transactionsEnabled() bool {
	return s.broker.View().FeatureLevel() >= fsm.FeatureLevelTransactions
}
