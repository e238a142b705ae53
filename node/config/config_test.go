package config

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/decodecost/costtest"
	"github.com/streamhouse/streamhouse/internal/doctest"
	"github.com/streamhouse/streamhouse/shard"
)

var updateDocs = flag.Bool("update-docs", false, "rewrite the generated documentation")

func loadWith(t *testing.T, flags map[string]string, environ []string, yaml string) (Config, error) {
	t.Helper()
	src := Sources{Flags: flags, Environ: environ}
	if yaml != "" {
		src.File = filepath.Join(t.TempDir(), "node.yaml")
		require.NoError(t, os.WriteFile(src.File, []byte(yaml), 0o600))
	}
	return Load(src)
}

func TestDefaultUndeleteWindowDelaysNoDeadline(t *testing.T) {
	for yaml, want := range map[string]time.Duration{
		"object-grace: 5s": 24 * time.Hour, "purge-within: 1m": time.Minute, "purge-within: 90d": 24 * time.Hour,
		"undelete-window: 0": 0, "undelete-window: 48h": 48 * time.Hour,
	} {
		c, err := loadWith(t, map[string]string{"node-id": "n1"}, nil, yaml)
		require.NoError(t, err)
		require.Equal(t, want, c.UndeleteWindow, yaml)
	}
}

func TestLoadDefaults(t *testing.T) {
	c, err := loadWith(t, map[string]string{"node-id": "n1"}, nil, "")
	require.NoError(t, err)
	store, err := filepath.Abs("data/objects")
	require.NoError(t, err)
	c.given = nil
	require.Equal(t, Config{
		NodeID: "n1", DataDir: "./data", ClusterName: "streamhouse",
		GRPCAddr: "127.0.0.1:50051", HTTPAddr: "127.0.0.1:8080", RaftAddr: "127.0.0.1:7000", GossipAddr: "127.0.0.1:7946",
		ObjectStore: "file://" + store, BootstrapExpect: 1, Shards: 6, AutoShards: true, KafkaPartitions: 1, TransactionMaxTimeout: time.Hour, TransactionConnectionRule: true,
		Settings: shard.Settings{
			UploadBytes: 64 << 20, UploadMemoryBytes: 320 << 20, MaxCommitDelay: 16 * time.Millisecond, UploadInterval: time.Minute, GroupOffsetsRetention: 7 * 24 * time.Hour, TransactionalIDRetention: 7 * 24 * time.Hour,
			CheckpointBytes: 256 << 20, LogRetainBytes: 256 << 20, LogRetainAge: 24 * time.Hour, LogMaxBytes: 8 << 30, DiskMinFree: 1 << 30, TailBytes: 256 << 20,
			GroupInitialDelay: 500 * time.Millisecond, UndeleteWindow: 24 * time.Hour,
		},
		CacheBytes: 256 << 20, MaxInflightBytes: 64 << 20,
		MaxRecordBytes: 8 << 20, MaxRequestBytes: 16 << 20,
		Raft:         replica.Timeouts{Heartbeat: time.Second, Election: time.Second, Lease: 500 * time.Millisecond},
		ReplaceAfter: 10 * time.Minute, ObjectStorePrice: 0.023, ObjectGrace: time.Hour, GenerationInterval: time.Hour, PageEntries: 4096,
		MergeBytesPerSecond: 32 << 20, MergeMemory: 256 << 20, MirrorMemory: 256 << 20, PurgeWithin: 24 * time.Hour,
		ScrubBytesPerSecond: 8 << 20, ScrubInterval: 7 * 24 * time.Hour, BalanceInterval: 5 * time.Minute, FindingDelay: 3 * time.Minute,
		InitialSecurity: "off", OIDC: auth.OIDC{Claim: "sub"}, LogFormat: "text", LogLevel: "info", TLS: certs.Settings{Mode: "off", NodeName: "node.streamhouse.streamhouse"},
	}, c)
}

func TestLoadPrecedence(t *testing.T) {
	flags := map[string]string{"zone": "from-flag"}
	env := []string{"STREAMHOUSE_ZONE=from-env", "STREAMHOUSE_UPLOAD_BYTES=2MiB", "STREAMHOUSE_NODE_ID=", "PATH=/bin"}
	yaml := "zone: from-file\nupload-bytes: 3MiB\nupload-interval: 5s\nnode-id: n7\n"
	c, err := loadWith(t, flags, env, yaml)
	require.NoError(t, err)
	require.Equal(t, "from-flag", c.Zone)
	require.EqualValues(t, 2<<20, c.UploadBytes)
	require.Equal(t, 5*time.Second, c.UploadInterval)
	require.Equal(t, "n7", c.NodeID, "an empty variable is treated as unset")
	require.EqualValues(t, 256<<20, c.CacheBytes)
}

