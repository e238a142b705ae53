package fsm

import metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"

func init() {
	declare((*mutation).beginBackup, commandRules{level: FeatureLevelSafeguards, tooLow: backupTooLow})
}

func backupTooLow(current uint32) *Rejection {
	return wrongState("the cluster is at feature level %d, but recording a backup requires level %d", current, FeatureLevelSafeguards)
}

func (m *mutation) beginBackup(*metav1.BeginBackup) *Rejection {
	m.backupIndex = m.index
	return nil
}

// BackupIndex returns the log index of the last BeginBackup command in this recovery epoch, or 0 if there was none.
// Unlike Index, it does not advance in a cluster that has started from old disks.
func (v *View) BackupIndex() uint64 { return v.backupIndex }

// Lacks reports whether a backup of the same recovery epoch provably has a change that v has not applied. It
// examines only what no later command undoes, so a false result is no proof of the opposite.
func (v *View) Lacks(backup *View) bool {
	if backup.backupIndex > v.backupIndex || backup.nextPartition > v.nextPartition {
		return true
	}
	for t := range backup.StoredTopics() {
		for _, id := range t.PartitionIDs {
			saved, _ := backup.Partition(id)
			if p, ok := v.Partition(id); ok && (p.topic != saved.topic || p.UploadedEnd < saved.UploadedEnd) {
				return true
			}
		}
	}
	for d := range backup.DroppedObjects() {
		if v.ObjectListed(d.Name) {
			return true
		}
	}
	return false
}
