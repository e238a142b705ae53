package access

import (
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// QuotaKind identifies what a quota limits.
type QuotaKind string

// The kinds of quotas.
const (
	ProduceBytes QuotaKind = "produce-bytes"
	ConsumeBytes QuotaKind = "consume-bytes"
	Requests     QuotaKind = "requests"
	Partitions   QuotaKind = "partitions" // limits the rate of partition creation
)

// QuotaKinds lists all kinds of quotas.
var QuotaKinds = []QuotaKind{ProduceBytes, ConsumeBytes, Requests, Partitions}

// DefaultUser is the user name of the default quotas, which apply to users that have none of their own.
const DefaultUser = ""

const minRate, maxRate = 0.001, 1e19 // Kafka's tools use the largest int64 to mean unlimited

// Quota is a rate limit for one user. Each node enforces it separately.
type Quota struct {
	User      string
	Kind      QuotaKind
	PerSecond float64
}

// Proto converts the quota to its form in a metadata command.
func (q Quota) Proto() *metav1.Quota {
	return &metav1.Quota{User: q.User, Kind: string(q.Kind), PerSecond: q.PerSecond}
}

// Validate checks a quota. A rate of 0 is valid and removes the quota.
func (q Quota) Validate() error {
	if err := ValidateUser(q.User); err != nil && q.User != DefaultUser && q.User != Anonymous {
		return err
	}
	if inRange := q.PerSecond >= minRate && q.PerSecond <= maxRate; !inRange && q.PerSecond != 0 {
		return reason.Invalid("per_second", "got %g; must be between %g and %g", q.PerSecond, minRate, maxRate)
	}
	return oneOf("kind", q.Kind, QuotaKinds)
}

// HasQuotas reports whether any quota is set.
func (s *State) HasQuotas() bool { return s.quotas.Len() > 0 }

// Rate returns the per-second limit of a user's own quota, or 0 if the user has none. It ignores the default quotas.
func (s *State) Rate(user string, kind QuotaKind) float64 {
	rates, _ := s.quotas.Get(user)
	return rates[kind]
}

// Quotas returns all quotas, sorted by user and kind.
func (s *State) Quotas() []Quota {
	var all []Quota
	for user, rates := range s.quotas.All() {
		for _, kind := range slices.Sorted(maps.Keys(rates)) {
			all = append(all, Quota{user, kind, rates[kind]})
		}
	}
	return all
}

func (s *State) setQuotas(c *metav1.ChangeAccess) error {
	for _, set := range c.GetSetQuotas() {
		q := Quota{set.GetUser(), QuotaKind(set.GetKind()), set.GetPerSecond()}
		if err := q.Validate(); err != nil {
			return err
		}
		old, _ := s.quotas.Get(q.User)
		rates := maps.Collect(maps.All(old))
		if rates[q.Kind] = q.PerSecond; q.PerSecond == 0 {
			delete(rates, q.Kind)
		}
		if s.quotas = s.quotas.Set(q.User, rates); len(rates) == 0 {
			s.quotas = s.quotas.Delete(q.User)
		}
	}
	if s.quotas.Len() > maxUsers {
		return reason.Invalid("quotas", "at most %d users can have quotas", maxUsers)
	}
	return nil
}