func TestLoadSettingFormats(t *testing.T) {
	store := "file:///tmp/store"
	for name, tc := range map[string]struct {
		flags map[string]string
		env   []string
		yaml  string
		get   func(Config) any
		want  any
	}{
		"list in YAML": {
			yaml: "join: [a:1, 'b:2']\nobject-store: " + store,
			get:  func(c Config) any { return c.Join }, want: []string{"a:1", "b:2"},
		},
		"list with commas": {
			env: []string{"STREAMHOUSE_JOIN=a:1, b:2,"}, flags: map[string]string{"object-store": store},
			get: func(c Config) any { return c.Join }, want: []string{"a:1", "b:2"},
		},
		"a joining node does not bootstrap a cluster": {
			flags: map[string]string{"join": "a:1", "object-store": store},
			get:   func(c Config) any { return c.BootstrapExpect }, want: 0,
		},
		"plain log variables": {
			env: []string{"LOG_FORMAT=json", "LOG_LEVEL=debug", "STREAMHOUSE_LOG_LEVEL=warn"},
			get: func(c Config) any { return c.LogFormat + " " + c.LogLevel }, want: "json warn",
		},
		"an explicit shard count is fixed": {
			flags: map[string]string{"shards": "6"},
			get:   func(c Config) any { return c.AutoShards }, want: false,
		},
		"shards of a large cluster": {
			flags: map[string]string{"bootstrap-expect": "5", "object-store": store},
			get:   func(c Config) any { return c.Shards }, want: 10,
		},
		"numbers without a unit": {yaml: "log-max-bytes: 1073741824\n", get: func(c Config) any { return c.LogMaxBytes }, want: int64(1 << 30)},
		"open to a network": {
			flags: map[string]string{"insecure": "true", "grpc-addr": ":50051", "advertise-addr": "n1.example"},
			get:   func(c Config) any { return c.Advertised(c.GRPCAddr) }, want: "n1.example:50051",
		},
		"empty file": {yaml: "# nothing yet\n", get: func(c Config) any { return c.LogFormat }, want: "text"},
		"unrelated variables": {
			env: []string{"STREAMHOUSE_ADDR=a:1", "STREAMHOUSE_PORT=tcp://10.0.0.1:50051", "STREAMHOUSE_SERVICE_HOST=10.0.0.1", "STREAMHOUSE_PORT_50051_TCP_ADDR=10.0.0.1", "STREAMHOUSE_HEADLESS_SERVICE_PORT_GRPC=50051"},
			get: func(c Config) any { return c.GRPCAddr }, want: "127.0.0.1:50051",
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := loadWith(t, tc.flags, tc.env, tc.yaml)
			require.NoError(t, err)
			require.Equal(t, tc.want, tc.get(c))
		})
	}
}

