package main

import (
	"context"
	"encoding/pem"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/dev"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
	"github.com/streamhouse/streamhouse/internal/certs"
)

// withProfiles gives the test its own working directory and a profile file elsewhere. It returns the path of the file.
func withProfiles(t *testing.T, text string) string {
	t.Helper()
	t.Chdir(t.TempDir())
	path := filepath.Join(t.TempDir(), "profiles.yaml")
	t.Setenv(profile.EnvFile, path)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// startEcho starts a node whose only topic is named after the node and the token of the request.
func startEcho(t *testing.T, name string) (addr string) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	echo := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
		if _, ok := req.(*streamhousev1.ListTopicsRequest); !ok {
			return h(ctx, req)
		}
		token := strings.TrimPrefix(strings.Join(metadata.ValueFromIncomingContext(ctx, "authorization"), ""), "Bearer ")
		return &streamhousev1.ListTopicsResponse{Topics: []*streamhousev1.TopicSummary{{Name: name + "/" + token}}}, nil
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(echo))
	streamhousev1.RegisterStreamHouseServiceServer(server, streamhousev1.UnimplementedStreamHouseServiceServer{})
	go func() { _ = server.Serve(l) }() // returns after Stop
	t.Cleanup(server.Stop)
	return l.Addr().String()
}

// runLine runs a command line that may start with assignments to environment variables.
func runLine(t *testing.T, line string) result {
	t.Helper()
	args := strings.Fields(line)
	for ; strings.HasPrefix(args[0], "STREAMHOUSE_"); args = args[1:] {
		name, value, _ := strings.Cut(args[0], "=")
		defer t.Setenv(name, os.Getenv(name))
		t.Setenv(name, value)
	}
	return runWith(t.Context(), args...)
}

func TestProfileTokenGoesOnlyToItsCluster(t *testing.T) {
	addrs := strings.NewReplacer("$A", startEcho(t, "a"), "$B", startEcho(t, "b"))
	path := withProfiles(t, addrs.Replace("current: a\nprofiles:\n  a: {addr: '$A', token: ta}\n  b: {addr: '$B', token-file: b.token}\n"))
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(path), "b.token"), []byte("tb\n"), 0o600))
	require.NoError(t, os.WriteFile("flag.token", []byte("flag\n"), 0o600))
	for _, c := range []struct{ env, flags, want, warning string }{
		{"", "", "a/ta", ""},
		{"", "--profile b", "b/tb", ""},
		{"STREAMHOUSE_PROFILE=b", "", "b/tb", ""},
		{"STREAMHOUSE_PROFILE=b", "--profile a", "a/ta", ""},
		{"STREAMHOUSE_TOKEN=env", "--profile b", "b/env", ""},
		{"STREAMHOUSE_TOKEN=env", "--token-file flag.token", "a/flag", ""},
		{"", "--addr $B", "b/", ""},
		{"STREAMHOUSE_ADDR=$A", "", "a/", ""},
		{"", "--profile a --addr $B", "b/ta", ""},
		{"STREAMHOUSE_PROFILE=a", "--addr $A", "a/ta", ""},
		{"STREAMHOUSE_PROFILE=a", "--addr $B", "b/", "profile a is not used, because --addr names another address"},
		{"STREAMHOUSE_PROFILE=a", "--addr $B,$B", "b/", "profile a is not used"},
		{"STREAMHOUSE_ADDR=$B", "--profile a", "a/ta", "$STREAMHOUSE_ADDR and the credentials in the environment are not used"},
		{"STREAMHOUSE_ADDR=$B STREAMHOUSE_TOKEN=env", "--profile a", "a/ta", "are not used"},
		{"STREAMHOUSE_ADDR=$A STREAMHOUSE_PROFILE=a", "", "a/ta", ""},
		{"STREAMHOUSE_ADDR=$B STREAMHOUSE_PROFILE=a", "--addr $A", "a/ta", ""},
	} {
		r := runLine(t, addrs.Replace(c.env+" topic list -o value "+c.flags))
		require.Equal(t, c.want+"\n", r.stdout, "%v: %s", c, r.stderr)
		require.Contains(t, r.stderr, c.warning, c)
		require.Equal(t, c.warning == "", r.stderr == "", c)
	}
	require.Contains(t, runLine(t, "--profile b topic delete t").stderr, addrs.Replace("using the cluster at $B (profile b)\n"))
}

func TestEmptyAddrIgnoresTheCurrentProfile(t *testing.T) {
	withProfiles(t, "current: p\nprofiles: {p: {addr: 'a:1'}}")
	for env, want := range map[string]string{"": client.DefaultAddr, "b:2": "b:2"} {
		t.Setenv(envAddr, env)
		var c connection
		require.NoError(t, c.withFlags(new(cobra.Command)).ParseFlags([]string{"--addr", ""}))
		got, err := c.resolve(new(app))
		require.NoError(t, err)
		require.Equal(t, want, got.String())
	}
}

