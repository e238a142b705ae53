package config

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
	"github.com/streamhouse/streamhouse/internal/units"
	"github.com/streamhouse/streamhouse/shard"
)

// Config holds all settings of a node. Load reads it from flags, the environment and a YAML file. The settings method
// documents each field.
type Config struct {
	NodeID        string
	DataDir       string
	ClusterName   string
	Zone          string
	GRPCAddr      string
	HTTPAddr      string
	HTTPAPI       bool
	HTTPHosts     []string
	RaftAddr      string
	GossipAddr    string
	AdvertiseAddr string
	// AdvertiseClientAddr is the address at which gRPC clients reach this node, if it differs from the listen address.
	AdvertiseClientAddr string
	// KafkaAddr maps the names of the Kafka listeners to their listen addresses. The default listener has an empty
	// name. KafkaAdvertise holds their advertised addresses, if those are different.
	KafkaAddr, KafkaAdvertise map[string]string
	// AdvertiseFile is the file that the node waits for, and AddressesFile is the one that it writes. Both may be empty.
	AdvertiseFile, AddressesFile string
	// CreateTopics lists the topics that must exist before the node is ready.
	CreateTopics []Topic
	// KafkaPartitions is the number of partitions of a topic that is auto-created for a Kafka client. Zero disables
	// auto-creation.
	KafkaPartitions int
	// TransactionMaxTimeout limits the transaction timeout that a producer may request.
	TransactionMaxTimeout time.Duration
	// TransactionConnectionRule closes a Kafka connection whose transactional request may have been delayed.
	TransactionConnectionRule bool
	ObjectStore               string
	// ObjectStorePrice is in US dollars per gigabyte and month.
	ObjectStorePrice float64
	// Join lists the gossip addresses of other nodes.
	Join []string
	// BootstrapExpect is the number of new nodes required to bootstrap a cluster. Zero disables bootstrapping.
	BootstrapExpect int
	Shards          int
	// AutoShards means that Shards is the default, so that a new cluster adds shards as nodes join.
	AutoShards bool
	// Rejoin lets a node that was removed from the cluster join again as a new node.
	Rejoin bool

	shard.Settings

	// LowMemory has already been applied to the other fields.
	LowMemory        bool
	CacheBytes       int64
	MaxInflightBytes int64

	MaxRecordBytes  int
	MaxRequestBytes int
	// MaxConnections and MaxConnectionsPerHost apply to each client listener. Zero means no limit.
	MaxConnections, MaxConnectionsPerHost int

	// Raft holds the timeouts of all Raft groups. Its Commit field is not configurable.
	Raft replica.Timeouts

	ReplaceAfter time.Duration
	ObjectGrace  time.Duration

	GenerationInterval time.Duration
	PageEntries        int

	// UploadBytesPerSecond is 0 if there is no limit.
	UploadBytesPerSecond int64

	MergeBytesPerSecond int64
	MergeMemory         int64
	PurgeWithin         time.Duration

	MirrorSecretsDir string
	MirrorMemory     int64

	ScrubBytesPerSecond int64
	ScrubInterval       time.Duration

	BalanceInterval time.Duration

	TLS           certs.Settings
	MetricsPublic bool
	Insecure      bool

	// InitialSecurity is the security mode of a cluster that this node bootstraps; see also ChosenSecurity.
	InitialSecurity                            string
	BootstrapAdminFile, AdminSocket, AuditFile string
	OIDC                                       auth.OIDC

	LogFormat string
	LogLevel  string
	// MetricsTopics selects the topics that have their own metric series.
	MetricsTopics topiclabel.Filter
	// MetricsClients selects the clients that have their own metric series. The zero value selects none.
	MetricsClients topiclabel.Filter
	// FindingDelay is the time after which a client's mistake becomes a finding.
	FindingDelay time.Duration
	// MetricsLagSeries limits the series of each metric of consumer lag. Zero means no limit.
	MetricsLagSeries int

	given []SourcedValue // settings that were set explicitly

	// HTTPPathPrefix is empty, or starts with a slash and does not end with one.
	HTTPPathPrefix string
}

// Units of sizes.
const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40
)

