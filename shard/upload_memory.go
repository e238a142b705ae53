package shard

// UploadMemory limits the memory that the shards of a node use for parallel uploads. It is safe for concurrent use.
//
// A shard's oldest upload needs none of it, so a shard whose uploads hang cannot stop the others. Each further upload is
// full, and so takes one slot of a fixed size. A free slot goes to a shard that is already waiting for one.
type UploadMemory struct {
	slots chan struct{} // holds a value for each slot that is taken
}

// NewUploadMemory returns the limit for a node with the given settings.
func NewUploadMemory(s Settings) UploadMemory {
	return UploadMemory{make(chan struct{}, s.UploadMemoryBytes/max(s.UploadBytes, 1))}
}

// UploadsLag reports whether this replica leads, and has more than a full upload waiting behind those in flight.
func (s *Shard) UploadsLag() bool {
	return s.LedTerm() != 0 && s.PendingBytes() > (2+s.uploadSlots.Load())*s.cfg.UploadBytes
}