func TestInvalidAddressAffectsOnlyItsProfile(t *testing.T) {
	withProfiles(t, "profiles: {bad: {addr: nowhere}, good: {addr: 'a:1'}}")
	const problem = `profile bad: addr: "nowhere" must be HOST:PORT`
	r := runLine(t, "profile use bad")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, problem)
	r = runLine(t, "profile list")
	require.Equal(t, exitOK, r.code)
	require.Regexp(t, `\nbad +- +nowhere\ngood +- +a:1\n`, r.stdout)
	require.Contains(t, r.stderr, "warning: "+problem)
}

func TestOwnCertificateReplacesTheIdentityOfAProfile(t *testing.T) {
	got := &target{tls: certs.ClientFiles{Cert: "mine.crt"}}
	got.fillFrom(&target{profile: "p", token: "t", tls: certs.ClientFiles{CA: "ca.crt", Cert: "p.crt", Key: "p.key"}})
	require.Equal(t, &target{profile: "p", tls: certs.ClientFiles{CA: "ca.crt", Cert: "mine.crt"}}, got)
}

func TestBadProfileFileAffectsOnlyCommandsThatNeedIt(t *testing.T) {
	addr := startEcho(t, "a")
	path := withProfiles(t, "current: [")
	require.Equal(t, result{exitOK, "a/\n", ""}, runLine(t, "topic list -o value --addr "+addr))
	r := runLine(t, "topic list")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, path)

	require.NoError(t, os.WriteFile(path, []byte("current: gone\nprofiles: {b: {addr: nowhere}, a: {addr: 'a:1', token: t}}"), 0o600))
	for line, want := range map[string]string{
		"topic list":                            `profile "gone" does not exist in ` + path + "; the known profiles are a, b",
		"topic list --addr a:1 --profile c":     "the known profiles are a, b",
		"STREAMHOUSE_PROFILE=c bench produce t": "the known profiles are a, b",
		"profile use c":                         "the known profiles are a, b",
		"profile delete c":                      "the known profiles are a, b",
		"topic list --profile b":                `profile b: addr: "nowhere" must be HOST:PORT`,
		"topic list --profile=":                 `profile name "" must be`,
	} {
		r := runLine(t, line)
		require.NotEqual(t, exitOK, r.code, line)
		require.Contains(t, r.stderr, want, line)
	}
	require.NoError(t, os.Chmod(path, 0o644))
	require.Contains(t, runLine(t, "topic list --profile a").stderr, "restrict it with chmod 600")
}

func TestProfileFileIsOptional(t *testing.T) {
	t.Setenv(profile.EnvFile, "")
	t.Setenv("XDG_CONFIG_HOME", "")
	for _, home := range []string{"", os.DevNull, t.TempDir()} {
		t.Setenv("HOME", home)
		got, err := new(connection).resolve(new(app))
		require.NoError(t, err, home)
		require.Equal(t, "127.0.0.1:50051", got.String())
	}
	require.Equal(t, exitOK, runLine(t, "profile create p --addr a:1").code)
	dir, err := os.UserConfigDir()
	require.NoError(t, err)
	require.FileExists(t, filepath.Join(dir, "streamhouse", "profiles.yaml"))
}