// Rules for names. The second field is shown in errors.
var (
	nodeIDRule = nameRule{regexp.MustCompile(`^[a-zA-Z0-9._-]{1,64}$`), "[a-zA-Z0-9._-]{1,64}"}
	hostRule   = nameRule{regexp.MustCompile(`^[a-zA-Z0-9._-]{1,253}$`), "[a-zA-Z0-9._-]{1,253}, a host name without a scheme or port"}
	zoneRule   = nameRule{regexp.MustCompile(`^[a-zA-Z0-9._-]{0,64}$`), "[a-zA-Z0-9._-]{0,64}"}
)

// setting is one row of the settings table.
type setting struct {
	name  string
	value value
	def   string
	help  string
}

// settings returns the table of all settings. Each row has the name, the destination field with its limits, the default
// and the help text. Load computes the defaults of node-id, object-store, shards, bootstrap-expect, tls-mode,
// tls-node-name and initial-security.
func (c *Config) settings() []setting { return slices.Concat(c.clusterSettings(), c.tuningSettings()) }

// clusterSettings returns the settings that say who the node is, how it is reached, and which cluster it belongs to.
func (c *Config) clusterSettings() []setting {
	return []setting{
		{"node-id", name(&c.NodeID, nodeIDRule), "", "unique id of this node (default: the id stored in the data directory, or the host name)"},
		{"data-dir", text(&c.DataDir, "dir", true), "./data", "directory for this node's data"},
		{"cluster-name", name(&c.ClusterName, nodeIDRule), "streamhouse", "name of the cluster; nodes with a different name are ignored"},
		{"zone", name(&c.Zone, zoneRule), "", "failure domain of this node; the replicas of a shard are spread across zones"},

		{"grpc-addr", addr(&c.GRPCAddr), "127.0.0.1:50051", "listen address for gRPC clients"},
		{"http-addr", addr(&c.HTTPAddr), "127.0.0.1:8080", "listen address for /metrics, /health, /live, /ready and /debug/pprof/, and for --http-api"},
		{"http-api", boolean(&c.HTTPAPI), "false", "serve the JSON API at /api/v1/, the console at /ui/ and the schema registry on --http-addr"},
		{"http-hosts", hosts(&c.HTTPHosts), "", "comma-separated domain names, other than the advertised ones, under which --http-addr is reached if it needs neither TLS nor credentials"},
		{"http-path-prefix", pathPrefix(&c.HTTPPathPrefix), "", "path below which a reverse proxy publishes the API, the console and the schema registry, such as /streamhouse"},
		{"raft-addr", addr(&c.RaftAddr), "127.0.0.1:7000", "listen address for Raft and other node-to-node traffic"},
		{"gossip-addr", addr(&c.GossipAddr), "127.0.0.1:7946", "listen address for gossip (TCP and UDP)"},
		{"advertise-addr", text(&c.AdvertiseAddr, "host", false), "", "host name or IP address at which clients and other nodes reach this node, if it differs from the listen address"},
		{"advertise-client-addr", dialable(&c.AdvertiseClientAddr), "", "HOST:PORT at which gRPC clients reach this node through a load balancer or a forwarded port"},
		{"kafka-addr", namedAddrs(&c.KafkaAddr), "", "listen address for Kafka clients; name each listener if there are several: internal=10.0.0.1:9092,external=0.0.0.0:9093 (default: no listener)"},
		{"kafka-advertise", namedAddrs(&c.KafkaAdvertise), "", "address at which Kafka clients reach each named listener, if it differs from the listen address"},
		{"advertise-file", filePath(&c.AdvertiseFile), "", "at startup, wait for this file, advertise the addresses in it to gRPC and Kafka clients, and delete it; its lines are those of docker port, such as 9092/tcp -> localhost:32768"},
		{"addresses-file", filePath(&c.AddressesFile), "", "write the addresses of all listeners to this file as JSON, so that a program can learn the ports that were chosen for port 0"},
		{"create-topics", topics(&c.CreateTopics), "", "comma-separated topics to create at startup unless they exist, each as NAME[:PARTITIONS][:KEY=VALUE]..., such as orders:3,prices:6:cleanup.policy=compact"},
		{"kafka-partitions", number(&c.KafkaPartitions, 100000), "1", "number of partitions of topics that are auto-created for Kafka clients; 0 disables auto-creation"},
		{"transaction-max-timeout", duration(&c.TransactionMaxTimeout, time.Second, 24*24*time.Hour), "1h", "longest transaction timeout that a Kafka producer may request; an open transaction blocks committed readers for up to its timeout"},
		{"transactional-id-retention", duration(&c.TransactionalIDRetention, time.Second, 10*365*24*time.Hour), "7d", "delete a transactional id that has been idle for this long; a shard that is full evicts idle ids earlier"},
		{"transaction-connection-rule", boolean(&c.TransactionConnectionRule), "true", "close a Kafka connection if its transactional request may be a delayed duplicate; disable it only behind a proxy that pools connections"},

		{"tls-cert-file", filePath(&c.TLS.CertFile), "", "certificate of this node; enables TLS on all ports"},
		{"tls-key-file", filePath(&c.TLS.KeyFile), "", "private key for --tls-cert-file"},
		{"tls-ca-file", filePath(&c.TLS.CAFile), "", "CA certificates used to verify other nodes"},
		{"gossip-key-file", filePath(&c.TLS.GossipKeyFile), "", "gossip encryption keys, one per line; the first key encrypts, and all keys decrypt"},
		{"tls-mode", choice(&c.TLS.Mode, certs.ModeOff, certs.ModeAllow, certs.ModePrefer, certs.ModeRequire), "", "TLS mode between nodes (default: require if a certificate is set, otherwise off)"},
		{"tls-node-name", text(&c.TLS.NodeName, "host", false), "", "DNS name that identifies a certificate as a node certificate (default: node.<cluster-name>.streamhouse)"},
		{"client-ca-file", filePath(&c.TLS.ClientCAFile), "", "CA certificates used to verify clients (default: --tls-ca-file)"},
		{"client-plaintext", boolean(&c.TLS.ClientPlaintext), "false", "also accept plaintext clients, for example while they migrate to TLS"},
		{"client-anonymous", boolean(&c.TLS.ClientAnonymous), "false", "also accept TLS clients without a certificate, such as those that use a token or a password"},
		{"metrics-public", boolean(&c.MetricsPublic), "false", "serve /metrics without authentication"},
		{"insecure", boolean(&c.Insecure), "false", "allow unauthenticated listeners on non-loopback addresses"},

		{"initial-security", choice(&c.InitialSecurity, "off", "observe", "enforce"), "", "security mode of a new cluster, and of one with the mode off whose node leaves loopback or --insecure (default for a new cluster: enforce if any listener is on a non-loopback address and --insecure is not set, otherwise off)"},
		{"bootstrap-admin-file", filePath(&c.BootstrapAdminFile), "", "file that contains NAME, NAME:PASSWORD or NAME:TOKEN; creates this administrator if the cluster has none"},
		{"admin-socket", socketPath(&c.AdminSocket), "", "path of the admin Unix socket, whose clients have all permissions; \"off\" disables it (default: <data-dir>/admin.sock)"},
		{"oidc-issuer", text(&c.OIDC.Issuer, "url", false), "", "also accept JSON Web Tokens from this OpenID Connect issuer"},
		{"oidc-audience", text(&c.OIDC.Audience, "name", false), "", "audience that OIDC tokens must contain"},
		{"oidc-claim", text(&c.OIDC.Claim, "name", true), "sub", "OIDC token claim that contains the user name"},
		{"audit-file", filePath(&c.AuditFile), "", "append the audit log to this file as JSON (default: write it to the node's log)"},

		{"object-store", text(&c.ObjectStore, "url", false), "", "URL of the object store: s3://BUCKET/PREFIX?region=…, gs://BUCKET/PREFIX, azblob://CONTAINER/PREFIX?account=… or file:///DIR (default: file://<data-dir>/objects for a single node)"},
		{"object-store-price", price(&c.ObjectStorePrice), "0.023", "price of the object store in US dollars per GB and month, for the cost estimates of the HTTP API and the console"},
		{"join", list(&c.Join), "", "comma-separated gossip addresses of other nodes"},
		{"bootstrap-expect", number(&c.BootstrapExpect, 1000), "", "bootstrap a new cluster once this many new nodes have discovered each other; 0 never bootstraps (default: 1 without --join, otherwise 0)"},
		{"rejoin", boolean(&c.Rejoin), "false", "if this node was removed from the cluster, move its files aside and join as a new node; requires --join"},
		{"shards", number(&c.Shards, 1024), "0", "fixed number of shards in a new cluster; 0 means two per node, but at least 6, and more as nodes join"},
	}
}

