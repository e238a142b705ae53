package offsetreset

import (
	"bytes"
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/client"
)

// maxFileBytes limits a file of offsets.
const maxFileBytes = 32 << 20

// Target is a new offset for one partition.
type Target struct {
	client.TopicPartition

	Offset int64
	// Origin says where the offset comes from, such as "line 3".
	Origin string
}

// ReadFile returns the offsets in a file. It accepts these formats:
//
//   - CSV with the columns topic, partition and offset, as kafka-consumer-groups exports it for one group;
//   - CSV with the group as an additional first column, of which it returns only the rows of the given group;
//   - the JSON output of "group describe", and the new offsets in that of "group reset" and "group undo".
//
// It returns at least one offset, and at most one for each partition.
func ReadFile(r io.Reader, group string) (targets []Target, err error) {
	data, err := io.ReadAll(io.LimitReader(r, maxFileBytes+1))
	data = bytes.TrimPrefix(data, []byte("\uFEFF"))
	switch {
	case err != nil:
		return nil, err
	case len(data) > maxFileBytes:
		return nil, fmt.Errorf("the file is larger than the limit of %d MiB", maxFileBytes>>20)
	case bytes.HasPrefix(data, []byte{0xff, 0xfe}) || bytes.HasPrefix(data, []byte{0xfe, 0xff}):
		return nil, errors.New("the file is encoded in UTF-16; save it as UTF-8")
	case bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")):
		targets, err = parseJSON(data)
	default:
		targets, err = parseCSV(data, group)
	}
	if err != nil {
		return nil, err
	}
	if len(targets) == 0 {
		return nil, fmt.Errorf("the file has no offsets for group %q", group)
	}
	origins := make(map[client.TopicPartition]string, len(targets))
	for _, t := range targets {
		if first, repeated := origins[t.TopicPartition]; repeated {
			return nil, fmt.Errorf("%s: partition %d of topic %.255q already has an offset in %s", t.Origin, t.Partition, t.Topic, first)
		}
		origins[t.TopicPartition] = t.Origin
	}
	return targets, nil
}

func parseCSV(data []byte, group string) (targets []Target, err error) {
	r := csv.NewReader(bytes.NewReader(data))
	r.FieldsPerRecord, r.TrimLeadingSpace = -1, true
	columns := 0
	for {
		row, err := r.Read()
		if errors.Is(err, io.EOF) {
			return targets, nil
		} else if err != nil {
			return nil, err // It names the line.
		}
		line, _ := r.FieldPos(0)
		origin, n, first := fmt.Sprintf("line %d", line), len(row), columns == 0
		switch {
		case strings.TrimSpace(strings.Join(row, "")) == "":
			continue
		case n != 3 && n != 4:
			return nil, fmt.Errorf("%s: got %.80q; expected TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET", origin, strings.Join(row, ","))
		case !first && n != columns:
			return nil, fmt.Errorf("%s: got %d columns; expected %d, as in the lines before", origin, n, columns)
		}
		columns = n
		topic, partition, offset := strings.TrimSpace(row[n-3]), strings.TrimSpace(row[n-2]), strings.TrimSpace(row[n-1])
		if first && strings.EqualFold(partition, "partition") && strings.EqualFold(offset, "offset") {
			continue
		}
		t, err := newTarget(origin, topic, partition, offset)
		if err != nil {
			return nil, err
		}
		if n == 3 || row[0] == group {
			targets = append(targets, t)
		}
	}
}

func parseJSON(data []byte) (targets []Target, err error) {
	var file struct {
		Topic      string `json:"topic"`
		Partitions []struct {
			Topic     string      `json:"topic"`
			Partition json.Number `json:"partition"`
			Committed json.Number `json:"committed_offset"`
			To        json.Number `json:"to"`
		} `json:"partitions"`
	}
	if err := json.Unmarshal(data, &file); err != nil {
		var at int64
		if e, ok := errors.AsType[*json.SyntaxError](err); ok {
			at = e.Offset
		} else if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			at, err = e.Offset, fmt.Errorf("unexpected %s in the field %q", e.Value, e.Field)
		} else {
			return nil, err
		}
		return nil, fmt.Errorf("line %d: %w", 1+bytes.Count(data[:max(min(at, int64(len(data)))-1, 0)], []byte("\n")), err)
	}
	for i, p := range file.Partitions {
		offset := cmp.Or(p.To, p.Committed)
		if offset == "" { // the group had no offset for the partition
			continue
		}
		t, err := newTarget(fmt.Sprintf("partitions[%d]", i), cmp.Or(p.Topic, file.Topic), p.Partition.String(), offset.String())
		if err != nil {
			return nil, err
		}
		targets = append(targets, t)
	}
	return targets, nil
}

func newTarget(origin, topic, partition, offset string) (Target, error) {
	if topic == "" {
		return Target{}, fmt.Errorf("%s: the topic is missing", origin)
	}
	number, err := strconv.ParseInt(partition, 10, 32)
	if err != nil || number < 0 {
		return Target{}, fmt.Errorf("%s: the partition is %.40q; expected a number from 0", origin, partition)
	}
	t := Target{TopicPartition: client.TopicPartition{Topic: topic, Partition: int32(number)}, Origin: origin}
	if t.Offset, err = strconv.ParseInt(offset, 10, 64); err != nil || t.Offset < 0 {
		return Target{}, fmt.Errorf("%s: the offset is %.40q; expected a number from 0", origin, offset)
	}
	return t, nil
}