// rejections has one row for each kind of invalid setting, with the expected error.
var rejections = []struct {
	flags string // name=value, separated by spaces
	want  string
}{
	{"node-id=a/b", `--node-id: "a/b" must match [a-zA-Z0-9._-]{1,64}`},
	{"data-dir=", `--data-dir: must not be empty`},
	{"cluster-name=", `--cluster-name: "" must match [a-zA-Z0-9._-]{1,64}`},
	{"zone=a,b", `--zone: "a,b" must match [a-zA-Z0-9._-]{0,64}`},
	{"grpc-addr=localhost", `--grpc-addr: "localhost" must be HOST:PORT`},
	{"http-addr=localhost:99999", `--http-addr: invalid port "99999" in "localhost:99999": must be between 0 and 65535`},
	{"grpc-addr=10.0.0.1:1", `--grpc-addr: "10.0.0.1:1" is not a loopback address and has no TLS; add --tls-cert-file (see streamhouse tls init), or add --insecure to allow unauthenticated access`},
	{"kafka-addr=external=10.0.0.1:1", `--kafka-addr: "10.0.0.1:1" is not a loopback address and has no TLS; add --tls-cert-file (see streamhouse tls init), or add --insecure to allow unauthenticated access`},
	{"kafka-advertise=outside=logs:9092", `--kafka-advertise: unknown listener "outside"; --kafka-addr defines []`},
	{"raft-addr=:7000", `--raft-addr: ":7000" is not a loopback address and has no TLS; add --tls-cert-file (see streamhouse tls init), or add --insecure to allow unauthenticated access`},
	{"raft-addr=n1.example:7000", `--raft-addr: "n1.example:7000" is not a loopback address and has no TLS; add --tls-cert-file (see streamhouse tls init), or add --insecure to allow unauthenticated access`},
	{"insecure=true raft-addr=0.0.0.0:7000", `--raft-addr: "0.0.0.0:7000" is not an address that others can connect to; add --advertise-addr HOST, or listen on a specific address`},
	{"advertise-addr=n1:7000", `--advertise-addr: "n1:7000" must be a host name or an IP address without a port; the ports come from the listen addresses`},
	{"advertise-addr=0.0.0.0", `--advertise-addr: "0.0.0.0" is not an address that others can connect to`},
	{"raft-addr=127.0.0.1:8080", `--raft-addr: "127.0.0.1:8080" is already used by --http-addr; each listener needs its own port`},
	{"join=n2", `--join: "n2" must be HOST:PORT`},
	{"join=n2:7946", `--object-store: is required for a cluster of more than one node; specify an s3://, gs://, azblob:// or file:// URL that all nodes can reach`},
	{"bootstrap-expect=3", `--object-store: is required for a cluster of more than one node; specify an s3://, gs://, azblob:// or file:// URL that all nodes can reach`},
	{"bootstrap-expect=0", `--bootstrap-expect: is 0 and --join is not set, so this node would wait forever; specify --join HOST:PORT or --bootstrap-expect 1`},
	{"bootstrap-expect=-1", `--bootstrap-expect: -1 is outside the allowed range of 0 to 1000`},
	{"shards=1025", `--shards: 1025 is outside the allowed range of 0 to 1024`},
	{"shards=six", `--shards: "six" must be a number from 0 to 1024`},
	{"tls-key-file=k", `--tls-cert-file: is required by the other TLS settings; streamhouse tls init creates a certificate`},
	{"tls-mode=require", `--tls-cert-file: is required by the other TLS settings; streamhouse tls init creates a certificate`},
	{"tls-cert-file=c", `--tls-key-file: is required; specify the private key for c`},
	{"tls-key-file=-----BEGIN", `--tls-key-file: must be the path of a file, not its content`},
	{"tls-cert-file=c tls-key-file=k", `--tls-ca-file: is required; specify the CA that signed c`},
	{"tls-cert-file=c tls-key-file=k tls-ca-file=a", `--gossip-key-file: is required; generate a key with "streamhouse tls init" or "openssl rand -base64 32" and use it on all nodes`},
	{withTLS + "tls-mode=prefer gossip-addr=n1:1", `--gossip-addr: "n1:1" is not a loopback address and accepts plaintext; set --tls-mode require, or add --insecure to allow unauthenticated access`},
	{withTLS + "client-plaintext=true kafka-addr=n1:1", `--kafka-addr: "n1:1" is not a loopback address and accepts plaintext; remove --client-plaintext, or add --insecure to allow unauthenticated access`},
	{"advertise-client-addr=:50051", `--advertise-client-addr: ":50051" is not an address that others can connect to`},
	{"insecure=perhaps", `--insecure: "perhaps" must be true or false`},
	{"upload-bytes=64X", `--upload-bytes: "64X" must be a size in bytes such as 65536, 64MiB or 8GiB`},
	{"upload-bytes=-1", `--upload-bytes: "-1" must be a size in bytes such as 65536, 64MiB or 8GiB`},
	{"upload-bytes=1", `--upload-bytes: 1B is outside the allowed range of 1KiB to 4GiB`},
	{"upload-interval=1", `--upload-interval: "1" needs a unit (ms, s, m, h, d or w), such as 1s`},
	{"upload-interval=1ms", `--upload-interval: 1ms is outside the allowed range of 10ms to 24h`},
	{"log-max-bytes=256MiB", `--log-max-bytes: 256MiB must be larger than --checkpoint-bytes 256MiB; otherwise produce requests are rejected before the log is ever truncated`},
	{"log-retain-age=500ms", `--log-retain-age: 500ms must be at least 1s, or 0 to disable the limit`},
	{"log-max-bytes=100MiB checkpoint-bytes=1MiB", `--log-max-bytes: 100MiB must be larger than --log-retain-bytes 256MiB; otherwise produce requests are rejected permanently`},
	{"max-record-bytes=16MiB", `--max-request-bytes: 16MiB must be at least --max-record-bytes 16MiB plus 4KiB`},
	{"max-record-bytes=33MiB", `--max-record-bytes: 33MiB is outside the allowed range of 1KiB to 32MiB`},
	{"max-inflight-bytes=2MiB", `--max-inflight-bytes: 2MiB must be at least --max-request-bytes 16MiB`},
	{"raft-election-timeout=500ms", `--raft-election-timeout: 500ms must be at least --raft-heartbeat-timeout 1s`},
	{"raft-lease-timeout=2s", `--raft-lease-timeout: 2s must be at most --raft-heartbeat-timeout 1s`},
	{"replace-after=0s", `--replace-after: 0s is outside the allowed range of 1s to 30d`},
	{"log-format=xml", `--log-format: invalid value "xml": must be one of text, json`},
	{"log-level=loud", `--log-level: invalid value "loud": must be one of debug, info, warn, error`},
}

