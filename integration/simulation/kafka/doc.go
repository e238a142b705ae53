// Package kafka provides small Kafka clients for simulated clusters: a transactional producer for both versions of the
// protocol, a committed reader, members of consumer groups in both protocols, and a share session.
//
// They follow the retry rules of the Java client, but send one request at a time and have no background work, so they
// cost little CPU time and a seed determines their requests. They also inject the one fault that needs to know the
// protocol: a request that is delivered after its client has abandoned the connection (KAFKA-17754).
package kafka
