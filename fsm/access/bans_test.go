package access

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

func deleteAndBan(name string) *metav1.ChangeAccess {
	return &metav1.ChangeAccess{DeleteUsers: []string{name}, BanUsers: []string{name}}
}

func TestBanLastsUntilTheUserIsCreatedAgain(t *testing.T) {
	before := apply(t, New(), withAlice())
	require.False(t, apply(t, before, &metav1.ChangeAccess{DeleteUsers: []string{"alice"}}).Banned("alice"), "an entry of an earlier release")
	s := apply(t, apply(t, before, deleteAndBan("alice")), deleteAndBan("alice"))
	require.True(t, s.Banned("alice"))
	require.Equal(t, 1, s.NumUsers())
	require.False(t, apply(t, s, withAlice()).Banned("alice"))
	require.True(t, s.Banned("alice"), "a state is immutable")
}

func TestBackupKeepsTheNewestBansInOrder(t *testing.T) {
	full := &metav1.ChangeAccess{}
	for i := range maxBans {
		full.BanUsers = append(full.BanUsers, fmt.Sprint(maxBans-i))
	}
	s := New()
	for _, c := range apply(t, New(), full).WithoutPasswords().Changes() {
		s = apply(t, s, c)
	}
	next := apply(t, s, deleteAndBan("bob"))
	require.False(t, next.Banned(full.GetBanUsers()[0]))
	require.True(t, next.Banned(full.GetBanUsers()[1]))
	require.True(t, next.Banned("bob"))
	require.Equal(t, full.GetBanUsers(), s.Changes()[0].GetBanUsers(), "a state is immutable")
}
