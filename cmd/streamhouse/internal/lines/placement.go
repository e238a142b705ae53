package lines

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"slices"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
)

const adviseRepartition = "use a topic with %s, or add --repartition to choose new partitions by key"

// The limits of the sample from which an import infers a partition count. Fewer keys could fit a count by chance.
const (
	minSampleKeys     = 8
	maxSampleKeys     = 64
	maxSampleKeyBytes = 1 << 10
	maxInferredCount  = 10_000
)

// keyHashes are the default partitioners of the Java and Go clients, of librdkafka, and of Sarama.
var keyHashes = [...]func(key []byte, partitions int32) int32{
	func(key []byte, partitions int32) int32 { return client.ByKey(&client.Record{Key: key}, partitions) },
	func(key []byte, partitions int32) int32 { return int32(crc32.ChecksumIEEE(key) % uint32(partitions)) },
	func(key []byte, partitions int32) int32 {
		h := fnv.New32a()
		_, _ = h.Write(key) // a hash cannot fail
		p := int32(h.Sum32()) % partitions
		return max(p, -p)
	},
}

// Placement keeps copied records in their partitions. It rejects a copy into a topic with another partition count,
// because producers derive the partition of a key from that count: they would send the key's new records to another
// partition than its copied ones, which breaks its order and its compaction.
type Placement struct {
	// Partitions is the partition count of the topic that gets the records.
	Partitions int32
	// Target names that topic in a sentence that ends with the count, as "topic orders has" does.
	Target string
	// Exact is set for an import, which requires a partition in every line, and trusts a line that states the topic's
	// partition count. Other input may have been edited, so each of its keys must be where a producer would put it.
	Exact bool
	// Ignore leaves all records to the producer's partitioner.
	Ignore bool

	// ruledOut marks the keyHashes that would have put an earlier key elsewhere. An import does not use it.
	ruledOut [len(keyHashes)]bool
	// sample has the partitions of some keys, and highest is the highest partition. Both cover only the lines of an import
	// that do not state a partition count.
	sample  map[string]int32
	highest int32
}

// Partitioner is the [client.Partitioner] for records that have been passed to [Placement.Place].
func Partitioner(r *client.Record, partitions int32) int32 {
	if r.Partition == client.Unassigned {
		return client.ByKey(r, partitions)
	}
	return r.Partition
}

// Keeps reports whether a line's partition matters. A topic with one partition cannot split a key.
func (p *Placement) Keeps(o Origin) bool {
	return !p.Ignore && (p.Exact || o.HasPartition && o.Partition != int64(client.Unassigned) && p.Partitions > 1)
}

// Place sets the partition of a record, or marks it as unassigned.
func (p *Placement) Place(r *client.Record, o Origin, line int64) error {
	if !p.Keeps(o) {
		r.Partition = client.Unassigned
		return nil
	}
	if problem := p.findProblem(r, o); problem != "" {
		return &InvalidError{line, problem}
	}
	r.Partition = int32(o.Partition) % p.Partitions // Only a record without a key can be from a partition that the topic lacks.
	if !p.Exact && !p.explainsKey(r) {
		return &InvalidError{line, fmt.Sprintf("has a key in partition %d, where producers would not put it in a topic with %s; "+
			"add --repartition to choose new partitions by key, or use --import if your producers have a partitioner of their own",
			r.Partition, output.Count(p.Partitions, "partition"))}
	}
	if !p.Exact || o.Partitions != 0 {
		return nil
	}
	p.highest = max(p.highest, r.Partition)
	if len(r.Key) > 0 && len(r.Key) <= maxSampleKeyBytes && len(p.sample) < maxSampleKeys {
		if p.sample == nil {
			p.sample = make(map[string]int32)
		}
		p.sample[string(r.Key)] = r.Partition
	}
	return nil
}

// findProblem completes the sentence "line N ...", or returns "" if the record can keep its partition.
func (p *Placement) findProblem(r *client.Record, o Origin) string {
	switch count := int64(p.Partitions); {
	case !o.HasPartition:
		return `has no field "partition"; add --repartition to choose partitions by key`
	case o.Partition < 0 || o.Partition >= fsm.MaxPartitions:
		return fmt.Sprintf("has partition %d; expected 0 to %d", o.Partition, fsm.MaxPartitions-1)
	case o.Partitions != 0 && (o.Partitions <= o.Partition || o.Partitions > fsm.MaxPartitions):
		return fmt.Sprintf("has topic_partitions %d; expected %d to %d", o.Partitions, o.Partition+1, fsm.MaxPartitions)
	case r.Key == nil && !p.Exact: // There is no key to split.
		return ""
	// An import of records without keys can leave further partitions empty.
	case o.Partitions > count, o.Partitions != 0 && o.Partitions < count && r.Key != nil:
		stated := output.Count(o.Partitions, "partition")
		return fmt.Sprintf("is from a topic with %s, but %s %d; "+adviseRepartition, stated, p.Target, count, stated)
	case o.Partition >= count:
		return fmt.Sprintf("is from partition %d, so it needs at least %d partitions, but %s %d; "+adviseRepartition,
			o.Partition, o.Partition+1, p.Target, count, "as many partitions as the original")
	case o.NewKey && count > 1:
		return "gets another key from --key-subject, which belongs in another partition; add --repartition to choose new partitions by key"
	default:
		return ""
	}
}

// explainsKey reports whether one common partitioner puts the record's key, and all earlier ones, where they are.
func (p *Placement) explainsKey(r *client.Record) bool {
	if len(r.Key) == 0 { // librdkafka spreads empty keys.
		return true
	}
	for i, hash := range keyHashes {
		p.ruledOut[i] = p.ruledOut[i] || hash(r.Key, p.Partitions) != r.Partition
	}
	return slices.Contains(p.ruledOut[:], false)
}

// End returns an error if the lines of an import that state no partition count may come from a topic with another.
func (p *Placement) End() error {
	if p.explainsSample(p.Partitions) {
		return nil
	}
	for count := p.highest + 1; len(p.sample) >= minSampleKeys && count <= maxInferredCount; count++ {
		if p.explainsSample(count) {
			inferred := output.Count(count, "partition")
			return fmt.Errorf("the keys of the input are placed as in a topic with %s, but %s %d; "+adviseRepartition,
				inferred, p.Target, p.Partitions, inferred)
		}
	}
	if len(p.sample) >= minSampleKeys && p.highest+1 == p.Partitions {
		return nil // The application has a partitioner of its own.
	}
	return fmt.Errorf("the keys of the input are not where producers would put them in a topic with %s; "+adviseRepartition+
		`; to keep the partitions anyway, add "topic_partitions":%d to each line`,
		output.Count(p.Partitions, "partition"), "as many partitions as the original", p.Partitions)
}

// explainsSample reports whether a common partitioner puts the sampled keys where they are.
func (p *Placement) explainsSample(count int32) bool {
	return slices.ContainsFunc(keyHashes[:], func(hash func([]byte, int32) int32) bool {
		for key, partition := range p.sample {
			if hash([]byte(key), count) != partition {
				return false
			}
		}
		return true
	})
}
