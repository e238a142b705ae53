// Package simulation runs complete clusters on a virtual clock. A seed determines the workload and the faults of each
// run, and package history checks the clients' operations against the guarantees of a log.
//
//	make simulate SEEDS=100
//	make simulate SEED=17
//
// A run has three nodes in one testing/synctest bubble (package cluster), with a simulated network, simulated disks and
// an in-memory object store. While the faults of the seed's Plan are injected, producers write with and without a
// producer id, readers read through every node, a consumer group commits offsets, and topics are created and deleted.
// The nodes merge, purge or compact about once per second, while consumers read a compacted topic and a topic with a
// short retention from their start again and again. Some seeds recover the cluster from the bucket on the way. Then all
// faults are healed, all data is read back through every node, and the manifest is compared with the bucket.
//
// Transaction runs (TransactionPlan) are a second family of seeds. Kafka clients of both protocol versions and native
// clients commit and abort transactions, a pipeline transforms their records, and faults strike during commits.
//
//	make simulate FAMILY=transactions SEEDS=100
//
// Move runs (MovePlan) are the third family. They run one of these workloads while an operator moves partitions and
// slots between shards, and faults strike at the steps of a move.
//
//	make simulate FAMILY=moves SEEDS=100
//
// Mirror runs (MirrorPlan) are the fourth family. The cluster mirrors a second one while partitions move and both have
// faults, until an operator promotes the topics.
//
//	make simulate FAMILY=mirror SEEDS=100
//
// Queue runs (QueuePlan) are the fifth family. Native and Kafka workers consume queues, and crash, stall and renew their
// locks, while an operator resets the queues and redrives their dead letters.
//
//	make simulate FAMILY=queues SEEDS=100
//
// Undelete runs (UndeletePlan) are the sixth family. Operators delete, recreate, restore and replace topics while
// clients use them, partitions move, and faults strike at these changes. Package trash has the workload.
//
//	make simulate FAMILY=undelete SEEDS=100
//
// Protocol runs (ProtocolPlan) are the seventh family. Members of the classic protocol, of the consumer protocol and of
// the Go client come and go in one consumer group, and faults strike at its conversions.
//
//	make simulate FAMILY=protocols SEEDS=100
//
// Sick runs (SickPlan) are the eighth family. One long fault leaves a node alive but sick, or affects all nodes
// equally. While it lasts, the run checks that writes make progress, where the leaders are, and which node the status
// names.
//
//	make simulate FAMILY=sick SEEDS=100
//
// Scripts (script_test.go) use the same cluster and checks with a fixed sequence of faults.
// docs/internals/adr/0015-simulation.md explains what a seed does and does not determine.
package simulation