// tuningSettings returns the limits, the intervals, and the settings of metrics and logs.
func (c *Config) tuningSettings() []setting {
	return []setting{
		{"max-commit-delay", duration(&c.MaxCommitDelay, 0, 100*time.Millisecond), "16ms", "longest time for which bulk writes wait to share a commit while the CPUs are saturated; 0 disables the delay"},
		{"upload-bytes", size(&c.UploadBytes, kib, 4*gib), "64MiB", "upload a shard's records to the object store once this many bytes are pending"},
		{"upload-interval", duration(&c.UploadInterval, 10*time.Millisecond, 24*time.Hour), "1m", "upload a shard's records once the oldest pending record is this old"},
		{"upload-bytes-per-second", size(&c.UploadBytesPerSecond, 0, tib), "0", "limit on the rate at which the shards, merges and mirrors of this node upload together; it must exceed the rate of the writes that the node leads; 0 means no limit"},
		{"upload-memory", size(&c.UploadMemoryBytes, 0, tib), "320MiB", "memory for the parallel uploads of all shards; each upload beyond a shard's first takes --upload-bytes of it"},
		{"group-initial-delay", duration(&c.GroupInitialDelay, 0, time.Minute), "500ms", "time for which the first member of an empty classic consumer group waits for more members, so that they cause only one rebalance"},
		{"group-offsets-retention", duration(&c.GroupOffsetsRetention, time.Second, 10*365*24*time.Hour), "7d", "delete a committed offset that has not been used for this long, once it is below the log start offset"},

		{"checkpoint-bytes", size(&c.CheckpointBytes, kib, tib), "256MiB", "truncate a shard's local log once it exceeds this size"},
		{"log-retain-bytes", size(&c.LogRetainBytes, 0, tib), "256MiB", "amount of a shard's local log to keep after truncation, for lagging followers and consumers"},
		{"log-retain-age", duration(&c.LogRetainAge, 0, 365*24*time.Hour), "24h", "age by which an uploaded record is removed from this node's disk and memory, regardless of --log-retain-bytes; 0 disables the limit"},
		{"log-max-bytes", size(&c.LogMaxBytes, mib, 1024*tib), "8GiB", "reject produce requests while the total size of this node's local logs exceeds this limit"},
		{"disk-min-free", size(&c.DiskMinFree, 0, 1024*tib), "1GiB", "reject produce requests while the data directory's disk has less free space than this"},

		{"low-memory", boolean(&c.LowMemory), "false", "use defaults for tests and development that fit into 256 MiB: one shard per node, and small caches and uploads"},
		{"cache-bytes", size(&c.CacheBytes, mib, 1024*tib), "256MiB", "memory for caching blocks read from the object store"},
		{"tail-bytes", size(&c.TailBytes, 0, 1024*tib), "256MiB", "memory for caching the newest records of all shards"},
		{"max-inflight-bytes", size(&c.MaxInflightBytes, mib, tib), "64MiB", "memory limit for in-flight requests, and separate limits of the same size for their decoded form and for unread responses; requests beyond it wait or are rejected"},

		{"max-record-bytes", size(&c.MaxRecordBytes, kib, 32*mib), "8MiB", "maximum size of a record"},
		{"max-request-bytes", size(&c.MaxRequestBytes, 64*kib, 48*mib), "16MiB", "maximum size of a request"},
		{"max-connections", number(&c.MaxConnections, 10_000_000), "0", "maximum number of connections per client listener; 0 means 10000 with TLS and unlimited without"},
		{"max-connections-per-host", number(&c.MaxConnectionsPerHost, 10_000_000), "0", "maximum number of connections per client listener from one address; 0 means 1000 with TLS and unlimited without"},

		{"raft-heartbeat-timeout", duration(&c.Raft.Heartbeat, 10*time.Millisecond, time.Minute), "1s", "time without contact from the leader after which a follower starts an election"},
		{"raft-election-timeout", duration(&c.Raft.Election, 10*time.Millisecond, time.Minute), "1s", "time that a candidate waits for votes; must be at least the heartbeat timeout"},
		{"raft-lease-timeout", duration(&c.Raft.Lease, 5*time.Millisecond, time.Minute), "500ms", "time without contact with a quorum after which a leader steps down; must be at most the heartbeat timeout"},

		{"replace-after", duration(&c.ReplaceAfter, time.Second, 30*24*time.Hour), "10m", "move a node's replicas to a spare node after the node has been down for this long"},
		{"object-grace", duration(&c.ObjectGrace, time.Second, 365*24*time.Hour), "1h", "time to wait before deleting an object that is no longer referenced"},
		{"undelete-window", duration(&c.UndeleteWindow, 0, maxUndeleteWindow), "", "time during which a deleted topic can be restored, and a reset of a group's offsets undone; 0 makes both permanent (default: 24h, but at most --purge-within)"},
		{"generation-interval", duration(&c.GenerationInterval, time.Second, 24*time.Hour), "1h", "time after which new objects get the next generation in their names; an upload that takes longer may be repeated"},
		{"page-entries", numberFrom(&c.PageEntries, 2, 4096), "4096", "number of old manifest entries that one page in the object store holds; lower values are for tests"},

		{"merge-bytes-per-second", size(&c.MergeBytesPerSecond, 0, tib), "32MiB", "rate at which merges, purges and compaction read and write objects, or three times the upload rate if that is higher; merges slow down while writes are delayed; 0 disables all three"},
		{"merge-memory", size(&c.MergeMemory, 16*mib, 64*gib), "256MiB", "memory for a merge or a compaction pass; half of it holds keys, at about 14 bytes per key"},
		{"purge-within", duration(&c.PurgeWithin, time.Second, 365*24*time.Hour), "24h", "rewrite an object at the latest this long after some of its records were deleted"},

		{"mirror-secrets-dir", text(&c.MirrorSecretsDir, "dir", false), "", "directory with the secrets that mirrors use to connect to their sources; every node needs the same secrets"},
		{"mirror-memory", size(&c.MirrorMemory, 16*mib, 64*gib), "256MiB", "memory for the records that mirrors have fetched and not uploaded yet; a node without mirrors uses none"},

		{"scrub-bytes-per-second", size(&c.ScrubBytesPerSecond, 0, tib), "8MiB", "rate at which the scrubber reads logs and objects to verify them; 0 disables scrubbing"},
		{"scrub-interval", duration(&c.ScrubInterval, time.Second, 365*24*time.Hour), "7d", "time between the starts of two scrub rounds, which omit sealed history"},

		{"balance-interval", duration(&c.BalanceInterval, time.Second, 24*time.Hour), "5m", "time between two checks of the balancer; it acts on an imbalance after three checks, and leaves a moved partition in place for six"},

		{"metrics-clients", topicFilter(&c.MetricsClients), "", "clients whose full name matches this regular expression get their own metric series, up to 1000; the rest are aggregated as (other) (default: no series by client)"},
		{"client-finding-delay", duration(&c.FindingDelay, 10*time.Second, time.Hour), "3m", "time for which a client must keep making a mistake before a finding starts, and avoid it before the finding ends"},
		{"metrics-lag-series", number(&c.MetricsLagSeries, 10_000_000), "0", "maximum number of series that the node exports for each metric of consumer lag; it keeps the worst partitions; 0 means unlimited"},
		{"metrics-topics", topicFilter(&c.MetricsTopics), "", "topics whose full name matches this regular expression get their own metric series; the rest are aggregated as (other) (default: all topics)"},
		{"log-format", choice(&c.LogFormat, "text", "json"), "text", "log format"},
		{"log-level", choice(&c.LogLevel, "debug", "info", "warn", "error"), "info", "minimum level to log"},
	}
}

