package kafka

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// userEntity is the only entity type that can have quotas. A quota on a client id could not be enforced, because
// clients choose their own ids.
const userEntity = "user"

// quotaKeys maps quota kinds to their names in Kafka. Kafka has no quota for requests per second, so request_rate is an
// extension.
var quotaKeys = map[access.QuotaKind]string{
	access.ProduceBytes: "producer_byte_rate", access.ConsumeBytes: "consumer_byte_rate", access.Partitions: "controller_mutation_rate",
	access.Requests: "request_rate",
}

// describeClientQuotas handles DescribeClientQuotas v0-v1 (KIP-546). It returns the quotas of the users that match a
// filter.
//
// Unlike in Kafka, only users have quotas, so a filter for client ids or IP addresses matches nothing.
func (c *requestContext) describeClientQuotas(ctx context.Context, r *kmsg.DescribeClientQuotasRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrDescribeClientQuotasResponse()
	s, err := c.auth.Admin().State(ctx, access.Describe)
	if res.ErrorCode, res.ErrorMessage = securityError(err); res.ErrorCode != 0 {
		return res, nil
	}
	if res.ErrorCode, res.ErrorMessage = checkQuotaFilter(r); res.ErrorCode != 0 {
		return res, nil
	}
	res.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	quotas := slices.DeleteFunc(s.Quotas(), func(q access.Quota) bool { return !matchesQuotaUser(r, q.User) })
	for i, q := range quotas {
		if i == 0 || quotas[i-1].User != q.User {
			entity := kmsg.DescribeClientQuotasResponseEntryEntity{Type: userEntity}
			if q.User != access.DefaultUser {
				entity.Name = &q.User
			}
			res.Entries = append(res.Entries, kmsg.DescribeClientQuotasResponseEntry{Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{entity}})
		}
		entry := &res.Entries[len(res.Entries)-1]
		entry.Values = append(entry.Values, kmsg.DescribeClientQuotasResponseEntryValue{Key: quotaKeys[q.Kind], Value: q.PerSecond})
	}
	return res, nil
}

// checkQuotaFilter returns the error code and message for an invalid filter, or 0 and nil for a valid one.
func checkQuotaFilter(r *kmsg.DescribeClientQuotasRequest) (int16, *string) {
	for _, c := range r.Components {
		switch {
		case c.EntityType == "":
			return securityError(reason.Invalid("entity_type", "must not be empty"))
		case c.EntityType != userEntity && c.EntityType != "client-id" && c.EntityType != "ip":
			return codeUnsupportedVersion, new(fmt.Sprintf("unsupported entity type %.64q: must be user, client-id or ip", c.EntityType))
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny:
			return securityError(reason.Invalid("match_type", "got %d; must be 0 (exact), 1 (default) or 2 (any)", c.MatchType))
		case c.MatchType == kmsg.QuotasMatchTypeExact && c.Match == nil:
			return securityError(reason.Invalid("match", "must not be null for an exact match"))
		}
	}
	return 0, nil
}

func matchesQuotaUser(r *kmsg.DescribeClientQuotasRequest, user string) bool {
	for _, c := range r.Components {
		if c.EntityType != userEntity || c.MatchType == kmsg.QuotasMatchTypeExact && (user == access.DefaultUser || !matchesString(c.Match, user)) ||
			c.MatchType == kmsg.QuotasMatchTypeDefault && user != access.DefaultUser {
			return false
		}
	}
	return len(r.Components) > 0 || !r.Strict
}

// alterClientQuotas handles AlterClientQuotas v0-v1 (KIP-546). Each entry succeeds or fails independently.
//
// Unlike Kafka, it rejects quotas for client ids and IP addresses.
func (c *requestContext) alterClientQuotas(ctx context.Context, r *kmsg.AlterClientQuotasRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrAlterClientQuotasResponse()
	_, authErr := c.auth.Admin().State(ctx, access.Alter)
	for i := range r.Entries {
		var out kmsg.AlterClientQuotasResponseEntry
		for _, e := range r.Entries[i].Entity {
			out.Entity = append(out.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: e.Type, Name: e.Name})
		}
		quotas, err := quotasOf(&r.Entries[i])
		if err = cmp.Or(authErr, err); err == nil && !r.ValidateOnly && len(quotas) > 0 {
			err = c.auth.Admin().SetQuotas(ctx, quotas)
		}
		out.ErrorCode, out.ErrorMessage = securityError(err)
		res.Entries = append(res.Entries, out)
	}
	return res, nil
}

func quotasOf(e *kmsg.AlterClientQuotasRequestEntry) ([]access.Quota, error) {
	if len(e.Entity) != 1 || e.Entity[0].Type != userEntity {
		return nil, reason.Invalid("entity", "must be a single user; quotas for client ids and IP addresses are not supported")
	}
	user := access.DefaultUser
	if name := e.Entity[0].Name; name != nil {
		if user = *name; user == access.DefaultUser {
			return nil, reason.Invalid("entity", "the user name must not be empty")
		}
	}
	var quotas []access.Quota
	for _, op := range e.Ops {
		i := slices.IndexFunc(access.QuotaKinds, func(kind access.QuotaKind) bool { return quotaKeys[kind] == op.Key })
		if i < 0 && op.Remove { // as in Kafka, removing a quota that is not set succeeds
			continue
		}
		if i < 0 {
			return nil, reason.Invalid("key", "got %.64q; must be one of %s", op.Key, slices.Sorted(maps.Values(quotaKeys)))
		}
		q := access.Quota{User: user, Kind: access.QuotaKinds[i]}
		if !op.Remove {
			if q.PerSecond = op.Value; op.Value == 0 {
				return nil, reason.Invalid("value", "must be greater than 0")
			}
		}
		if err := q.Validate(); err != nil {
			return nil, err
		}
		quotas = append(quotas, q)
	}
	return quotas, nil
}
