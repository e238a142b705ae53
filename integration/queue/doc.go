// Package queue tests queues with real nodes and real clients. Whatever Apache Kafka supports also runs against it, which
// shows that the expectations describe Kafka.
//
// # Scenarios
//
// The classes in testdata/java have one public method for each scenario. They run concurrently in one JVM, and each
// becomes a subtest. STREAMHOUSE_SCENARIOS=Locks,Fetches.recordLimitIsExact selects classes or methods.
//
// # Workers
//
// A worker gets the bootstrap addresses and a name, which is that of its queue and of its topic. It keeps the defaults of
// its library, except that it acknowledges explicitly. The key of a record is unique. Its value says what to do at the
// first delivery: accept, release, reject, or hang, which only the Java and Python workers support. Later deliveries are
// accepted. A worker prints these lines:
//
//	delivered KEY COUNT
//	confirmed KEY        the server has confirmed the accept; Spring does not report this
//	error TEXT
package queue
