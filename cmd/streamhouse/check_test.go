package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
)

func TestCheckReportsStartupErrors(t *testing.T) {
	dir := t.TempDir()
	for name, value := range map[string]string{
		"AWS_REGION": "", "AWS_DEFAULT_REGION": "", "AWS_PROFILE": "", "AWS_CONFIG_FILE": filepath.Join(dir, "none"), "AWS_EC2_METADATA_DISABLED": "true",
		"AZURE_STORAGE_ACCOUNT": "", "AZURE_STORAGE_CONNECTION_STRING": "", "AZURE_STORAGE_KEY": "a2V5", "STORAGE_EMULATOR_HOST": "127.0.0.1:1",
	} {
		t.Setenv(name, value)
	}
	file, usedDir, orphanedDir := filepath.Join(dir, "file"), filepath.Join(dir, "used"), filepath.Join(dir, "orphaned")
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.MkdirAll(filepath.Join(orphanedDir, "shards", "0"), 0o700))
	require.NoError(t, os.Mkdir(usedDir, 0o700))
	_, err := bootstrap.OpenIdentity(usedDir, "a", "prod")
	require.NoError(t, err)
	check := func(flags string) result {
		return runWith(t.Context(), append([]string{"server", "--check", "--data-dir", filepath.Join(dir, "new")}, strings.Fields(flags)...)...)
	}
	for flags, want := range map[string]string{
		"--object-store s3://archive/x":                              "no region",
		"--object-store s3://archive?region=r&pathstyle=true":        "unknown parameter pathstyle",
		"--object-store ftp://archive":                               "expected s3://",
		"--object-store gs://archive?region=r":                       "unknown parameter region",
		"--object-store azblob://archive":                            "no storage account",
		"--object-store file://relative":                             "absolute directory",
		"--object-store file://" + file + "/objects":                 "not a directory",
		"--data-dir " + file:                                         "not a directory",
		"--data-dir " + usedDir + " --cluster-name prod --node-id b": "belongs to node a",
		"--data-dir " + usedDir:                                      "belongs to cluster prod",
		"--data-dir " + orphanedDir:                                  "shards but no node.json",
		"--audit-file " + dir + "/missing/audit.log":                 "--audit-file: ",
		"--audit-file " + dir:                                        "is a directory",
		"--admin-socket " + dir + "/missing/s":                       "--admin-socket: ",
		"--admin-socket " + strings.Repeat("s", 200):                 "is 200 bytes long",
	} {
		r := check(flags)
		require.Equal(t, exitFailed, r.code, flags)
		require.Contains(t, r.stderr, want, flags)
	}
	for _, flags := range []string{
		"", "--object-store s3://archive?region=r", "--data-dir " + usedDir + " --cluster-name prod", "--audit-file " + dir + "/new/audit.log",
		"--object-store gs://archive/x", "--object-store azblob://archive/x?account=acme",
	} {
		r := check(flags)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Empty(t, r.stderr, flags)
	}
	r := check("--insecure --grpc-addr 192.0.2.9:50051")
	require.Equal(t, exitOK, r.code, "the settings may be for another machine")
	require.Contains(t, r.stderr, "192.0.2.9")
	require.NoDirExists(t, filepath.Join(dir, "new"), "--check must not write anything")

	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4317")
	require.Contains(t, check("").stderr, "OTEL_EXPORTER_OTLP_ENDPOINT: must be http://")
}

func TestCheckFindsAReplicaThatTheNodeCannotUse(t *testing.T) {
	dir := t.TempDir()
	_, err := bootstrap.OpenIdentity(dir, "n1", "streamhouse")
	require.NoError(t, err)
	file := filepath.Join(dir, "shards", "0", "replica", "durable")
	require.NoError(t, os.MkdirAll(filepath.Dir(file), 0o700))
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "shards", "lost+found"), 0)) // A mounted volume has one that only root can use.
	check := func() result { return runWith(t.Context(), "server", "--check", "--node-id", "n1", "--data-dir", dir) }
	r := check()
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Empty(t, r.stderr)

	if os.Geteuid() == 0 { // Root can use every file, so it can only compare the owners.
		const nobody = 65534
		for _, path := range []string{dir, filepath.Join(dir, "shards"), filepath.Dir(filepath.Dir(file)), filepath.Dir(file)} {
			require.NoError(t, os.Chown(path, nobody, nobody))
		}
		require.Regexp(t, "a file belongs to another user than the data directory.*"+file, check().stderr)
		return
	}
	require.NoError(t, os.Chmod(file, 0o400))
	r = check()
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, file+": permission denied")
}
