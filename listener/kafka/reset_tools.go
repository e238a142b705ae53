package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// adminClientIDPrefix starts the client id of Java's Admin, unless the application has configured another.
const adminClientIDPrefix = "adminclient-"

// adminDetector recognizes a connection of Java's Admin, whose OffsetCommit is the same as that of a consumer without
// membership. Kafka's tools describe a group before they reset it, which Java's consumer never does. Other libraries
// may use one connection for both purposes, so the same request proves nothing about them.
//
// Only the connection's reader uses it.
type adminDetector struct{ java, describedGroup bool }

func (d *adminDetector) observe(req kmsg.Request) {
	switch r := req.(type) {
	case *kmsg.ApiVersionsRequest:
		d.java = r.ClientSoftwareName == javaSoftwareName
	case *kmsg.DescribeGroupsRequest, *kmsg.ConsumerGroupDescribeRequest:
		d.describedGroup = true
	}
}

// fromAdminClient reports whether the request is known to come from a tool rather than a consumer.
func (c *requestContext) fromAdminClient() bool {
	return c.forwardedAdmin || strings.HasPrefix(c.clientID, adminClientIDPrefix) ||
		c.conn != nil && c.conn.admin.java && c.conn.admin.describedGroup
}