func TestProfileCommands(t *testing.T) {
	withProfiles(t, "")
	ok := func(line string) result {
		r := runLine(t, line)
		require.Equal(t, exitOK, r.code, "%s: %s", line, r.stderr)
		return r
	}
	require.Equal(t, "[]\n", ok("profile list -o json").stdout)
	require.NoError(t, os.WriteFile("p.token", []byte("secret\n"), 0o600))
	ok("profile create prod --token-file p.token --addr " + startEcho(t, "prod"))
	ok("profile create local --addr unix:admin.sock")
	dir, err := os.Getwd()
	require.NoError(t, err)
	t.Chdir(t.TempDir())
	require.Contains(t, runLine(t, "profile show").stderr, "no profile is current")
	for _, variable := range []string{"STREAMHOUSE_ADDR=a:1", "STREAMHOUSE_PROFILE=local"} {
		require.Contains(t, runLine(t, variable+" profile use prod").stderr, "names another cluster than profile prod")
	}
	require.Contains(t, runLine(t, "profile show").stderr, "no profile is current")
	require.Contains(t, ok("STREAMHOUSE_TOKEN=t profile use prod").stderr, "warning: $STREAMHOUSE_TOKEN is set")
	require.Equal(t, "prod/secret\n", ok("topic list -o value").stdout)
	require.Regexp(t, `\nlocal +- +unix:`+dir+`/admin.sock\nprod +yes +127`, ok("profile list").stdout)
	require.Regexp(t, `token-file +`+dir+`/p.token\n`, ok("profile show").stdout)

	for line, want := range map[string]string{
		"profile create prod --addr a:1":      "already exists",
		"profile create x":                    "--addr is required",
		"profile create x --addr host":        `"host" must be HOST:PORT`,
		"profile create x/y --addr a:1":       `profile name "x/y" must be`,
		"profile alter prod":                  "nothing to change",
		"profile alter prod --addr=":          "addr must be set",
		"profile alter prod --tls-ca no.crt":  "no.crt: no such file",
		"profile alter prod --token-file no":  "no: no such file",
		"profile alter prod --tls-cert a.crt": "must be set together",
	} {
		r := runLine(t, line)
		require.NotEqual(t, exitOK, r.code, line)
		require.Contains(t, r.stderr, want, line)
	}
	require.Equal(t, "prod/secret\n", ok("topic list -o value").stdout)
	ok("profile alter prod --token-file=")
	require.Equal(t, "prod/\n", ok("topic list -o value").stdout)

	ok("profile use --none")
	require.NotContains(t, ok("profile list").stdout, "yes")
	ok("profile use prod")
	require.Contains(t, ok("profile delete prod").stderr, "no profile is current")
	require.Equal(t, "local\n", ok("profile list -o value").stdout)
}

func TestExamplesOfDevOverrideAProfile(t *testing.T) {
	withProfiles(t, "current: prod\nprofiles: {prod: {addr: 'a:1'}}")
	var stderr strings.Builder
	nodes := []*dev.Node{{ID: "n1", GRPCAddr: client.DefaultAddr}}
	require.NoError(t, newApp(nil, io.Discard, &stderr).showCluster(dev.Config{}, new(dev.Cluster), nodes, false))
	require.Contains(t, stderr.String(), "export STREAMHOUSE_ADDR="+client.DefaultAddr)
}

func TestProfileShowHidesTheToken(t *testing.T) {
	path := withProfiles(t, "current: p\nprofiles: {p: {addr: ['a:1', 'b:2'], tls-ca: ~/ca.crt, token: secret}}")
	t.Setenv("HOME", "/home/u")
	require.JSONEq(t, `{"name": "p", "current": true, "addrs": ["a:1", "b:2"], "tls_ca": "/home/u/ca.crt", "tls_cert": "", "tls_key": "",
		"token_file": "", "has_token": true}`, runLine(t, "profile show -o json").stdout)
	table := runLine(t, "profile show p").stdout
	require.Contains(t, table, path)
	require.NotContains(t, table, "secret")
}

func TestProfileCompletion(t *testing.T) {
	withProfiles(t, "current: gone\nprofiles: {prod: {addr: '"+startEcho(t, "p")+"', token: t}, dev: {addr: 'a:1'}}")
	for line, want := range map[string]string{
		"profile|use|": "dev\nprod\n", "profile|delete|p": "prod\n", "profile|create|": "", "consume|--profile|d": "dev\n",
		"consume|--profile|prod|": "p/t\n",
	} {
		(&shell{t: t}).eventually(line, func() bool { // a slow request returns no completions
			return runWith(t.Context(), strings.Split("__completeNoDesc|"+line, "|")...).stdout == want+":4\n"
		})
	}
}

func TestHealthUsesOnlyTheProfileOfItsFlag(t *testing.T) {
	ready := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	plain, secure := httptest.NewServer(ready), httptest.NewTLSServer(ready)
	defer plain.Close()
	defer secure.Close()
	path := withProfiles(t, "current: p\nprofiles: {p: {addr: 'a:1,b:1', tls-ca: ca.crt}}")
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})
	require.NoError(t, os.WriteFile(filepath.Join(filepath.Dir(path), "ca.crt"), ca, 0o600))
	for _, line := range []string{
		"STREAMHOUSE_PROFILE=p STREAMHOUSE_ADDR=invalid health --http-addr " + plain.Listener.Addr().String(),
		"health --profile p --http-addr " + secure.Listener.Addr().String(),
	} {
		require.Equal(t, result{exitOK, "ready\n", ""}, runLine(t, line), line)
	}
	require.Contains(t, runLine(t, "health --profile p").stderr, "--profile requires --http-addr")
	require.Contains(t, runLine(t, "health --profile p --may-stop").stderr, "only the node to stop")
	got, err := (&connection{local: true}).resolve(new(app))
	require.NoError(t, err)
	require.Empty(t, got.profile, "--may-stop must check the local node")
}
