// Package rolling runs a consumer group under load, and replaces its members one at a time with members that use
// another group protocol. It works with StreamHouse and with Apache Kafka.
//
// All members append to one journal, from within their rebalance callbacks and their poll loops. The order of its lines
// is therefore the order of the events, whichever process reports them. Each line starts with the time in microseconds
// and the name of the member:
//
//	assign PARTITION          before the member reads the partition
//	revoke PARTITION          before the member releases the partition
//	lose PARTITION            the member has found that it no longer owns the partition
//	read PARTITION OFFSET
//	commit PARTITION OFFSET   the coordinator has acknowledged the commit
//	die ERROR                 the library has given the application an error that it cannot ignore
//
// The programs in testdata each run one member. Their arguments are the journal, the member's name, the topic, and the
// client's settings as NAME=VALUE. They close their consumer when the file JOURNAL.NAME appears.
package rolling