const maxUndeleteWindow = 30 * 24 * time.Hour

// defaultUndeleteWindow lets an operator undo in the morning what a nightly job has done.
const defaultUndeleteWindow = 24 * time.Hour

// Error describes an invalid setting.
type Error struct {
	// Setting identifies where the user specified the setting: a flag, an environment variable, or a line in a file.
	Setting string
	// Problem explains what is wrong and what was expected.
	Problem string
}

// Error implements error. The message is a single line.
func (e *Error) Error() string { return e.Setting + ": " + e.Problem }

func invalid(flagName, format string, args ...any) error {
	return &Error{Setting: "--" + flagName, Problem: fmt.Sprintf(format, args...)}
}

// Validate returns an *Error for the first invalid setting. It expects all defaults to be filled in, as Load does.
func (c *Config) Validate() error {
	for _, s := range c.settings() {
		if err := s.value.check(); err != nil {
			return invalid(s.name, "%s", err)
		}
	}
	if err := c.validateTLS(); err != nil {
		return err
	}
	if err := c.validateOIDC(); err != nil {
		return err
	}
	if err := c.validateAddrs(); err != nil {
		return err
	}
	if err := c.validateCluster(); err != nil {
		return err
	}
	return c.validateRelatedLimits()
}

// listener is an address that this node binds.
type listener struct {
	flag, addr string
	// advertised is set if the listener has its own advertised address.
	advertised bool
}

