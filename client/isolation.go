package client

import streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"

// Isolation selects whether a consumer sees the records of open and aborted transactions. It corresponds to Kafka's
// isolation.level, and makes no difference in a topic without transactions.
type Isolation int

// Isolation levels.
const (
	// ReadCommitted returns only records that are committed or not transactional, and waits before the oldest open
	// transaction of a partition. It is the default.
	ReadCommitted Isolation = iota
	// ReadUncommitted also returns the records of open and aborted transactions.
	ReadUncommitted
)

func (i Isolation) proto() streamhousev1.Isolation {
	if i == ReadUncommitted {
		return streamhousev1.Isolation_ISOLATION_READ_UNCOMMITTED
	}
	return streamhousev1.Isolation_ISOLATION_UNSPECIFIED
}
