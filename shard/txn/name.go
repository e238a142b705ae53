package txn

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Producer is a producer id with an epoch.
type Producer struct {
	ID    int64
	Epoch int16
}

// NoProducer stands for a missing Producer.
var NoProducer = Producer{ID: -1, Epoch: -1}

// Name identifies a transaction of a transactional id. A client of Kafka's first protocol version keeps its epoch from
// one transaction to the next, so the coordinator also numbers the transactions within an epoch.
type Name struct {
	Producer Producer
	Number   int32
}

// AnyNumber is the Number of a request whose client does not know the number of its transaction.
const AnyNumber = -1

// Compare orders two names with the same producer id, oldest first.
func (n Name) Compare(other Name) int {
	return cmp.Or(cmp.Compare(n.Producer.Epoch, other.Producer.Epoch), cmp.Compare(n.Number, other.Number))
}

// Ref identifies a transaction in the cluster. Every message about a transaction carries the whole Ref, so that a late
// message cannot affect a later transaction.
type Ref struct {
	// ID is the transactional id.
	ID string
	Name
}

// Participants are the partitions and consumer groups that a transaction writes to. Both lists are sorted and have no
// duplicates. They are never modified, so copies may share them.
type Participants struct {
	Partitions []uint64
	Groups     []string
}

// NewParticipants returns the participants with the given partition ids and group names, which may be in any order.
func NewParticipants(partitions []uint64, groups []string) Participants {
	return Participants{}.Union(Participants{Partitions: partitions, Groups: groups})
}

// Len returns the number of participants.
func (p Participants) Len() int { return len(p.Partitions) + len(p.Groups) }

// Union returns the participants that are in p or in other.
func (p Participants) Union(other Participants) Participants {
	return Participants{Partitions: union(p.Partitions, other.Partitions), Groups: union(p.Groups, other.Groups)}
}

// Without returns the participants of p that are not in other.
func (p Participants) Without(other Participants) Participants {
	return Participants{Partitions: without(p.Partitions, other.Partitions), Groups: without(p.Groups, other.Groups)}
}

func (p Participants) sizeBytes() int {
	n := 8 * len(p.Partitions)
	for _, name := range p.Groups {
		n += len(name)
	}
	return n
}

func (p Participants) contains(other Participants) bool { return other.Without(p).Len() == 0 }

func (p Participants) overlaps(other Participants) bool { return other.Without(p).Len() < other.Len() }

func union[T cmp.Ordered](a, b []T) []T {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func without[T cmp.Ordered](a, sorted []T) (rest []T) {
	for _, v := range a {
		if _, found := slices.BinarySearch(sorted, v); !found {
			rest = append(rest, v)
		}
	}
	return rest
}

// Marker tells participants the outcome of a transaction.
type Marker struct {
	Ref
	Commit bool
	Participants
}

const (
	// MaxIDBytes limits the length of a transactional id. It is the longest string in Kafka's protocol.
	MaxIDBytes = 1<<15 - 1
	// ShortIDBytes is the length up to which an id has a Weight of 1. Longer ids require fsm.FeatureLevelSafeguards.
	ShortIDBytes = 1024
)

// Weight returns how many times something that stores a transactional id counts toward a limit. A limit on a number of
// ids, fences or open parts thus also limits their bytes.
func Weight(id string) int { return 1 + (len(id)-1)/ShortIDBytes }

// ValidateID checks a transactional id.
func ValidateID(id string) error {
	switch {
	case id == "" || len(id) > MaxIDBytes:
		return fmt.Errorf("got %d bytes; must be between 1 and %d", len(id), MaxIDBytes)
	case !utf8.ValidString(id):
		return fmt.Errorf("%.64q is not valid UTF-8", id)
	}
	return nil
}

// A generated id consists of generatedPrefix, the name of a consumer group, a slash and a random suffix.
const generatedPrefix = "streamhouse.group/"

// GenerateID returns a new transactional id that has the same coordinator as the consumer group. One entry can
// therefore decide a transaction and store its offsets.
func GenerateID(group string) string { return generatedPrefix + group + "/" + rand.Text() }

// GroupOf returns the consumer group for which an id was generated. It returns false for any other id.
func GroupOf(id string) (group string, ok bool) {
	rest, ok := strings.CutPrefix(id, generatedPrefix)
	if end := strings.LastIndexByte(rest, '/'); ok && end > 0 {
		return rest[:end], true
	}
	return "", false
}

// RoutingKey returns the name whose hash selects the coordinator of a transactional id; see fsm.View.GroupShard.
func RoutingKey(id string) string {
	if group, ok := GroupOf(id); ok {
		return group
	}
	return id
}