func (c *Config) listeners() []listener {
	var ls []listener
	for _, s := range c.settings() {
		if f, ok := s.value.(*field[string]); ok && f.kindName == addrKind {
			ls = append(ls, listener{flag: s.name, addr: *f.p, advertised: f.p == &c.GRPCAddr && c.AdvertiseClientAddr != ""})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.KafkaAddr)) {
		ls = append(ls, listener{"kafka-addr", c.KafkaAddr[name], c.KafkaAdvertise[name] != ""})
	}
	return ls
}

func (c *Config) validateAddrs() error {
	if c.AdvertiseAddr != "" {
		if _, _, err := net.SplitHostPort(c.AdvertiseAddr); err == nil {
			return invalid("advertise-addr", "%q must be a host name or an IP address without a port; the ports come from the listen addresses", c.AdvertiseAddr)
		}
		if isWildcard(c.AdvertiseAddr) {
			return invalid("advertise-addr", "%q is not an address that others can connect to", c.AdvertiseAddr)
		}
	}
	seen := make(map[string]string)
	for _, l := range c.listeners() {
		a := l.addr
		host, port, err := net.SplitHostPort(a)
		if err != nil {
			return invalid(l.flag, "%s", err)
		}
		if reason := c.insecureReason(l.flag); reason != "" && !isLoopback(host) && !c.Insecure {
			return invalid(l.flag, "%q is not a loopback address and %s, or add --insecure to allow unauthenticated access", a, reason)
		}
		if isWildcard(host) && c.AdvertiseAddr == "" && !l.advertised {
			return invalid(l.flag, "%q is not an address that others can connect to; add --advertise-addr HOST, or listen on a specific address", a)
		}
		if other, taken := seen[a]; taken && port != "0" {
			return invalid(l.flag, "%q is already used by --%s; each listener needs its own port", a, other)
		}
		seen[a] = l.flag
	}
	for name := range c.KafkaAdvertise {
		if _, ok := c.KafkaAddr[name]; !ok {
			return invalid("kafka-advertise", "unknown listener %q; --kafka-addr defines %q", name, slices.Sorted(maps.Keys(c.KafkaAddr)))
		}
	}
	return nil
}

