//go:build !linux

package transport

import "net"

// retransmitSooner does nothing, because only Linux has its socket options.
func retransmitSooner(net.Conn) {}
