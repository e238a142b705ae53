// Package source connects a mirror to the cluster that it copies, which is Apache Kafka 2.0 or later, or StreamHouse.
//
// It is the only package that reads a mirror's secret. Whoever creates a mirror chooses its addresses, and the source
// chooses those that it advertises, so every connection is checked against the hosts that the secret lists. Errors
// carry reason.MirrorSourceFailed, and never contain a value from the secret.
package source
