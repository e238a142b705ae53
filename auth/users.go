package auth

import (
	"context"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth/handover"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	minPasswordBytes, maxPasswordBytes = 8, 1024
	maxTokenLifetime                   = 100 * 365 * 24 * time.Hour
	// maxRemovedNameBytes limits the resource names of the ACLs that one command removes with a user.
	maxRemovedNameBytes = 1 << 20
)

func newUser(name string, admin bool) []*metav1.PutUser {
	u := &metav1.PutUser{Name: name, CreatedMs: time.Now().UnixMilli()}
	if admin {
		u.Admin = &admin
	}
	return []*metav1.PutUser{u}
}

// CreateUser creates a user without credentials.
func (m Admin) CreateUser(ctx context.Context, name string, admin bool) error {
	return m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		if _, exists := s.User(name); exists {
			return reason.New(reason.UserExists, "user %q already exists", name)
		}
		c.PutUsers = newUser(name, admin)
		if m.a.cfg.Metadata.View().FeatureLevel() >= fsm.FeatureLevelSafeguards { // An older node would ignore the id and diverge.
			c.PutUsers[0].CreationId = rand.Uint64() | 1
		}
		return nil
	})
}

// AlterUser changes a user's admin and disabled flags. A nil argument leaves its flag unchanged.
func (m Admin) AlterUser(ctx context.Context, name string, admin, disabled *bool) error {
	return m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		if _, exists := s.User(name); !exists {
			return reason.New(reason.UserNotFound, "%s; create the user first, even if it authenticates with a certificate", access.UserNotFound(name))
		}
		c.PutUsers = []*metav1.PutUser{{Name: name, Admin: admin, Disabled: disabled}}
		return nil
	})
}

// DeleteUser deletes a user with its credentials, quotas and allow ACLs, and bans its name until it is created again.
// Deny ACLs stay, and so do those that a mirror would restore.
//
// If the ACLs exceed one command, the user goes with the last of them, so that a failed request can be repeated.
func (m Admin) DeleteUser(ctx context.Context, name string) error {
	for done := false; !done; {
		err := m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
			view := m.a.cfg.Metadata.View()
			deletion, err := planDeletion(s, view.FeatureLevel(), name)
			if err != nil {
				return err
			}
			grants := slices.DeleteFunc(slices.Clone(s.ACLs()), func(a access.ACL) bool { return a.User != name || a.Deny })
			grants = handover.Removable(view, grants)
			n := 0
			for size := 0; n < min(len(grants), maxChanges) && size < maxRemovedNameBytes; n++ {
				size += len(grants[n].Name)
			}
			if done = n == len(grants); done {
				proto.Merge(c, deletion)
			}
			c.RemoveAcls = access.ACLsToProto(grants[:n])
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// planDeletion returns the change that deletes a user, or the reason why the cluster would reject it.
func planDeletion(s *access.State, level uint32, name string) (*metav1.ChangeAccess, error) {
	c := &metav1.ChangeAccess{DeleteUsers: []string{name}}
	switch u, exists := s.User(name); {
	case !exists:
		return nil, access.UserNotFound(name)
	case level >= fsm.FeatureLevelSafeDefaults:
		c.BanUsers = c.DeleteUsers
	case u.Disabled: // An older node would ignore the ban, and accept the user's certificate again.
		return nil, fsm.LevelTooLow("the deletion of a disabled user", fsm.FeatureLevelSafeDefaults, level)
	}
	_, err := s.Apply(c)
	return c, err
}

// NewPassword returns a random password that never needs quoting or escaping.
func NewPassword() string { return hex.EncodeToString(randomBytes(16)) }

// SetPassword sets a user's password for all SASL mechanisms. Connections that are already authenticated stay open.
func (m Admin) SetPassword(ctx context.Context, user, password string) error {
	return m.change(ctx, func(_ *access.State, c *metav1.ChangeAccess) (err error) {
		c.SetScram, err = passwordKeys(user, password)
		return err
	})
}

func passwordKeys(user, password string) ([]*metav1.ScramKeys, error) {
	if len(password) < minPasswordBytes || len(password) > maxPasswordBytes || strings.ContainsFunc(password, unicode.IsControl) {
		return nil, reason.Invalid("password", "must be a single line of %d to %d bytes", minPasswordBytes, maxPasswordBytes)
	}
	var all []*metav1.ScramKeys
	for _, mechanism := range []string{access.ScramSHA256, access.ScramSHA512} {
		keys, err := deriveKeys(user, password, mechanism, randomBytes(saltBytes), access.MinIterations)
		if err != nil {
			return nil, err
		}
		all = append(all, keys)
	}
	return all, nil
}

// ChangeScram atomically deletes and sets a user's passwords for individual mechanisms. Like Kafka, it creates the user
// if needed.
func (m Admin) ChangeScram(ctx context.Context, user string, remove []string, set []SaltedPassword) error {
	return m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		u, exists := s.User(user)
		if !exists {
			c.PutUsers = newUser(user, false)
		}
		for _, mechanism := range remove {
			if u.ScramKeys(mechanism) == nil {
				return reason.New(reason.UserNotFound, "user %.128q does not exist or has no %s password", user, mechanism)
			}
			c.SetScram = append(c.SetScram, &metav1.ScramKeys{User: user, Mechanism: mechanism})
		}
		for _, p := range set {
			if len(p.Salt) == 0 || len(p.Salted) == 0 {
				return reason.Invalid("salt", "both the salt and the salted password must be set")
			}
			c.SetScram = append(c.SetScram, p.keys(user))
		}
		return nil
	})
}

// CreateToken creates a token for a user and deletes the user's expired tokens. If validForMs is 0, the token never
// expires.
func (m Admin) CreateToken(ctx context.Context, user, label string, validForMs int64) (secret string, t *metav1.Token, err error) {
	secret = newToken()
	t = storedToken(secret, user, label)
	return secret, t, m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		if validForMs < 0 || validForMs > maxTokenLifetime.Milliseconds() {
			return reason.Invalid("valid_for_ms", "got %d; must be between 0 and 100 years", validForMs)
		}
		if validForMs > 0 {
			t.ExpiresMs = t.GetCreatedMs() + validForMs
		}
		u, _ := s.User(user)
		for _, old := range u.Tokens {
			if old.GetExpiresMs() != 0 && old.GetExpiresMs() <= t.GetCreatedMs() {
				c.DeleteTokens = append(c.DeleteTokens, old.GetId())
			}
		}
		c.AddTokens = []*metav1.Token{t}
		return nil
	})
}

// DeleteToken deletes a token, given either its id or the whole token.
func (m Admin) DeleteToken(ctx context.Context, id string) error {
	id = hashToken(id).id
	return m.change(ctx, func(s *access.State, c *metav1.ChangeAccess) error {
		if _, exists := s.Token(id); !exists {
			return reason.New(reason.TokenNotFound, "token %.16q does not exist", id)
		}
		c.DeleteTokens = []string{id}
		return nil
	})
}
