package synthetic

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"hash/crc64"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// The state machine has no command that adds a year, so this file edits snapshots in the format of
// docs/internals/format/metadata-snapshot.md.
const (
	snapshotPrefixBytes = 8
	snapshotWindowBytes = 1 << 20
	itemSegments        = 1000
)

// manifest is the part of a snapshot that describes a history.
type manifest struct {
	*History

	segments map[uint64][]*metav1.SegmentRef // by partition id
	objects  map[string]*metav1.ObjectItem
}

func newManifest(h *History, references [][]*metav1.SegmentRef) *manifest {
	m := &manifest{History: h, segments: make(map[uint64][]*metav1.SegmentRef), objects: make(map[string]*metav1.ObjectItem)}
	for number := range h.Partitions {
		id, refs, sealed := h.partitions[number].id, references[number], int64(0)
		for i, page := range h.pages(number) {
			name := refs[i].GetObject()
			m.objects[name], sealed = &metav1.ObjectItem{Object: name, ObjectBytes: uint64(page.sizeBytes()), LiveSegments: 1}, page.To
		}
		for slot := sealed; slot < h.slots; slot++ {
			e := h.entry(number, slot)
			if m.objects[e.Object] == nil {
				m.objects[e.Object] = &metav1.ObjectItem{Object: e.Object, ObjectBytes: e.ObjectBytes, SealedSegments: e.ObjectSegments}
			}
			m.objects[e.Object].LiveSegments++
			m.objects[e.Object].SealedSegments--
			refs = append(refs, e.Ref(id))
		}
		m.segments[id] = refs
	}
	return m
}

// addTo returns a snapshot with the history, given one in which the topic is empty.
func (m *manifest) addTo(snapshot []byte) ([]byte, error) {
	items, err := splitSnapshot(snapshot)
	if err != nil {
		return nil, err
	}
	var header metav1.SnapshotHeader
	if err := proto.Unmarshal(items[0], &header); err != nil {
		return nil, fmt.Errorf("decode the header: %w", err)
	}
	if g := m.generations(); g.Newest > 0 {
		header.Generations = &metav1.Generations{Newest: g.Newest, FirstUnswept: g.FirstUnswept, OpenedMs: time.Now().UnixMilli()}
	}
	messages := []proto.Message{&header}
	for _, raw := range items[1:] {
		item := new(metav1.SnapshotItem)
		if err := proto.Unmarshal(raw, item); err != nil {
			return nil, fmt.Errorf("decode an item: %w", err)
		}
		if len(item.GetAccess().GetPutUsers()) > 0 {
			continue // The administrator was only needed to cause the snapshot.
		}
		messages = append(messages, item)
		id := item.GetPartition().GetPartitionId()
		for chunk := range slices.Chunk(m.segments[id], itemSegments) {
			item.GetPartition().UploadedEndOffset = m.Offset(m.slots)
			more := &metav1.PartitionItem{PartitionId: id, Segments: chunk}
			messages = append(messages, &metav1.SnapshotItem{Item: &metav1.SnapshotItem_Partition{Partition: more}})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.objects)) {
		messages = append(messages, &metav1.SnapshotItem{Item: &metav1.SnapshotItem_Object{Object: m.objects[name]}})
	}
	return joinSnapshot(snapshot[:snapshotPrefixBytes], messages)
}

// splitSnapshot returns the messages of a valid snapshot.
func splitSnapshot(snapshot []byte) (items [][]byte, _ error) {
	z, err := zstd.NewReader(nil)
	if err != nil {
		return nil, err
	}
	defer z.Close()
	rest, err := z.DecodeAll(snapshot[snapshotPrefixBytes:], nil)
	if err != nil {
		return nil, fmt.Errorf("decompress the snapshot: %w", err)
	}
	for n := binary.BigEndian.Uint32(rest); n > 0; n = binary.BigEndian.Uint32(rest) {
		items, rest = append(items, rest[4:4+n]), rest[4+n:]
	}
	return items, nil
}

