package auth

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// tokenPrefix lets log filters and secret scanners recognize a token. The full format is sht_ID_SECRET.
const tokenPrefix = "sht_"

var tokenFormat = regexp.MustCompile(`^` + tokenPrefix + `[0-9a-f]{16}_[A-Za-z0-9_-]{43,128}$`)

// hashedToken is a token that a caller presented. The secret of a StreamHouse token has 256 random bits, so a fast hash
// is sufficient.
type hashedToken struct {
	id  string
	sum [sha256.Size]byte
	// jwt is the raw token if it looks like a JWT. claims is set once the JWT has been verified.
	jwt    string
	claims atomic.Pointer[claims]
}

func newToken() string {
	return tokenPrefix + hex.EncodeToString(randomBytes(8)) + "_" + base64.RawURLEncoding.EncodeToString(randomBytes(32))
}

func hashToken(token string) *hashedToken {
	id, _, _ := strings.Cut(strings.TrimPrefix(token, tokenPrefix), "_")
	t := &hashedToken{id: id, sum: sha256.Sum256([]byte(token))}
	if strings.Count(token, ".") == 2 {
		t.jwt = token
	}
	return t
}

// owner returns the token's user and expiry time. The user is access.Anonymous if the token is unknown or invalid. The
// time is zero if the token never expires.
func (t *hashedToken) owner(s *access.State) (user string, expires time.Time, err error) {
	if c := t.claims.Load(); c != nil {
		return cmp.Or(c.user, access.Anonymous), c.expires, c.err
	}
	stored, _ := s.Token(t.id)
	if subtle.ConstantTimeCompare(stored.GetSha256(), t.sum[:]) != 1 {
		return access.Anonymous, expires, unauthenticated("unknown token; it is mistyped, was deleted, or belongs to another cluster")
	}
	if ms := stored.GetExpiresMs(); ms != 0 {
		expires = time.UnixMilli(ms)
	}
	return stored.GetUser(), expires, nil
}

// storedToken returns a token in the form that the metadata stores.
func storedToken(token, user, label string) *metav1.Token {
	h := hashToken(token)
	return &metav1.Token{Id: h.id, User: user, Sha256: h.sum[:], Label: label, CreatedMs: clustertime.Now().UnixMilli()}
}

func randomBytes(bytes int) []byte {
	b := make([]byte, bytes)
	_, _ = rand.Read(b) // rand.Read never fails
	return b
}
