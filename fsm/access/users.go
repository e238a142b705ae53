package access

import (
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"iter"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// Anonymous is the user name of unauthenticated callers.
	Anonymous = "ANONYMOUS"

	// ScramSHA256 is the name of the SCRAM mechanism that uses SHA-256.
	ScramSHA256 = "SCRAM-SHA-256"
	// ScramSHA512 is the name of the SCRAM mechanism that uses SHA-512.
	ScramSHA512 = "SCRAM-SHA-512"
	// MinIterations is the minimum iteration count of SCRAM keys, as in Kafka.
	MinIterations = 4096
	maxIterations = 16384

	maxUsers     = 10_000
	maxTokens    = 100 // per user
	maxTextBytes = 128 // limits user names, token labels and salts
)

var scramKeyBytes = map[string]int{ScramSHA256: sha256.Size, ScramSHA512: sha512.Size}

// User holds a user's name, status and credentials. A client that authenticates with a certificate needs a User only to
// be marked as an administrator or as disabled.
type User struct {
	Name            string
	Admin, Disabled bool
	CreatedMs       int64
	// creationID tells a retry of the user's creation from another request to create it. It may be 0.
	creationID uint64
	// Scram and Tokens must not be modified.
	Scram  []*metav1.ScramKeys
	Tokens []*metav1.Token
}

// ID tells the user from an earlier one of the same name. Apply compares it, so its form must never change.
func (u *User) ID() string { return fmt.Sprintf("%x-%x", u.CreatedMs, u.creationID) }

// ScramKeys returns the user's keys for a mechanism, or nil if there are none.
func (u *User) ScramKeys(mechanism string) *metav1.ScramKeys {
	for _, keys := range u.Scram {
		if keys.GetMechanism() == mechanism {
			return keys
		}
	}
	return nil
}

// ValidateUser checks the name of a user.
func ValidateUser(name string) error {
	switch {
	case name == Anonymous:
		return reason.Invalid("user", "%s is reserved for unauthenticated clients", name)
	case !isName(name, maxTextBytes, "._@-"):
		return reason.Invalid("user", "%.64q must have 1 to %d ASCII letters, digits, periods, underscores, hyphens or at signs", name, maxTextBytes)
	}
	return nil
}

