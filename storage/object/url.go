package object

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
)

// urlForms lists the forms of an object store URL.
const urlForms = "s3://BUCKET/PREFIX?region=…, gs://BUCKET/PREFIX, azblob://CONTAINER/PREFIX?account=… or file:///DIR"

// errUserInfo rejects a URL with credentials, because the URL is stored in the cluster metadata and shown to all
// clients.
var errUserInfo = errors.New("URL must not contain a user name or password, a key or a token; credentials are read from the environment")

// parameters lists the query parameters for each scheme. None of them is secret; kms_key is only the name of a key.
var parameters = map[string][]string{
	"s3":     {"region", "endpoint", "path_style", "sse", "kms_key"},
	"gs":     {"endpoint"},
	"azblob": {"account", "endpoint"},
}

// IsScheme reports whether Open supports URLs with this scheme.
func IsScheme(scheme string) bool { return scheme == "file" || parameters[scheme] != nil }

// Redact returns a form of an object store URL that is safe to display. It hides user names, passwords and the values
// of unknown parameters.
func Redact(rawURL string) string {
	u, err := url.Parse(rawURL)
	if err != nil {
		return "(not a URL)"
	}
	hidden := false
	if u.User != nil {
		u.User, hidden = url.User("REDACTED"), true
	}
	q, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		u.RawQuery, q, hidden = "REDACTED", nil, true
	}
	for key, values := range q {
		if !slices.Contains(parameters[u.Scheme], key) || key == "endpoint" && slices.ContainsFunc(values, mayHoldSecret) {
			q.Set(key, "REDACTED")
			hidden = true
		}
	}
	if hidden && len(q) > 0 {
		u.RawQuery = q.Encode()
	}
	if !hidden {
		return rawURL
	}
	return u.String()
}

// mayHoldSecret reports whether an endpoint has a user name, a query such as an Azure shared access signature, or the
// syntax of an Azure connection string.
func mayHoldSecret(endpoint string) bool { return strings.ContainsAny(endpoint, "@?=") }

// location is a parsed URL of the form SCHEME://BUCKET/PREFIX?PARAMETERS.
type location struct {
	text           string // the redacted URL
	bucket, prefix string
	params         map[string]string
}

// parseLocation checks the parts of a URL that all services have in common.
func parseLocation(rawURL string, u *url.URL) (location, error) {
	l := location{text: Redact(rawURL), bucket: u.Host, prefix: strings.Trim(u.Path, "/"), params: make(map[string]string)}
	q, err := url.ParseQuery(u.RawQuery)
	switch {
	case err != nil:
		return l, l.invalid("malformed query string")
	case slices.ContainsFunc(q["endpoint"], mayHoldSecret):
		return l, fmt.Errorf("%w: endpoint: %w", ErrInvalidURL, errUserInfo)
	case l.bucket == "":
		return l, l.invalid("no bucket name")
	case l.prefix != "" && checkName(l.prefix) != nil:
		return l, l.invalid("prefix must consist of slash-separated parts that match [a-zA-Z0-9._-]+")
	}
	valid := parameters[u.Scheme]
	for _, key := range slices.Sorted(maps.Keys(q)) {
		if !slices.Contains(valid, key) { // omit the value, because it may be a secret
			return l, l.invalid("unknown parameter %s; valid parameters are %s", key, strings.Join(valid, ", "))
		}
		l.params[key] = q[key][len(q[key])-1]
	}
	if endpoint, ok := l.params["endpoint"]; ok {
		if e, err := url.Parse(endpoint); err != nil || e.Scheme != "http" && e.Scheme != "https" || e.Host == "" {
			return l, l.invalidParam("endpoint", "http://HOST:PORT or https://HOST")
		}
	}
	return l, nil
}

func (l location) invalid(format string, args ...any) error {
	return fmt.Errorf("%w %q: %w", ErrInvalidURL, l.text, fmt.Errorf(format, args...))
}

func (l location) invalidParam(key, expected string) error {
	return l.invalid("%s=%s: expected %s", key, l.params[key], expected)
}

// isPlaintext reports whether requests to an endpoint are sent without TLS.
func isPlaintext(endpoint string) bool {
	u, err := url.Parse(endpoint)
	return err == nil && u.Scheme == "http"
}

// warnIfPlaintext logs a warning if records would leave this machine without TLS. A plaintext endpoint is not an error,
// because existing clusters may use one.
func warnIfPlaintext(log *slog.Logger, endpoint string) {
	u, err := url.Parse(endpoint)
	if err == nil && u.Scheme == "http" && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback() {
		log.Warn("records are sent to the object store without TLS; use an https:// endpoint", "endpoint", u.Host)
	}
}
