// Package linkcheck finds the faults between two live nodes that replication and gossip survive or cannot explain: new
// connections that fail, gossip packets that are lost or cannot be decrypted, and rejected certificates.
//
// Its findings appear in the cluster status and in metrics, and never move a leader. The fitness of a node depends only
// on connections that are already open, which these faults may spare for months.
package linkcheck
