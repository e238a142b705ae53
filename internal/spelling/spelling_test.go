package spelling

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClosest(t *testing.T) {
	known := strings.Fields("addr key max partition partitions tls-ca tls-cert token-file")
	for typed, want := range map[string]string{
		"adr": "addr", "adrd": "addr", "ADDR": "addr", "address": "addr", "token": "token-file", "token_file": "token-file",
		"partiton": "partition", "tls": "tls-ca tls-cert", "frob": "", "x": "", "": "", "yes": "",
	} {
		require.Equal(t, want, strings.Join(Closest(typed, known), " "), typed)
	}
}

func TestClosestIgnoresTheCaseOfKnownNames(t *testing.T) {
	require.Equal(t, []string{"ORDERS"}, Closest("ORDRS", []string{"ORDERS", "OTHERS-1"}))
}

// definedDistance is the recursive definition of the edit distance.
func definedDistance(a, b string) int {
	if a == "" || b == "" {
		return len(a) + len(b)
	}
	replaced := definedDistance(a[1:], b[1:])
	if a[0] != b[0] {
		replaced++
	}
	return min(replaced, definedDistance(a[1:], b)+1, definedDistance(a, b[1:])+1)
}

func TestDistanceMatchesItsDefinition(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	word := func() string {
		letters := make([]byte, random.IntN(7))
		for i := range letters {
			letters[i] = "abc"[random.IntN(3)]
		}
		return string(letters)
	}
	for range 2000 {
		a, b, limit := word(), word(), random.IntN(4)
		want := definedDistance(a, b)
		require.Equal(t, want, Distance(a, b), "%q %q", a, b)
		require.Equal(t, min(want, limit+1), min(limitedDistance(a, b, limit), limit+1), "%q %q %d", a, b, limit)
	}
}
