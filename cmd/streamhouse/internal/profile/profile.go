package profile

import (
	"fmt"
	"regexp"
	"strings"
)

// The keys of a profile. Except for Token, they are also the names of flags.
const (
	Addr           = "addr"
	TLSCA          = "tls-ca"
	TLSCert        = "tls-cert"
	TLSKey         = "tls-key"
	TokenFile      = "token-file"
	Token          = "token"
	AllowPlaintext = "allow-plaintext"
)

// Keys returns all keys, in the order in which they are shown.
func Keys() []string { return []string{Addr, TLSCA, TLSCert, TLSKey, TokenFile, Token, AllowPlaintext} }

// Profile maps keys to values. A key that is not set has no entry.
type Profile map[string]string

// AllowsPlaintext reports whether secrets may cross the network without TLS.
func (p Profile) AllowsPlaintext() bool { return strings.EqualFold(p[AllowPlaintext], "true") }

var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$`)

// CheckName returns an error unless name is valid for a profile.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("profile name %.80q must be 1 to 64 letters, digits, dots, dashes or underscores, and start with a letter or a digit", name)
	}
	return nil
}

func (p Profile) check() error {
	switch {
	case p[Addr] == "":
		return fmt.Errorf("%s must be set", Addr)
	case (p[TLSCert] == "") != (p[TLSKey] == ""):
		return fmt.Errorf("%s and %s must be set together", TLSCert, TLSKey)
	case p[Token] != "" && p[TokenFile] != "":
		return fmt.Errorf("%s cannot be combined with %s", Token, TokenFile)
	case p[AllowPlaintext] != "" && !p.AllowsPlaintext() && !strings.EqualFold(p[AllowPlaintext], "false"):
		return fmt.Errorf("%s must be true or false", AllowPlaintext)
	}
	return nil
}