func TestLoadRejectsFlags(t *testing.T) {
	for _, tc := range rejections {
		t.Run(tc.flags, func(t *testing.T) {
			flags := make(map[string]string)
			for kv := range strings.FieldsSeq(tc.flags) {
				k, v, _ := strings.Cut(kv, "=")
				flags[k] = v
			}
			_, err := loadWith(t, flags, nil, "")
			require.EqualError(t, err, tc.want)
			var ce *Error
			require.ErrorAs(t, err, &ce)
		})
	}
}

func TestLoadRejectsEnvironment(t *testing.T) {
	for kv, want := range map[string]string{
		"STREAMHOUSE_NODEID=n1":                               `STREAMHOUSE_NODEID: is not a known setting; correct the name or unset it (did you mean STREAMHOUSE_NODE_ID?)`,
		"STREAMHOUSE_SOMETHING=1":                             `STREAMHOUSE_SOMETHING: is not a known setting; correct the name or unset it`,
		"STREAMHOUSE_SHARDS=x":                                `STREAMHOUSE_SHARDS: "x" must be a number from 0 to 1024`,
		"STREAMHOUSE_KAFKA_ADDR=a=127.0.0.1:1,a =127.0.0.1:2": `STREAMHOUSE_KAFKA_ADDR: "a=127.0.0.1:1,a =127.0.0.1:2": duplicate listener name "a"; use NAME=HOST:PORT with a different name for each listener`,
		"LOG_LEVEL=chatty":                                    `LOG_LEVEL: invalid value "chatty": must be one of debug, info, warn, error`,
		"STREAMHOUSE_CONFIG=/no/f.y":                          `--config: open /no/f.y: no such file or directory`,
	} {
		_, err := loadWith(t, nil, []string{kv}, "")
		require.EqualError(t, err, want)
	}
}

func TestLoadRejectsFile(t *testing.T) {
	for yaml, want := range map[string]string{
		"zone: a\nnode_id: n1\n":     `node.yaml:2: node_id is not a known setting; correct the name or remove it (did you mean node-id?)`,
		"zone: a\nzone: b\n":         `node.yaml:2: zone is set twice`,
		"- a\n":                      `node.yaml:1: must be a mapping of settings, such as node-id: n1`,
		"node-id: {a: b}\n":          `node.yaml:1: node-id: must be a plain value`,
		"zone:\n":                    `node.yaml:1: zone: must be a plain value`,
		"join: [[a]]\n":              `node.yaml:1: join: must be a list of plain values`,
		"\nupload-bytes: much\n":     `node.yaml:2: upload-bytes: "much" must be a size in bytes such as 65536, 64MiB or 8GiB`,
		"zone: a\n---\nzone: b\n":    `node.yaml: has more than one YAML document`,
		"zone: \"a\nnode-id: 'b'\n ": `node.yaml: yaml: `,
	} {
		_, err := loadWith(t, nil, nil, yaml)
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "\n")
	}
}

func TestNodeIDFromHost(t *testing.T) {
	for host, want := range map[string]string{
		"web-1.example.com":     "web-1.example.com",
		"my host (old)":         "my-host-old",
		"":                      "node",
		"äöü":                   "node",
		strings.Repeat("x", 99): strings.Repeat("x", 64),
	} {
		require.Equal(t, want, nodeIDFromHost(host))
	}
}

