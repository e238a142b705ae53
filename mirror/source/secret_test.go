package source

import (
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestSecretSurvivesHowItIsSaved(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	pick := func(from ...string) string { return from[rng.IntN(len(from))] }
	for range 2000 {
		var password, text strings.Builder
		for range 1 + rng.IntN(6) {
			password.WriteString(pick("a", "=", "#", " ", `\`, `"`, "'", "$", "é", ","))
		}
		want := map[string]string{"hosts": "k1, k2", "mechanism": "PLAIN", "user": "u", "password": password.String()}
		text.WriteString(pick("", byteOrderMark))
		for _, i := range rng.Perm(len(want)) {
			key, quote := secretKeys[i], pick("", `"`, "'")
			if strings.Trim(want[key], ` "'`) != want[key] {
				quote = pick(`"`, "'")
			}
			fmt.Fprint(&text, pick("", "\t", "# a = b\n", "\r\n"), key, pick("=", " = "), quote, want[key], quote, pick("\n", "\r\n", " \n"))
		}
		got, err := parseSecret(strings.TrimSuffix(text.String(), pick("", "\n")))
		require.NoError(t, err, "%q", &text)
		require.Equal(t, want, got, "%q", &text)
	}
}

func TestMalformedSecretIsNamedWithoutItsValues(t *testing.T) {
	dir := t.TempDir()
	for text, want := range map[string]string{
		"":                                     "hosts is missing",
		"\xff\xfeh\x00":                        "UTF-8",
		"HUNTER2":                              "line 1 must have the form",
		"\nHUNTER2==":                          "line 2 has an unknown key",
		"password=HUNTER2\npassword=HUNTER2":   "line 2 sets password again",
		"password=":                            "no value for password",
		"hosts=k\rpassword=HUNTER2":            "control character",
		"hosts=k\nuser=u\npassword=HUNTER2":    "password requires mechanism",
		"hosts=k,u:HUNTER2@k":                  "entry 2 of hosts",
		"hosts=*":                              "entry 1 of hosts",
		"hosts=k\ntls=HUNTER2":                 "true or false",
		"hosts=k\ntls=false\ntls-ca=HUNTER2":   "cannot be combined",
		"hosts=k\ntls=False\ntls-ca=HUNTER2":   "cannot be combined",
		"hosts=k\ntls-ca=HUNTER2":              "tls-ca: no such file",
		"hosts=k\ntls-ca=.":                    "regular file",
		"hosts=HUNTER2\ntls-ca=s":              "no certificate",
		"hosts=HUNTER2\ntls-cert=s\ntls-key=s": "unencrypted key",

		"hosts=k\nmechanism=HUNTER2\nuser=u\npassword=p": "mechanism must be",
		strings.Repeat("#", maxSecretBytes+1):            "at most",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "s"), []byte(text), 0o600))
		_, err := loadSecret(dir, "s")
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "HUNTER2")
		require.Equal(t, reason.MirrorSourceFailed, reason.Of(err).Reason)
	}
	_, err := loadSecret("", "s")
	require.ErrorContains(t, err, "without --mirror-secrets-dir")
}

func FuzzParseSecret(f *testing.F) {
	f.Add("hosts = k1:1, *.b, 10.0.0.0/8\r\nmechanism=PLAIN\nuser='u'\npassword=", "\n")
	f.Add("", "=x")
	f.Add("hosts=[", "")
	f.Fuzz(func(t *testing.T, before, after string) {
		values, err := parseSecret(before + "HUNTER2" + after)
		if err == nil {
			_, err = parseHosts(values["hosts"])
		}
		require.NotContains(t, fmt.Sprint(err), "HUNTER2")
	})
}

func TestHostsMatchWholeNames(t *testing.T) {
	hosts, err := parseHosts("K1.test, k2.test:9093, *.brokers.test, *.1, 192.0.2.0/25, [2001:db8::1]:9093, ::1")
	require.NoError(t, err)
	for addr, want := range map[string]bool{
		"k1.TEST.:1": true, "xk1.test:1": false, "k1.test.other.test:1": false, "k2.test:9093": true, "k2.test:9092": false,
		"a.b.brokers.test:1": true, "brokers.test:1": false, "xbrokers.test:1": false, "[2001:db8::2%.brokers.test]:1": false,
		"192.0.2.127:1": true, "192.0.2.128:1": false, "198.51.100.1:1": false, "[2001:db8:0::1]:9093": true, "[::1]:1": true, ":1": false,
	} {
		host, port, err := net.SplitHostPort(addr)
		require.NoError(t, err)
		require.Equal(t, want, hosts.allows(host, port), addr)
	}
}

func TestSpecHasNoPathsOrCredentials(t *testing.T) {
	rejects := func(field string, spec *streamhousev1.MirrorSpec) {
		err := ValidateSpec(spec)
		require.ErrorContains(t, err, field+": ", "%v", spec)
		require.NotContains(t, err.Error(), "HUNTER2")
	}
	valid := []string{"kafka_1.test:9092", "[::1]:1"}
	require.NoError(t, ValidateSpec(&streamhousev1.MirrorSpec{Source: valid, Secret: "old.conf", Registry: "https://r.test/api"}))
	for _, addr := range []string{"k", ":1", "k:0", "k:65536", "SSL://k:1", "HUNTER2@k:1", "u:HUNTER2"} {
		rejects("source", &streamhousev1.MirrorSpec{Source: []string{addr}})
	}
	for _, name := range []string{"../s", "/s", "a/b", `a\b`, "..data", "s\n", "password=HUNTER2"} {
		rejects("secret", &streamhousev1.MirrorSpec{Source: valid, Secret: name})
	}
	for _, url := range []string{"r.test:8081", "ftp://r.test", "http://u:HUNTER2@r.test", "http://r.test?token=HUNTER2"} {
		rejects("registry", &streamhousev1.MirrorSpec{Source: valid, Registry: url})
	}
}

func TestManualListsEveryKey(t *testing.T) {
	page, err := os.ReadFile("../../docs/operating/mirror-secrets.md")
	require.NoError(t, err)
	for _, key := range secretKeys {
		require.Contains(t, string(page), "`"+key+"`")
	}
}