func (c *Config) validateCluster() error {
	if c.ObjectStore == "" {
		return invalid("object-store", "is required; specify an s3://, gs://, azblob:// or file:// URL that all nodes can reach")
	}
	if c.Shards == 0 {
		return invalid("shards", "must be between 1 and 1024, but is 0")
	}
	if c.BootstrapExpect == 0 && len(c.Join) == 0 {
		return invalid("bootstrap-expect", "is 0 and --join is not set, so this node would wait forever; specify --join HOST:PORT or --bootstrap-expect 1")
	}
	return nil
}

func (c *Config) validateRelatedLimits() error {
	switch {
	case c.LogMaxBytes <= c.CheckpointBytes:
		return invalid("log-max-bytes", "%s must be larger than --checkpoint-bytes %s; otherwise produce requests are rejected before the log is ever truncated", units.FormatSize(c.LogMaxBytes), units.FormatSize(c.CheckpointBytes))
	case c.LogMaxBytes <= c.LogRetainBytes:
		return invalid("log-max-bytes", "%s must be larger than --log-retain-bytes %s; otherwise produce requests are rejected permanently", units.FormatSize(c.LogMaxBytes), units.FormatSize(c.LogRetainBytes))
	case c.LogRetainAge > 0 && c.LogRetainAge < time.Second:
		return invalid("log-retain-age", "%s must be at least 1s, or 0 to disable the limit", units.FormatDuration(c.LogRetainAge))
	case c.MaxRequestBytes < c.MaxRecordBytes+requestOverheadBytes:
		return invalid("max-request-bytes", "%s must be at least --max-record-bytes %s plus %s", units.FormatSize(int64(c.MaxRequestBytes)), units.FormatSize(int64(c.MaxRecordBytes)), units.FormatSize(requestOverheadBytes))
	case c.MaxInflightBytes < int64(c.MaxRequestBytes):
		return invalid("max-inflight-bytes", "%s must be at least --max-request-bytes %s", units.FormatSize(c.MaxInflightBytes), units.FormatSize(int64(c.MaxRequestBytes)))
	case c.Raft.Election < c.Raft.Heartbeat:
		return invalid("raft-election-timeout", "%s must be at least --raft-heartbeat-timeout %s", c.Raft.Election, c.Raft.Heartbeat)
	case c.Raft.Lease > c.Raft.Heartbeat:
		return invalid("raft-lease-timeout", "%s must be at most --raft-heartbeat-timeout %s", c.Raft.Lease, c.Raft.Heartbeat)
	}
	return nil
}

