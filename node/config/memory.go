package config

// The memory that a shard's replica uses regardless of the settings. docs/operating/sizing.md explains each part.
const (
	minTailBytesPerReplica  = 16 * mib
	outageBytesPerReplica   = 64 * mib
	positionBytesPerReplica = 16 * mib
	chartBytes              = 16 * mib
	kafkaBufferBytes        = 100 * mib
	replicasPerShard        = 3
)

// MaxHeapBytes returns the largest live heap that the settings allow, without the metadata, mirrors and queues.
func (c *Config) MaxHeapBytes() int64 {
	replicas := int64(c.Shards * replicasPerShard / max(c.BootstrapExpect, replicasPerShard))
	requests := 3 * c.MaxInflightBytes
	if len(c.KafkaAddr) > 0 {
		requests = 5*c.MaxInflightBytes + kafkaBufferBytes
	}
	shards := replicas * (c.UploadBytes + outageBytesPerReplica + positionBytesPerReplica)
	tail := max(c.TailBytes, replicas*minTailBytesPerReplica)
	return c.CacheBytes + tail + requests + shards + c.UploadMemoryBytes + c.MergeMemory + chartBytes
}