func joinSnapshot(prefix []byte, messages []proto.Message) ([]byte, error) {
	be, plain := binary.BigEndian, slices.Clone(prefix)
	for _, m := range messages {
		var err error
		if plain, err = (proto.MarshalOptions{}).MarshalAppend(be.AppendUint32(plain, uint32(proto.Size(m))), m); err != nil {
			return nil, err
		}
	}
	plain = be.AppendUint64(be.AppendUint32(plain, 0), uint64(len(messages)))
	plain = be.AppendUint32(plain, crc32.Checksum(plain, castagnoli))
	out := bytes.NewBuffer(slices.Clone(prefix))
	z, err := zstd.NewWriter(out, zstd.WithWindowSize(snapshotWindowBytes))
	if err != nil {
		return nil, err
	}
	if _, err := z.Write(plain[len(prefix):]); err != nil {
		return nil, err
	}
	err = z.Close()
	return out.Bytes(), err
}

// addToShard returns a shard's snapshot with the end offsets of the history, in the format of
// docs/internals/format/shard-snapshot.md. Topic is the oldest topic, so its partitions sort first.
func (h *History) addToShard(shard uint32, snapshot []byte) ([]byte, error) {
	be, end := binary.BigEndian, h.Offset(h.slots)
	var items []*metav1.ShardSnapshotItem
	for rest := snapshot[snapshotPrefixBytes:]; len(rest) > 0; rest = rest[4+be.Uint32(rest)+4:] {
		item := new(metav1.ShardSnapshotItem)
		if err := proto.Unmarshal(rest[4:4+be.Uint32(rest)], item); err != nil {
			return nil, fmt.Errorf("decode an item of shard %d: %w", shard, err)
		}
		if item.GetEnd() != nil {
			item.GetEnd().Items = uint64(len(items))
		}
		items = append(items, item)
		for i := 0; item.GetHeader() != nil && i < len(h.partitions); i++ {
			if p := &h.partitions[i]; p.shard == shard {
				state := &metav1.ShardPartition{PartitionId: p.id, NextOffset: end, UploadedEndOffset: end}
				items = append(items, &metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Partition{Partition: state}})
			}
		}
	}
	out := slices.Clone(snapshot[:snapshotPrefixBytes])
	for _, item := range items {
		data, err := proto.Marshal(item)
		if err != nil {
			return nil, err
		}
		out = be.AppendUint32(append(be.AppendUint32(out, uint32(len(data))), data...), crc32.Checksum(data, castagnoli))
	}
	return out, nil
}

// snapshotFiles returns the state files of a Raft group's finished snapshots. It fails if there is none.
func snapshotFiles(groupDir string) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(groupDir, "*", "snapshots", "*[0-9]", "state.bin"))
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("%s has no snapshot", groupDir)
	}
	return files, err
}

// editSnapshots replaces the state in each snapshot of a stopped replica.
func editSnapshots(groupDir string, edit func(state []byte) ([]byte, error)) error {
	files, err := snapshotFiles(groupDir)
	if err != nil {
		return err
	}
	for _, file := range files {
		state, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if state, err = edit(state); err != nil {
			return err
		}
		if err := replaceSnapshot(file, state); err != nil {
			return err
		}
	}
	return nil
}

// replaceSnapshot overwrites a state file, and updates the checksums beside it.
func replaceSnapshot(stateFile string, state []byte) error {
	dir := filepath.Dir(stateFile)
	text, err := os.ReadFile(filepath.Join(dir, "meta.json"))
	if err != nil {
		return err
	}
	var meta struct {
		raft.SnapshotMeta

		CRC []byte
	}
	if err := json.Unmarshal(text, &meta); err != nil {
		return fmt.Errorf("decode meta.json in %s: %w", dir, err)
	}
	meta.Size, meta.CRC = int64(len(state)), binary.BigEndian.AppendUint64(nil, crc64.Checksum(state, crc64.MakeTable(crc64.ECMA)))
	if text, err = json.Marshal(meta); err != nil {
		return err
	}
	sum := fmt.Appendf(nil, "%08x", crc32.Checksum(text, castagnoli))
	for name, data := range map[string][]byte{"state.bin": state, "meta.json": text, "meta.crc32c": sum} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}