// isName reports whether s is 1 to maxBytes long and contains only letters, digits and the given symbols.
func isName(s string, maxBytes int, symbols string) bool {
	return s != "" && len(s) <= maxBytes && !strings.ContainsFunc(s, func(c rune) bool {
		return (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && !strings.ContainsRune(symbols, c)
	})
}

// UserNotFound returns the error for a user that does not exist.
func UserNotFound(name string) error {
	return reason.New(reason.UserNotFound, "user %.128q does not exist", name)
}

// User returns a user by name.
func (s *State) User(name string) (User, bool) {
	if u, ok := s.users.Get(name); ok {
		return *u, true
	}
	return User{}, false
}

// Users returns all users, sorted by name.
func (s *State) Users() iter.Seq[User] {
	return func(yield func(User) bool) {
		for _, u := range s.users.All() {
			if !yield(*u) {
				return
			}
		}
	}
}

// NumUsers returns the number of users.
func (s *State) NumUsers() int { return s.users.Len() }

// HasAdmin reports whether there is an administrator that is not disabled.
func (s *State) HasAdmin() bool { return s.admins > 0 }

// Token returns a token by its id.
func (s *State) Token(id string) (*metav1.Token, bool) { return s.tokens.Get(id) }

func (s *State) countAdmin(u *User, delta int) {
	if u.Admin && !u.Disabled {
		s.admins += delta
	}
}

func (s *State) putUsers(c *metav1.ChangeAccess) error {
	for _, put := range c.GetPutUsers() {
		if err := ValidateUser(put.GetName()); err != nil {
			return err
		}
		u, ok := s.User(put.GetName())
		switch {
		case ok && put.GetCreationId() != 0 && put.GetCreationId() != u.creationID:
			return reason.New(reason.UserExists, "user %q already exists", u.Name)
		case ok:
		case put.GetCreatedMs() == 0:
			return UserNotFound(put.GetName())
		case s.users.Len() >= maxUsers:
			return reason.Invalid("user", "the cluster has reached the limit of %d users", maxUsers)
		default:
			u = User{Name: put.GetName(), CreatedMs: put.GetCreatedMs(), creationID: put.GetCreationId()}
			s.bans = s.bans.without(u.Name)
		}
		s.countAdmin(&u, -1)
		if put.Admin != nil {
			u.Admin = put.GetAdmin()
		}
		if put.Disabled != nil {
			u.Disabled = put.GetDisabled()
		}
		s.countAdmin(&u, 1)
		s.users = s.users.Set(u.Name, &u)
	}
	return nil
}

func (s *State) deleteUsers(c *metav1.ChangeAccess) error {
	for _, name := range c.GetDeleteUsers() {
		u, ok := s.User(name)
		if !ok {
			continue
		}
		for _, t := range u.Tokens {
			s.tokens = s.tokens.Delete(t.GetId())
		}
		s.countAdmin(&u, -1)
		s.users, s.quotas = s.users.Delete(name), s.quotas.Delete(name)
	}
	return nil
}

func (s *State) setScram(c *metav1.ChangeAccess) error {
	for _, keys := range c.GetSetScram() {
		u, ok := s.User(keys.GetUser())
		if !ok {
			return UserNotFound(keys.GetUser())
		}
		u.Scram = without(u.Scram, u.ScramKeys(keys.GetMechanism()))
		if len(keys.GetSalt()) > 0 {
			if err := validateScram(keys); err != nil {
				return err
			}
			u.Scram = append(u.Scram, keys)
		}
		s.users = s.users.Set(u.Name, &u)
	}
	return nil
}

func validateScram(keys *metav1.ScramKeys) error {
	switch size, known := scramKeyBytes[keys.GetMechanism()]; {
	case !known || len(keys.GetStoredKey()) != size || len(keys.GetServerKey()) != size:
		return reason.Invalid("mechanism", "the keys must be valid for %s or %s", ScramSHA256, ScramSHA512)
	case keys.GetIterations() < MinIterations || keys.GetIterations() > maxIterations:
		return reason.Invalid("iterations", "got %d; must be between %d and %d", keys.GetIterations(), MinIterations, maxIterations)
	case len(keys.GetSalt()) > maxTextBytes:
		return reason.Invalid("salt", "got %d bytes; the limit is %d", len(keys.GetSalt()), maxTextBytes)
	}
	return nil
}

func (s *State) changeTokens(c *metav1.ChangeAccess) error {
	for _, id := range c.GetDeleteTokens() {
		s.deleteToken(id)
	}
	for _, t := range c.GetAddTokens() {
		s.deleteToken(t.GetId()) // in case this change is a retry
		u, ok := s.User(t.GetUser())
		switch {
		case !ok:
			return UserNotFound(t.GetUser())
		case !isName(t.GetId(), maxTextBytes, "") || len(t.GetSha256()) != sha256.Size:
			return reason.Invalid("token", "the id or the hash is malformed")
		case len(t.GetLabel()) > maxTextBytes:
			return reason.Invalid("label", "got %d bytes; the limit is %d", len(t.GetLabel()), maxTextBytes)
		case len(u.Tokens) >= maxTokens:
			return reason.Invalid("user", "%s has reached the limit of %d tokens; delete one first", u.Name, maxTokens)
		}
		u.Tokens = append(slices.Clip(u.Tokens), t)
		s.users, s.tokens = s.users.Set(u.Name, &u), s.tokens.Set(t.GetId(), t)
	}
	return nil
}

func (s *State) deleteToken(id string) {
	if t, ok := s.Token(id); ok {
		u, _ := s.User(t.GetUser())
		u.Tokens = without(u.Tokens, t)
		s.users, s.tokens = s.users.Set(u.Name, &u), s.tokens.Delete(id)
	}
}

// without returns a copy of list with item removed.
func without[T comparable](list []T, item T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return x == item })
}
