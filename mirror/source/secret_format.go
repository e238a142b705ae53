package source

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const byteOrderMark = "\uFEFF"

// secretKeys lists the keys of a secret. docs/operating/mirror-secrets.md describes the format.
var secretKeys = []string{
	"hosts", "mechanism", "user", "password", "tls", "tls-ca", "tls-cert", "tls-key",
	"registry-user", "registry-password", "registry-token", "registry-tls-ca", "registry-tls-cert", "registry-tls-key",
}

// parseSecret returns the values of a secret by their keys. Its errors quote nothing but known keys, because any other
// text may be a part of a password.
func parseSecret(text string) (map[string]string, error) {
	if !utf8.ValidString(text) || strings.Contains(text, "\x00") {
		return nil, errors.New("the file must be saved as UTF-8")
	}
	values := make(map[string]string)
	for i, line := range strings.Split(strings.TrimPrefix(text, byteOrderMark), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		key, value = strings.TrimSpace(key), unquote(strings.TrimSpace(value))
		switch {
		case !ok:
			return nil, fmt.Errorf("line %d must have the form KEY = VALUE", i+1)
		case !slices.Contains(secretKeys, key):
			return nil, fmt.Errorf("line %d has an unknown key; the keys are %s", i+1, strings.Join(secretKeys, ", "))
		case values[key] != "":
			return nil, fmt.Errorf("line %d sets %s again", i+1, key)
		case value == "":
			return nil, fmt.Errorf("line %d has no value for %s", i+1, key)
		case strings.ContainsFunc(value, unicode.IsControl):
			return nil, fmt.Errorf("line %d has a control character in the value of %s", i+1, key)
		case key == "tls":
			value = strings.ToLower(value)
		}
		values[key] = value
	}
	return values, checkCombination(values)
}

// unquote removes one pair of quotes. There are no escapes, so any password can be pasted between quotes as it is.
func unquote(value string) string {
	if last := len(value) - 1; last > 0 && value[0] == value[last] && (value[0] == '"' || value[0] == '\'') {
		return value[1:last]
	}
	return value
}

func checkCombination(values map[string]string) error {
	for _, together := range [][]string{
		{"mechanism", "user", "password"},
		{"tls-cert", "tls-key"},
		{"registry-user", "registry-password"},
		{"registry-tls-cert", "registry-tls-key"},
	} {
		for i, key := range together {
			if next := together[(i+1)%len(together)]; values[key] != "" && values[next] == "" {
				return fmt.Errorf("%s requires %s", key, next)
			}
		}
	}
	switch {
	case values["hosts"] == "":
		return errors.New("hosts is missing; it must list the brokers and the registry that may receive the secret")
	case !slices.Contains([]string{"", "true", "false"}, values["tls"]):
		return errors.New("tls must be true or false")
	case values["tls"] == "false" && values["tls-ca"]+values["tls-cert"] != "":
		return errors.New("tls-ca and tls-cert cannot be combined with tls = false")
	case values["registry-token"] != "" && values["registry-user"] != "":
		return errors.New("registry-token cannot be combined with registry-user")
	}
	return nil
}
