package kafka

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Listener names a listener of [Brokers].
type Listener string

// The listeners that Options.Secure adds. With MutualTLS, the principal is the common name of the certificate.
const (
	TLS         Listener = "TLS"
	MutualTLS   Listener = "MTLS"
	SASL        Listener = "SASL"
	SASLOverTLS Listener = "SASLTLS"

	plaintext Listener = "PLAINTEXT"
)

// The credentials that the SASL listeners accept with PLAIN, SCRAM-SHA-256 and SCRAM-SHA-512.
const (
	User     = "reader"
	Password = "password-of-the-reader"
)

// quickSettings make a small cluster start, clean its logs and notice failures sooner than by default.
var quickSettings = []string{
	"offsets.topic.num.partitions=2", "transaction.state.log.num.partitions=2", "share.coordinator.state.topic.num.partitions=1",
	"group.initial.rebalance.delay.ms=0", "num.network.threads=1",
	"log.initial.task.delay.ms=0", "log.retention.check.interval.ms=500", "log.cleaner.backoff.ms=500",
	"log.cleaner.dedupe.buffer.size=8388608", "broker.heartbeat.interval.ms=500", "broker.session.timeout.ms=6000",
}

// settings returns the lines of a process's configuration file. A later line overrides an earlier one.
func (b *Brokers) settings(id int) []string {
	b.tb.Helper()
	if b.opts.Old && id == b.controllerID {
		host, port, _ := strings.Cut(b.controllerAddr, ":")
		return []string{"dataDir=" + b.dataDir(id), "clientPortAddress=" + host, "clientPort=" + port, "admin.enableServer=false"}
	}
	var roles, listeners []string
	if id > 0 {
		roles = append(roles, "broker")
		for name, addrs := range b.listeners {
			listeners = append(listeners, string(name)+"://"+addrs[id-1])
		}
	}
	if id == b.controllerID {
		roles = append(roles, "controller")
		listeners = append(listeners, "CONTROLLER://"+b.controllerAddr)
	}
	lines := []string{
		"log.dirs=" + b.dataDir(id), "listeners=" + strings.Join(listeners, ","), "inter.broker.listener.name=PLAINTEXT",
		"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TLS:SSL,MTLS:SSL,SASL:SASL_PLAINTEXT,SASLTLS:SASL_SSL",
		"auto.create.topics.enable=false", "transaction.state.log.min.isr=1", "share.coordinator.state.topic.min.isr=1",
	}
	for _, topics := range []string{"default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		lines = append(lines, fmt.Sprintf("%s.replication.factor=%d", topics, min(b.opts.Brokers, 3)))
	}
	authorizer := "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	if b.opts.Old {
		authorizer = "kafka.security.authorizer.AclAuthorizer"
		lines = append(lines, "broker.id="+strconv.Itoa(id), "zookeeper.connect="+b.controllerAddr)
	} else {
		lines = append(lines, "node.id="+strconv.Itoa(id), "process.roles="+strings.Join(roles, ","), "controller.listener.names=CONTROLLER",
			fmt.Sprintf("controller.quorum.voters=%d@%s", b.controllerID, b.controllerAddr))
	}
	if b.opts.Authorizer {
		lines = append(lines, "authorizer.class.name="+authorizer, "super.users=User:ANONYMOUS")
	}
	if b.opts.Secure {
		lines = slices.Concat(lines, certificateSettings(b.tb), loginSettings())
	}
	if !b.opts.KeepDefaults {
		lines = append(lines, quickSettings...)
	}
	return slices.Concat(lines, b.opts.Settings)
}

func loginSettings() []string {
	const module = ".sasl.jaas.config=org.apache.kafka.common.security."
	lines := []string{
		"listener.name.mtls.ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^.*CN=([^,]*).*$/$1/,DEFAULT",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
	}
	for _, prefix := range []string{"listener.name.sasl.", "listener.name.sasltls."} {
		lines = append(lines,
			prefix+"plain"+module+fmt.Sprintf("plain.PlainLoginModule required user_%s=%q;", User, Password),
			prefix+"scram-sha-256"+module+"scram.ScramLoginModule required;",
			prefix+"scram-sha-512"+module+"scram.ScramLoginModule required;")
	}
	return lines
}
