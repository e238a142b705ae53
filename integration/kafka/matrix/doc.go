// Package matrix tests old and new releases of eight Kafka clients against one cluster. clients_test.go lists the
// releases. A cell of the matrix is one release of one client.
//
// Each client has a small driver program in drivers/, which is built or run against every listed release. Drivers keep
// the client's default settings wherever possible, and all of them accept the same commands:
//
//	produce BOOTSTRAP TOPIC COUNT CODEC...
//		Writes COUNT records with each codec. The keys are CODEC-0, CODEC-1 and so on.
//	idempotent BOOTSTRAP TOPIC COUNT
//		Writes COUNT records with an idempotent producer. The keys are idempotent-0, idempotent-1 and so on. The
//		driver waits for the result of the first record, and then sends a record every 2 ms without waiting.
//	consume BOOTSTRAP TOPIC COUNT GROUP
//		Reads COUNT records as a member of GROUP, and commits their offsets. A partition without a committed offset is
//		read from its start.
//	transact BOOTSTRAP TOPIC COUNT ACTION:NAME...
//		Runs one transaction for each operand, with TOPIC as the transactional id. Transaction i writes ten records with
//		the keys NAME-0 to NAME-9, waits for their results, and sends the offset 1 of partition i for the group TOPIC.
//		The action commit or abort then ends it. The action fence starts a second producer with the same id, tries to
//		commit with the first one, and continues with the second. The driver prints the result of ending each
//		transaction with NAME as the key, and runs no more transactions after a failed commit or abort action. Finally,
//		it reads COUNT committed records as a member of the group TOPIC-reader. The Go clients do this inside the test.
//
// The value of a record is its key repeated 20 times, so that every codec can compress it. Drivers log to stderr, and
// print one line per record to stdout:
//
//	acked KEY
//	failed KEY ERROR
//	record PARTITION OFFSET KEY VALUE
//
// Drivers make no assertions. The test compares their output with the records and committed offsets that it reads from
// the cluster itself.
package matrix
