package clients

import (
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

const someUUID = "3f2b8c1e-9d4a-4E7B-8a55-012345678901"

func TestFold(t *testing.T) {
	for name, want := range map[string]string{
		"":                                    "",
		"producer-17":                         "producer-*",
		"consumer-billing-2-10":               "consumer-billing-*-*",
		"app-" + someUUID + "-Thread-1-txn":   "app-*-Thread-*-txn",
		"app_" + someUUID:                     "app_*",
		"7-eleven":                            "7-eleven",
		"s3-v2-2fa":                           "s3-v2-2fa",
		"a\xff\x1b[2Jé":                       "a?\x1b[2Jé",
		"a-" + strings.Repeat("1", 32<<10):    "a-*",
		strings.Repeat("€", 100):              strings.Repeat("€", 42),
		"a-" + strings.Repeat("1", 200) + "x": "a-*",
	} {
		require.Equal(t, want, Fold(name), "%.64q", name)
	}
}

var (
	uuidPattern   = regexp.MustCompile(`[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}`)
	numberPattern = regexp.MustCompile(`-[0-9]+(-|$)`)
)

func checkFold(t *testing.T, name string) {
	t.Helper()
	folded := Fold(name)
	require.True(t, utf8.ValidString(folded), "%q", name)
	require.LessOrEqual(t, len(folded), maxNameBytes, "%q", name)
	require.Equal(t, name == "", folded == "", "%q", name)
	require.Equal(t, folded, Fold(folded), "a listed name must find its client")
	require.NotRegexp(t, uuidPattern, folded)
	require.NotRegexp(t, numberPattern, folded)
	if len(name) <= maxNameBytes && utf8.ValidString(name) && !uuidPattern.MatchString(name) && !numberPattern.MatchString(name) {
		require.Equal(t, name, folded)
	}
	id := Key{User: name, Name: name, Host: name, Protocol: Kafka, Software: name}.appendID(nil)
	require.LessOrEqual(t, len(id), maxIDBytes)
	require.Equal(t, id, keyOf(string(id)).appendID(nil), "an evicted row must find its key again")
}

func TestFoldRandomNames(t *testing.T) {
	parts := []string{"-", "-", "-", "1", "042", "a", "F", "*", "é", "\xff", "\xe2\x82", "\x00", someUUID, someUUID[:20], someUUID[9:]}
	random := rand.New(rand.NewPCG(1, 2))
	for range 5000 {
		var name strings.Builder
		for range random.IntN(40) {
			name.WriteString(parts[random.IntN(len(parts))])
		}
		checkFold(t, name.String())
	}
}

func FuzzFold(f *testing.F) {
	for _, name := range []string{"producer-1", "a-" + someUUID + "-2-b", "\xff-1\xe2", strings.Repeat("ab-12x", 30)} {
		f.Add(name)
	}
	f.Fuzz(checkFold)
}
