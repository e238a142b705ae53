package certs

import (
	"net"
	"strings"
)

// EnvAllowPlaintext is the variable that lets the command and the Go client send secrets over the network without TLS.
const EnvAllowPlaintext = "STREAMHOUSE_ALLOW_PLAINTEXT"

// IsThisMachine reports whether a connection to host stays on loopback. No name but localhost counts, because others
// may resolve differently when they are dialed.
func IsThisMachine(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || strings.EqualFold(host, "localhost") || ip.IsLoopback() || ip.IsUnspecified()
}
