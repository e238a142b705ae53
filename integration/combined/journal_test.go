package combined_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// tombstone stands for a null value in a journal.
const tombstone = "-"

// content is the part of a record that its producer chooses.
type content struct {
	id         string
	partition  history.Partition
	key, value string
}

type record struct {
	content
	offset int64 // negative if it is unknown
}

// write is a record with what its producer was told.
type write struct {
	record
	client        string
	txn           *transaction // nil outside of a transaction
	acked, failed bool
}

// confirmed reports whether the producer was told that committed readers get the record.
func (w *write) confirmed() bool {
	if w.txn != nil {
		return w.txn.state == "committed"
	}
	return w.acked
}

// transaction holds the last event of a transaction: begin, committing, committed or aborted.
type transaction struct{ state string }

// role says what the checks expect of a client.
type role struct {
	// writes is set if the client writes until the test stops it.
	writes bool
	// reads lists the topics of which the client must get all committed records.
	reads []string
	// rereads is set if the client may get a record again, as the member of a group does after a rebalance.
	rereads bool
	// queued is set if the client reads from a queue: in any order, and repeatedly until it has accepted a record.
	queued bool
	// relays is the topic for each of whose committed records the client must commit one output.
	relays string
}

// clientLog is what one client has reported.
type clientLog struct {
	role
	name         string
	sent         []*write
	transactions []*transaction
	read         []record
	// accepted holds, by id, how many records the client had read when its accept was first confirmed.
	accepted map[string]int
	// positions holds the offset that follows the records that the client has read or relayed.
	positions map[history.Partition]int64
	done      bool
}

// journal combines the events of all clients. They come from several processes, so only the events of one client are
// ordered. This is why the checks of package history, which need a total order, do not apply.
type journal struct {
	clients map[string]*clientLog
	writes  map[string]*write // by id
	// ends holds the offset that follows the last acknowledged record outside of a transaction.
	ends   map[history.Partition]int64
	errors map[string]int
}

func newJournal() *journal {
	return &journal{
		clients: make(map[string]*clientLog), writes: make(map[string]*write),
		ends: make(map[history.Partition]int64), errors: make(map[string]int),
	}
}

func (j *journal) addClient(name string, r role) {
	j.clients[name] = &clientLog{role: r, name: name, accepted: make(map[string]int), positions: make(map[history.Partition]int64)}
}

// add applies one line of a driver's journal.
func (j *journal) add(line string) (err error) {
	event, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
	name, rest, _ := strings.Cut(rest, " ")
	c := j.clients[name]
	if c == nil {
		return errors.New("unknown client")
	}
	var txn *transaction
	if len(c.transactions) > 0 {
		txn = c.transactions[len(c.transactions)-1]
	}
	id, result, _ := strings.Cut(rest, " ")
	w, r := j.writes[id], record{offset: -1}
	switch {
	case event == "send" && w == nil:
		_, err = fmt.Sscan(rest, &r.id, &r.partition.Topic, &r.partition.Number, &r.key, &r.value)
		j.writes[id] = &write{record: r, client: name, txn: txn}
		c.sent = append(c.sent, j.writes[id])
	case event == "ack" && w != nil:
		_, err = fmt.Sscan(result, &w.offset)
		if w.acked = true; w.txn == nil {
			j.ends[w.partition] = max(j.ends[w.partition], w.offset+1)
		}
	case event == "fail" && w != nil:
		w.failed = true
		j.countError(name, "a write failed: "+result)
	case event == "read":
		_, err = fmt.Sscan(rest, &r.id, &r.partition.Topic, &r.partition.Number, &r.key, &r.value, &r.offset)
		c.read, c.positions[r.partition] = append(c.read, r), r.offset+1
	case event == "accepted":
		c.accepted[id] = cmp.Or(c.accepted[id], len(c.read))
	case event == "begin":
		c.transactions = append(c.transactions, &transaction{event})
	case (event == "committing" || event == "committed" || event == "aborted") && txn != nil:
		txn.state = event
	case event == "error":
		j.countError(name, rest)
	case event == "done":
		c.done = true
	default:
		err = errors.New("unexpected event")
	}
	return err
}

// errorDetails matches what differs between repetitions of an error: thread names, partitions, addresses and numbers.
var errorDetails = regexp.MustCompile(`\[[^\]]*\]|\S*\d\S*`)

func (j *journal) countError(client, text string) {
	library, _, _ := strings.Cut(client, "/")
	j.errors[library+": "+errorDetails.ReplaceAllString(strings.TrimSpace(text), "_")]++
}

// mark is a point in the journal that all clients must pass.
type mark struct {
	sent map[string]int
	ends map[history.Partition]int64
}

func (j *journal) mark() mark {
	m := mark{sent: make(map[string]int), ends: maps.Clone(j.ends)}
	for name, c := range j.clients {
		m.sent[name] = len(c.sent)
	}
	return m
}

// checkProgress returns an error that names each client that has not passed a mark. A producer must have the results of
// its earlier writes, and must have completed a later one. A consumer must have reached the mark in every partition.
func (j *journal) checkProgress(m mark) error {
	var behind []string
	for name, c := range j.clients {
		earlier, later := c.sent[:m.sent[name]], c.sent[m.sent[name]:]
		if i := slices.IndexFunc(earlier, func(w *write) bool { return w.txn == nil && !w.acked && !w.failed }); i >= 0 {
			behind = append(behind, fmt.Sprintf("%s has no result for %s in %s", name, earlier[i].id, earlier[i].partition))
		}
		if c.writes && !c.done && !slices.ContainsFunc(later, (*write).confirmed) {
			behind = append(behind, name+" has completed no new write")
		}
		for p, end := range m.ends {
			if (c.relays == p.Topic || slices.Contains(c.reads, p.Topic)) && c.positions[p] < end {
				behind = append(behind, fmt.Sprintf("%s is at offset %d of %d in %s", name, c.positions[p], end, p))
			}
		}
	}
	if len(behind) == 0 {
		return nil
	}
	slices.Sort(behind)
	return errors.New(strings.Join(behind, "; "))
}