// Every field of Config appears in the table once, and every default is valid.
func TestTableIsComplete(t *testing.T) {
	c := defaults()
	var pointers []uintptr
	for _, s := range c.settings() {
		v := reflect.ValueOf(s.value).Elem()
		pointers = append(pointers, v.FieldByName("p").Pointer())
		require.NotEmpty(t, s.help, s.name)
	}
	fields := make(map[string]uintptr)
	for _, part := range []any{&c, &c.Settings, &c.Raft, &c.TLS, &c.OIDC} {
		rv := reflect.ValueOf(part).Elem()
		for i := range rv.NumField() {
			fields[rv.Type().Field(i).Name] = rv.Field(i).Addr().Pointer()
		}
	}
	for _, name := range []string{"Settings", "Raft", "TLS", "OIDC", "given", "Commit", "AutoShards"} {
		require.Contains(t, fields, name)
		delete(fields, name) // a nested struct, or not a setting
	}
	require.Len(t, pointers, len(fields))
	for name, field := range fields {
		require.Contains(t, pointers, field, name)
	}
}

// The table in docs/reference/configuration.md is generated. To update it, run go test ./node/config -run
// TestDocumentation -update-docs.
func TestDocumentation(t *testing.T) {
	var b strings.Builder
	b.WriteString("| Flag and YAML key | Environment variable | Value | Default | Description |\n| --- | --- | --- | --- | --- |\n")
	placeholders := strings.NewReplacer("<data-dir>", "`<data-dir>`", "<cluster-name>", "`<cluster-name>`")
	for _, s := range Settings() {
		val := s.Kind
		switch {
		case s.Kind == "word":
			val = "one of: " + s.Bounds
		case s.Kind == "bool":
			val = "true or false"
		case s.Bounds != "":
			val += ": " + s.Bounds
		}
		def := s.Default
		if def != "" {
			def = "`" + def + "`"
		}
		fmt.Fprintf(&b, "| `--%s` | `%s` | %s | %s | %s |\n", s.Name, strings.Join(s.Env, "`, `"), val, def, placeholders.Replace(s.Help))
	}
	doctest.Section(t, "../../docs/reference/configuration.md", "settings", b.String(), *updateDocs)
}

// The sample configurations in deploy/ are valid.
func TestDeployedConfigurations(t *testing.T) {
	paths, err := filepath.Glob("../../deploy/three-nodes/*.yaml")
	require.NoError(t, err)
	require.Len(t, paths, 3)
	for i, path := range paths {
		c, err := Load(Sources{File: path})
		require.NoError(t, err, path)
		require.Equal(t, fmt.Sprintf("n%d", i+1), c.NodeID)
		require.Len(t, c.Join, 2)
		require.Equal(t, 3, c.BootstrapExpect)
	}
}

// A container that is recreated on the same volume has a new host name, but must keep its node id.
func TestNodeIDFromDataDirectory(t *testing.T) {
	dir := t.TempDir()
	_, err := bootstrap.OpenIdentity(dir, "first-host", "streamhouse")
	require.NoError(t, err)
	cfg, err := Load(Sources{Flags: map[string]string{"data-dir": dir}})
	require.NoError(t, err)
	require.Equal(t, "first-host", cfg.NodeID)
	cfg, err = Load(Sources{Flags: map[string]string{"data-dir": dir, "node-id": "n2"}})
	require.NoError(t, err)
	_, err = bootstrap.OpenIdentity(dir, cfg.NodeID, cfg.ClusterName)
	require.ErrorContains(t, err, "belongs to node first-host", "a conflicting id must be reported")
}

func TestHomeDirectory(t *testing.T) {
	t.Setenv("HOME", "/home/x")
	for given, want := range map[string]string{"~/logs": "/home/x/logs", "~": "/home/x", "./~": "./~", "/a~b": "/a~b"} {
		cfg, err := Load(Sources{Flags: map[string]string{"data-dir": given}})
		require.NoError(t, err)
		require.Equal(t, want, cfg.DataDir)
	}
	_, err := Load(Sources{Flags: map[string]string{"data-dir": "~other/logs"}})
	require.ErrorContains(t, err, "current user's home directory")
}

func TestSpellingsOfTheFirstReleaseStayAccepted(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.Mkdir("~logs", 0o700))
	cfg, err := Load(Sources{Flags: map[string]string{"data-dir": "~logs", "max-record-bytes": "+1MiB"}})
	require.NoError(t, err)
	require.Equal(t, "~logs", cfg.DataDir)
	require.Equal(t, 1<<20, cfg.MaxRecordBytes)
}

