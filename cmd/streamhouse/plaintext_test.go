package main

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/certs"
)

func TestSecretsCrossTheNetworkWithoutTLSOnlyIfAllowed(t *testing.T) {
	echo := startEcho(t, "n1")
	withProfiles(t, "profiles:\n  plain: {addr: 'n1:1', token: t}\n  mesh: {addr: 'n1:1', token: t, allow-plaintext: true}\n")
	require.NoError(t, os.WriteFile("token", []byte("t\n"), 0o600))
	require.Equal(t, exitOK, runLine(t, "profile create made --addr n1:1 --token-file token --allow-plaintext").code)
	require.Regexp(t, `allow-plaintext +true`, runLine(t, "profile show made").stdout)
	const list = "topic list -o value "
	for _, c := range []struct{ env, line, stdout, stderr string }{
		{line: list + "--addr n1:1", stdout: "n1/\n"},
		{line: list + "--token-file token --addr localhost:1,[::1]:1", stdout: "n1/t\n"},
		{line: list + "--token-file token --addr n1:1", stderr: "n1:1 has no TLS, so it would reveal the token"},
		{line: list + "--token-file token --addr 127.0.0.1:1,192.0.2.1:1", stderr: "192.0.2.1:1 has no TLS"},
		{line: list + "--profile plain", stderr: "--allow-plaintext"},
		{line: list + "--profile plain --allow-plaintext", stdout: "n1/t\n"},
		{line: list + "--profile plain", env: "true", stdout: "n1/t\n"},
		{line: list + "--profile plain", env: "maybe", stderr: "must be true or false"},
		{line: list + "--profile mesh", stdout: "n1/t\n"},
		{line: list + "--profile made", stdout: "n1/t\n"},
		{line: list + "--profile mesh", env: "false", stderr: "--allow-plaintext"},
		{line: list + "--profile mesh --allow-plaintext=false", env: "true", stderr: "--allow-plaintext"},
		{line: "token create bob --addr n1:1", stderr: "would reveal the token"},
		{line: "user password bob --addr n1:1", stderr: "would reveal the password"},
	} {
		t.Setenv(envAllowPlaintext, c.env)
		var dialed atomic.Bool
		s := &shell{t: t, dial: func(ctx context.Context, _ string) (net.Conn, error) {
			dialed.Store(true)
			return new(net.Dialer).DialContext(ctx, "tcp", echo)
		}}
		r := s.run("", strings.Fields(c.line)...)
		require.Equal(t, c.stdout, r.stdout, "%v: %s", c, r.stderr)
		require.Contains(t, r.stderr, c.stderr, c)
		require.Equal(t, c.stderr != "", r.code == exitUsage, c)
		require.Equal(t, c.stderr == "", dialed.Load(), c)
	}
}

func TestTokenDoesNotFollowAnAdvertisedAddressWithoutTLS(t *testing.T) {
	var dialed []string
	record := func(_ context.Context, addr string) (net.Conn, error) {
		dialed = append(dialed, addr)
		return nil, net.ErrClosed
	}
	for _, tls := range []certs.ClientFiles{{}, {CA: "ca.crt"}} {
		dial, err := new(connection).guardSecrets(&target{addrs: []string{"127.0.0.1:1"}, token: "t", tls: tls}, record)
		require.NoError(t, err)
		for _, addr := range []string{"127.0.0.1:2", "n2:1"} {
			_, err := dial(t.Context(), addr)
			require.Error(t, err)
		}
	}
	require.Equal(t, []string{"127.0.0.1:2", "127.0.0.1:2", "n2:1"}, dialed)
}

// The test only prepares the source, so its host need not exist.
func TestSchemaImportSendsCredentialsWithoutTLSOnlyIfAllowed(t *testing.T) {
	withProfiles(t, "")
	require.NoError(t, os.WriteFile("secret", []byte("s3cret\n"), 0o600))
	for _, f := range []schemaImportFlags{{sourceUser: "key", sourcePasswordFile: "secret"}, {sourceTokenFile: "secret"}} {
		t.Setenv(envAllowPlaintext, "")
		_, err := f.source(new(app), "http://registry.invalid")
		require.ErrorContains(t, err, "--allow-plaintext")
		_, err = f.source(new(app), "https://registry.invalid")
		require.NoError(t, err)
		t.Setenv(envAllowPlaintext, "true")
		_, err = f.source(new(app), "http://registry.invalid")
		require.NoError(t, err)
	}
}
