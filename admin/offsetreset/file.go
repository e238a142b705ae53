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
	"github.com/streamhouse/streamhouse/internal/decodecost"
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
func ReadFile(r io.Reader, group string) ([]Target, error) {
	targets := &targetList{indexes: make(map[client.TopicPartition]int)}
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
		err = parseJSON(data, targets)
	default:
		err = parseCSV(data, group, targets)
	}
	if err != nil {
		return nil, err
	}
	if len(targets.list) == 0 {
		return nil, fmt.Errorf("the file has no offsets for group %q", group)
	}
	return targets.list, nil
}

// targetList collects targets. It rejects a repetition immediately, because a file has capacity for millions of them.
type targetList struct {
	list    []Target
	indexes map[client.TopicPartition]int
}

func (l *targetList) add(t Target) error {
	if first, repeated := l.indexes[t.TopicPartition]; repeated {
		return fmt.Errorf("%s: partition %d of topic %.255q already has an offset in %s", t.Origin, t.Partition, t.Topic, l.list[first].Origin)
	}
	l.indexes[t.TopicPartition], l.list = len(l.list), append(l.list, t)
	return nil
}

// maxColumns is far above the columns of a valid file. The CSV reader needs a hundred bytes even for an empty one.
const maxColumns = 1000

func checkColumns(data []byte) error {
	line, columns, quoted := 1, 1, false
	for _, c := range data {
		switch {
		case c == '"':
			quoted = !quoted
		case c == '\n':
			if line++; !quoted {
				columns = 1
			}
		case c == ',' && !quoted:
			if columns++; columns > maxColumns {
				return fmt.Errorf("line %d: got more than %d columns; expected 3 or 4", line, maxColumns)
			}
		}
	}
	return nil
}

func parseCSV(data []byte, group string, targets *targetList) error {
	if err := checkColumns(data); err != nil {
		return err
	}
	r := csv.NewReader(bytes.NewReader(data))
	r.FieldsPerRecord, r.TrimLeadingSpace, r.ReuseRecord = -1, true, true
	columns := 0
	for {
		row, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err // It names the line.
		}
		line, _ := r.FieldPos(0)
		origin, n, first := fmt.Sprintf("line %d", line), len(row), columns == 0
		switch {
		case strings.TrimSpace(strings.Join(row, "")) == "":
			continue
		case n != 3 && n != 4:
			return fmt.Errorf("%s: got %.80q; expected TOPIC,PARTITION,OFFSET or GROUP,TOPIC,PARTITION,OFFSET", origin, strings.Join(row, ","))
		case !first && n != columns:
			return fmt.Errorf("%s: got %d columns; expected %d, as in the lines before", origin, n, columns)
		}
		columns = n
		topic, partition, offset := strings.TrimSpace(row[n-3]), strings.TrimSpace(row[n-2]), strings.TrimSpace(row[n-1])
		if first && strings.EqualFold(partition, "partition") && strings.EqualFold(offset, "offset") {
			continue
		}
		t, err := newTarget(origin, topic, partition, offset)
		if err == nil && (n == 3 || row[0] == group) {
			err = targets.add(t)
		}
		if err != nil {
			return err
		}
	}
}

func parseJSON(data []byte, targets *targetList) error {
	if err := decodecost.Check("the file", len(data), decodecost.JSON(data)); err != nil {
		return err
	}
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
			return err
		}
		return fmt.Errorf("line %d: %w", 1+bytes.Count(data[:max(min(at, int64(len(data)))-1, 0)], []byte("\n")), err)
	}
	for i, p := range file.Partitions {
		offset := cmp.Or(p.To, p.Committed)
		if offset == "" { // the group had no offset for the partition
			continue
		}
		t, err := newTarget(fmt.Sprintf("partitions[%d]", i), cmp.Or(p.Topic, file.Topic), p.Partition.String(), offset.String())
		if err == nil {
			err = targets.add(t)
		}
		if err != nil {
			return err
		}
	}
	return nil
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