// requestOverheadBytes is the maximum overhead of a request that contains one record.
const requestOverheadBytes = 4 * kib

// Advertised returns the address at which others reach the listener bound to listenAddr. It replaces the host with
// --advertise-addr, if that is set, and keeps the port.
func (c *Config) Advertised(listenAddr string) string {
	_, port, err := net.SplitHostPort(listenAddr)
	if err != nil || c.AdvertiseAddr == "" {
		return listenAddr
	}
	return net.JoinHostPort(c.AdvertiseAddr, port)
}

// AdvertisedKafka returns the address at which clients reach the named Kafka listener.
func (c *Config) AdvertisedKafka(name, listenAddr string) string {
	if addr := c.KafkaAdvertise[name]; addr != "" {
		return withBoundPort(addr, listenAddr)
	}
	return c.Advertised(listenAddr)
}

// withBoundPort replaces port 0 in an advertised address with the port of its listener.
func withBoundPort(advertised, listenAddr string) string {
	host, port, _ := net.SplitHostPort(advertised) // already validated
	_, bound, err := net.SplitHostPort(listenAddr)
	if port != "0" || err != nil {
		return advertised
	}
	return net.JoinHostPort(host, bound)
}

// OwnNames returns the host names, as opposed to IP addresses, that appear in this node's own addresses.
func (c *Config) OwnNames() []string {
	hosts := []string{c.AdvertiseAddr}
	for _, addr := range []string{c.GRPCAddr, c.RaftAddr, c.GossipAddr} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			hosts = append(hosts, host)
		}
	}
	var names []string
	for _, host := range hosts {
		if host != "" && net.ParseIP(host) == nil {
			names = append(names, host)
		}
	}
	return names
}

// isLoopback reports whether host is a loopback address or localhost. Other names are not resolved, because their
// addresses can change.
func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func isWildcard(host string) bool {
	if host == "" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}
