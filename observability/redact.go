package observability

import (
	"bytes"
	"cmp"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// redacted replaces a secret in the log.
	redacted = "REDACTED"
	// minSecretBytes is the minimum length of a secret that is redacted. Shorter values would match too much ordinary
	// text.
	minSecretBytes = 8
)

// secretVariables lists the substrings that mark an environment variable's name as secret.
var secretVariables = []string{"SECRET", "TOKEN", "PASSWORD", "_OTLP_HEADERS", "_OTLP_TRACES_HEADERS", "AZURE_STORAGE_KEY", "CONNECTION_STRING"}

// secretsOf returns the secret values in environ, longest first because one may contain another.
func secretsOf(environ []string) [][]byte {
	var secrets [][]byte
	for _, kv := range environ {
		name, value, _ := strings.Cut(kv, "=")
		if name == "AZURE_TOKEN_CREDENTIALS" { // names a kind of credential, which error messages mention
			continue
		}
		for _, part := range secretVariables {
			if len(value) >= minSecretBytes && strings.Contains(name, part) && !strings.HasSuffix(name, "_FILE") {
				secrets = append(secrets, []byte(value))
				if quoted := strconv.Quote(value); len(quoted) > len(value)+len(`""`) {
					secrets = append(secrets, []byte(quoted[1:len(quoted)-1])) // the escaped form that appears in a log line
				}
				break
			}
		}
	}
	slices.SortStableFunc(secrets, func(a, b []byte) int { return cmp.Compare(len(b), len(a)) })
	return secrets
}

var (
	// keyID matches an AWS access key id. It is not a secret by itself, but does not belong in a log.
	keyID = regexp.MustCompile(`\b(?:AKIA|ASIA)[A-Z0-9]{16}\b`)
	// token matches a user's token. The first capture group holds the token's id, which is not secret.
	token = regexp.MustCompile(`(sht_[0-9a-f]{16}_)[A-Za-z0-9_-]+`)
	// userInfo matches the user name and password in a URL.
	userInfo = regexp.MustCompile(`://[^/\s"@?#]+@`)
	// signature matches the signature of an S3 request, in a query or a header.
	signature = regexp.MustCompile(`(?i)(X-Amz-(?:Signature|Credential|Security-Token)(?:=|%3D|: ?|":"))[^&\s"\\]+|(Signature=)[0-9a-f]{16,}`)
)

// redactor removes secrets from log lines. Each Write must be a complete line.
type redactor struct {
	w       io.Writer
	secrets [][]byte
}

// Write implements io.Writer.
func (r *redactor) Write(line []byte) (int, error) {
	n := len(line)
	for _, s := range r.secrets {
		if bytes.Contains(line, s) {
			line = bytes.ReplaceAll(line, s, []byte(redacted))
		}
	}
	if bytes.Contains(line, []byte("://")) && bytes.IndexByte(line, '@') >= 0 {
		line = userInfo.ReplaceAll(line, []byte("://"+redacted+"@"))
	}
	if bytes.Contains(line, []byte("X-Amz-")) || bytes.Contains(line, []byte("x-amz-")) || bytes.Contains(line, []byte("Signature=")) {
		line = signature.ReplaceAll(line, []byte("${1}${2}"+redacted))
	}
	if bytes.Contains(line, []byte("AKIA")) || bytes.Contains(line, []byte("ASIA")) {
		line = keyID.ReplaceAll(line, []byte(redacted))
	}
	if bytes.Contains(line, []byte("sht_")) {
		line = token.ReplaceAll(line, []byte("${1}"+redacted))
	}
	if _, err := r.w.Write(line); err != nil {
		return 0, err
	}
	return n, nil
}
