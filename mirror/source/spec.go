package source

import (
	"errors"
	"net"
	"net/url"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Spec says where a source is. The MirrorSpec of the API and that of the metadata both implement it.
type Spec interface {
	GetSource() []string
	GetSecret() string
	GetRegistry() string
}

var _ Spec = (*streamhousev1.MirrorSpec)(nil)

// ValidateSpec checks the form of the addresses, the secret's name and the registry's URL. Its errors do not quote them,
// because a malformed value may contain a password.
func ValidateSpec(spec Spec) error {
	if len(spec.GetSource()) == 0 {
		return reason.Invalid("source", "must have at least one address")
	}
	for i, addr := range spec.GetSource() {
		if host, port, err := net.SplitHostPort(addr); err != nil || !validHost(host) || !validPort(port) {
			return reason.Invalid("source", "address %d must have the form HOST:PORT, without a protocol or credentials", i+1)
		}
	}
	if name := spec.GetSecret(); name != "" && !secretName().MatchString(name) {
		return reason.Invalid("secret", "must be the name of a file in --mirror-secrets-dir, not a path; a name starts with a letter or "+
			"a digit, and has up to 128 letters, digits, periods, hyphens and underscores")
	}
	if text := spec.GetRegistry(); text != "" {
		if _, err := ParseRegistryURL(text, "put them in the mirror's secret"); err != nil {
			return reason.Invalid("registry", "%v", err)
		}
	}
	return nil
}

// ParseRegistryURL parses the URL of a schema registry. Its errors never quote the text, which may contain a password.
// advice says where credentials belong.
func ParseRegistryURL(text, advice string) (*url.URL, error) {
	u, err := url.Parse(text)
	switch {
	case strings.Contains(text, "@"):
		return nil, errors.New("must not contain credentials; " + advice)
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		return nil, errors.New("must have the form http://HOST:PORT or https://HOST:PORT")
	case strings.ContainsAny(text, "?#"):
		return nil, errors.New("must not have a query or a fragment")
	default:
		return u, nil
	}
}