func TestDataOfTheFirstReleaseIsFoundBelowALiteralTilde(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Chdir(t.TempDir())
	// Once a later release has created a node in the home directory, that one is in use. A corrupt file must not
	// change the choice, because the node would start from the other directory instead of reporting it.
	for _, dir := range []string{"~/data", filepath.Join(home, "data")} {
		require.NoError(t, os.MkdirAll(dir, 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(dir, "node.json"), []byte("corrupt"), 0o600))
		cfg, err := Load(Sources{Flags: map[string]string{"data-dir": "~/data"}})
		require.NoError(t, err)
		require.Equal(t, dir, cfg.DataDir)
	}
}

func TestLogsBelowALiteralTildeAreFoundWithoutAHome(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.MkdirAll("~/data/shards/0", 0o700))
	for _, home := range []string{"", os.DevNull, "/nonexistent"} {
		t.Setenv("HOME", home)
		cfg, err := Load(Sources{Flags: map[string]string{"data-dir": "~/data"}})
		require.NoError(t, err)
		require.Equal(t, "~/data", cfg.DataDir, home)
	}
}

// Each setting is reported with its value and source.
func TestEffectiveSettings(t *testing.T) {
	file := filepath.Join(t.TempDir(), "node.yaml")
	require.NoError(t, os.WriteFile(file, []byte("node-id: n1\nzone: a\n"), 0o600))
	cfg, err := Load(Sources{Flags: map[string]string{"zone": "b"}, Environ: []string{"STREAMHOUSE_SHARDS=3"}, File: file})
	require.NoError(t, err)
	got := make(map[string]SourcedValue)
	for _, g := range cfg.Effective() {
		got[g.Name] = g
	}
	require.Len(t, got, len(Settings()))
	require.Equal(t, SourcedValue{"node-id", "n1", file + ":1: node-id"}, got["node-id"])
	require.Equal(t, SourcedValue{"zone", "b", "--zone"}, got["zone"])
	require.Equal(t, SourcedValue{"shards", "3", "STREAMHOUSE_SHARDS"}, got["shards"])
	require.Equal(t, SourcedValue{"grpc-addr", "127.0.0.1:50051", ""}, got["grpc-addr"])
	require.Contains(t, cfg.GivenText(), "zone=b")
}

func TestOwnNames(t *testing.T) {
	cfg := Config{AdvertiseAddr: "node-0.logs", GRPCAddr: "[::]:1", RaftAddr: "127.0.0.1:2", GossipAddr: "db:3"}
	require.Equal(t, []string{"node-0.logs", "db"}, cfg.OwnNames())
}

const withTLS = "tls-cert-file=c tls-key-file=k tls-ca-file=a gossip-key-file=g "

// A node on a network accepts unauthenticated clients only with --insecure.
func TestNonLoopbackListenerRequiresCredentials(t *testing.T) {
	flags := map[string]string{
		"tls-cert-file": "c", "tls-key-file": "k", "tls-ca-file": "a", "gossip-key-file": "g", "client-anonymous": "true", "grpc-addr": "n1:1",
	}
	for insecure, mode := range map[string]string{"false": "enforce", "true": "off"} {
		flags["insecure"] = insecure
		c, err := loadWith(t, flags, []string{
			"STREAMHOUSE_TOKEN=of-a-client", "STREAMHOUSE_PROFILE=p", "STREAMHOUSE_PROFILES_FILE=f", "STREAMHOUSE_ALLOW_PLAINTEXT=true",
		}, "")
		require.NoError(t, err)
		require.Equal(t, mode, c.InitialSecurity)
		require.Equal(t, !c.Insecure, c.NeedsCredentials())
	}
}

func TestFileOfEmptyElementsIsRejectedUnparsed(t *testing.T) {
	for count, want := range map[int]string{1 << 18: "too many elements", maxFileBytes: "larger than the limit of 4MiB"} {
		path := filepath.Join(t.TempDir(), "node.yaml")
		require.NoError(t, os.WriteFile(path, []byte("join: ["+strings.Repeat("0,", count)+"]"), 0o600))
		costtest.RequireProportional(t, 2*count, func() {
			_, err := readFile(path)
			require.ErrorContains(t, err, want)
		})
	}
}
