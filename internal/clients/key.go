package clients

import (
	"cmp"
	"strings"
	"unicode/utf8"
)

// Protocol is the protocol that a client speaks.
type Protocol string

// The protocols.
const (
	Kafka Protocol = "kafka"
	GRPC  Protocol = "grpc"
	HTTP  Protocol = "http"
)

// The names of the rows that do not stand for one client.
const (
	// Other names the clients that did not fit into the table.
	Other = "(other)"
	// FailedLogins names the callers whose credentials were rejected.
	FailedLogins = "(failed logins)"
	// Unnamed names the clients that report neither an id nor their software.
	Unnamed = "(unnamed)"
)

const (
	maxNameBytes     = 128 // also the limit of a user's name
	maxSoftwareBytes = 64
	maxHostBytes     = 48
	maxIDBytes       = 2*maxNameBytes + maxSoftwareBytes + maxHostBytes + 16

	// separator joins the fields of an id. It does not occur in valid UTF-8.
	separator = "\xff"
	uuidShape = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
)

// Key identifies a row. Its strings may have any length and content, and the table keeps no reference to them.
type Key struct {
	User string
	// Name is the client id. If it is empty, the client is listed under its software.
	Name string
	// Host is an IP address without a port.
	Host     string
	Protocol Protocol
	// Software is the name and the version of the client's library, or its user agent.
	Software string
}

// appendID appends the folded and truncated fields of k.
func (k Key) appendID(id []byte) []byte {
	id = append(appendText(id, k.User, maxNameBytes), separator...)
	id = append(appendName(id, cmp.Or(k.Name, k.Software, Unnamed)), separator...)
	id = append(appendText(id, k.Host, maxHostBytes), separator...)
	id = append(append(id, k.Protocol...), separator...)
	return appendText(id, k.Software, maxSoftwareBytes)
}

// keyOf is the inverse of appendID. The key shares the memory of id.
func keyOf(id string) Key {
	f := strings.Split(id, separator)
	return Key{User: f[0], Name: f[1], Host: f[2], Protocol: Protocol(f[3]), Software: f[4]}
}

// Fold returns the name under which a client id is listed. Each UUID, and each run of digits that follows a hyphen and
// precedes a hyphen or the end, becomes "*". The result is valid UTF-8 of at most 128 bytes, and folds to itself.
func Fold(name string) string { return string(appendName(nil, name)) }

func appendName(dst []byte, name string) []byte {
	start := len(dst)
	for i := 0; i < len(name); {
		part, size := nextPart(name, i)
		if len(dst)-start+len(part) > maxNameBytes {
			return foldEnd(dst, start)
		}
		dst, i = append(dst, part...), i+size
	}
	return dst
}

// nextPart returns what replaces the size bytes of name at i.
func nextPart(name string, i int) (part string, size int) {
	rest := name[i:]
	if startsWithUUID(rest) {
		return "*", len(uuidShape)
	}
	if i > 0 && name[i-1] == '-' {
		for size < len(rest) && isDigit(rest[size]) {
			size++
		}
		if size > 0 && (size == len(rest) || rest[size] == '-') {
			return "*", size
		}
	}
	part = firstCharacter(rest)
	return part, len(part)
}

// foldEnd folds the digits that a truncation has left at the end of the name at dst[start:].
func foldEnd(dst []byte, start int) []byte {
	i := len(dst)
	for i > start && isDigit(dst[i-1]) {
		i--
	}
	if i > start && i < len(dst) && dst[i-1] == '-' {
		return append(dst[:i], '*')
	}
	return dst
}

func startsWithUUID(s string) bool {
	if len(s) < len(uuidShape) || s[8] != '-' {
		return false
	}
	for i := range len(uuidShape) {
		lower := s[i] | 0x20
		if isHex := isDigit(s[i]) || 'a' <= lower && lower <= 'f'; s[i] != '-' && !isHex || (uuidShape[i] == '-') == isHex {
			return false
		}
	}
	return true
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

// firstCharacter returns the first character of s, or "?" for a byte that is not valid UTF-8.
func firstCharacter(s string) string {
	r, size := utf8.DecodeRuneInString(s)
	if r == utf8.RuneError && size == 1 {
		return "?"
	}
	return s[:size]
}

// appendText appends at most limit bytes of s as valid UTF-8.
func appendText(dst []byte, s string, limit int) []byte {
	if len(s) <= limit && utf8.ValidString(s) {
		return append(dst, s...)
	}
	for s != "" {
		c := firstCharacter(s)
		limit -= len(c)
		if limit < 0 {
			break
		}
		dst, s = append(dst, c...), s[len(c):]
	}
	return dst
}
