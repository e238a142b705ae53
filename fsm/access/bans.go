package access

import (
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

// maxBans limits the names of deleted users that the state remembers. All of them fit into one snapshot item.
const maxBans = 10_000

// bans holds the names of deleted users. A certificate or a JWT is valid without a user, so it would otherwise get the
// permissions of all users. bans is immutable.
type bans struct {
	oldestFirst []string
	names       persistent.Map[string, struct{}]
}

func (b bans) has(name string) bool {
	_, ok := b.names.Get(name)
	return ok
}

func (b bans) without(name string) bans {
	if !b.has(name) {
		return b
	}
	return bans{without(b.oldestFirst, name), b.names.Delete(name)}
}

// Banned reports whether a user with this name was deleted and has not been created again.
func (s *State) Banned(name string) bool { return s.bans.has(name) }

func (s *State) banUsers(c *metav1.ChangeAccess) error {
	b := bans{slices.Clip(s.bans.oldestFirst), s.bans.names}
	for _, name := range c.GetBanUsers() {
		if err := ValidateUser(name); err != nil {
			return err
		}
		if _, exists := s.User(name); exists || b.has(name) {
			continue
		}
		if len(b.oldestFirst) == maxBans {
			b = bans{b.oldestFirst[1:], b.names.Delete(b.oldestFirst[0])}
		}
		b = bans{append(b.oldestFirst, name), b.names.Set(name, struct{}{})}
	}
	s.bans = b
	return nil
}
