// Package combined runs real Kafka clients against real nodes while several faults overlap. It then recovers the cluster
// from the bucket, and compares the logs with what the clients were told. Its test is TestCombinedFaults.
//
// A standby mirrors the cluster during the faults. Its logs must pass the same checks, and its copied offsets must never
// be ahead of the output that it has.
//
// Two applications with a repartition topic fail over to lagging standbys, one with --keep and one without, and every
// copied input must have an output. A queue works on topics that have a short retention, grow and are recreated, and must
// account for every job after the recovery. The packages application and ledger of the simulation have these workloads.
//
// An operator deletes, recreates, restores and replaces further topics under a running producer, a consumer group and a
// queue. One of them expires, and another is restored after the recovery. That workload is in package trash.
//
// One consumer group has members of both protocols, and is converted in both directions immediately before each outage.
// Package rolling checks that none of its partitions has two owners.
//
// # Settings
//
//	STREAMHOUSE_COMBINED_DURATION  how long to inject faults, such as 30m; each kind occurs at least once in any case
//	STREAMHOUSE_COMBINED_FAULTS    a comma-separated subset of pause, kill, partition, membership, reshard, move and store
//	STREAMHOUSE_COMBINED_SEED      repeats the choice of faults, but not the timing of the processes
//	LIBRDKAFKA_DEBUG               the debug setting of librdkafka, such as eos,broker
//
// The -artifacts flag of go test keeps the journals, and the logs of the nodes and the clients.
//
// # Clients
//
// A driver runs six clients of one library, which are named LIBRARY/ROLE. All drivers share the same topics.
//
//	writer      writes to "events", and writes values and tombstones to the compacted "table"
//	newcomer    starts a producer every second, which writes a few batches to each partition of "events"
//	transactor  writes to both topics in transactions, and aborts every fourth
//	relay       copies "events" to "relayed" exactly once, and aborts every tenth transaction
//	reader      reads "events" and "table" in a consumer group
//	worker      accepts the records of "events" and "table" from a queue of its own
//
// The client native/worker does the same through the gRPC API.
//
// The clients keep their default settings, except that producers are idempotent, and that consumers have a rack and read
// committed records from the start. A client that cannot continue reports its error and restarts, as an application
// would. Errors are counted and printed, but only a stall or a violation fails the test.
//
// A driver gets a directory, in which the file "servers" has the current bootstrap addresses. The first three roles
// finish when the file "stop" appears there.
//
// # Journals
//
// A driver appends one line for each event to LIBRARY.journal in that directory:
//
//	send CLIENT ID TOPIC PARTITION KEY VALUE         before a record is sent
//	ack CLIENT ID OFFSET                             the offset is negative if the library reports none
//	fail CLIENT ID ERROR                             the record may or may not be stored
//	read CLIENT ID TOPIC PARTITION KEY VALUE OFFSET
//	accepted CLIENT ID                               the queue has confirmed that the record is settled
//	begin CLIENT                                     the client's next records belong to a new transaction
//	committing CLIENT                                before the commit is requested
//	committed CLIENT
//	aborted CLIENT
//	error CLIENT ERROR
//	done CLIENT
//
// An ID has the form PRODUCER#NUMBER. It is unique, and travels in the record's only header, so that tombstones have one
// too. The value of a tombstone is written as "-". The value of a relay's output is the ID of its input.
//
// # Adding a workload
//
// Add its topics to topicConfigs and its clients to startWorkload, and let them write a journal. The checks of writes,
// transactions and reads then apply to them. A new guarantee needs a method in check_test.go, and a row in
// TestCheckDetectsFalsifiedHistories.
package combined
