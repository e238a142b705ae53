package auth

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const alicePassword = "correct horse battery"

var tlsCaller = Caller{encrypted: true}

func (f *fixture) remembers(c Caller, user, password string) bool {
	_, decided := f.TryBasic(c, user, password)
	return decided
}

func TestBasicLoginIsRememberedUntilTheUserChanges(t *testing.T) {
	for name, change := range map[string]func(*fixture) error{
		"new password": func(f *fixture) error { return f.Admin().SetPassword(f.root(), "alice", alicePassword+"!") },
		"disabled":     func(f *fixture) error { return f.Admin().AlterUser(f.root(), "alice", nil, new(true)) },
		"deleted":      func(f *fixture) error { return f.Admin().DeleteUser(f.root(), "alice") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			require.NoError(t, f.Admin().SetPassword(f.root(), "alice", alicePassword))
			require.False(t, f.remembers(tlsCaller, "alice", alicePassword))
			_, err := f.CheckBasic(f.as(tlsCaller), "alice", alicePassword)
			require.NoError(t, err)
			c, decided := f.TryBasic(tlsCaller, "alice", alicePassword)
			require.True(t, decided)
			require.Equal(t, reason.None, f.write(c))
			require.False(t, f.remembers(Caller{}, "alice", alicePassword), "without TLS")
			require.False(t, f.remembers(tlsCaller, "alic", "e"+alicePassword))

			require.NoError(t, change(f))
			require.False(t, f.remembers(tlsCaller, "alice", alicePassword))
			_, err = f.CheckBasic(f.as(tlsCaller), "alice", alicePassword)
			require.Equal(t, reason.Unauthenticated, reason.Of(err).Reason)
		})
	}
}

func TestBasicLoginEndsWithItsToken(t *testing.T) {
	f := newFixture(t)
	token := f.token("alice")
	_, err := f.CheckBasic(f.as(tlsCaller), "alice", token)
	require.NoError(t, err)
	require.True(t, f.remembers(tlsCaller, "alice", token))
	require.NoError(t, f.Admin().DeleteToken(f.root(), token))
	require.False(t, f.remembers(tlsCaller, "alice", token))
}

func TestFailedBasicLoginIsDelayedAndAudited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		started := time.Now()
		_, err := f.CheckBasic(f.as(tlsCaller), "alice", "a guess")
		require.ErrorIs(t, err, errWrongPassword)
		require.Equal(t, failedLoginDelay, time.Since(started))
		require.Contains(t, f.log.String(), "user=alice")
		require.NotContains(t, f.log.String(), "a guess")
		require.False(t, f.remembers(tlsCaller, "alice", "a guess"))

		require.NoError(t, f.Admin().SetMode(f.root(), access.Observe))
		c, err := f.CheckBasic(f.as(tlsCaller), "alice", "a guess")
		require.NoError(t, err, "mode observe rejects nothing")
		require.Equal(t, tlsCaller, c)
	})
}

func TestBasicLoginsAreLimited(t *testing.T) {
	logins := &newFixture(t).basicLogins
	for i := range maxBasicLogins + 10 {
		logins.add(logins.keyOf("alice", strconv.Itoa(i)), Credentials{})
	}
	require.Len(t, logins.all, maxBasicLogins)
}
