package simulation

import (
	"bufio"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Trace writes one line per event, with the virtual time since the start of the run, the event's source and a message.
// It is safe for concurrent use.
type Trace struct {
	mu    sync.Mutex
	w     *bufio.Writer // guarded by mu
	start time.Time     // guarded by mu
	end   time.Duration // guarded by mu; set when the run ends, after which the virtual clock is unavailable
	// onLeader is called whenever a node logs that it became the leader of a shard.
	onLeader func(group, node string, term uint64)
	// onLine, if set, is called with every line that a node logs. It must not block or use the trace.
	onLine func(line string) // guarded by mu
	// watches holds the watches from WatchLog that have not matched a line yet.
	watches []*logWatch // guarded by mu
	// counts holds the number of log lines that contain each text from CountLog.
	counts map[string]int // guarded by mu
}

type logWatch struct {
	node, text string
	done       chan struct{}
}

// NewTrace returns a trace that is written to w. Flush must be called at the end.
func NewTrace(w io.Writer) *Trace { return &Trace{w: bufio.NewWriter(w), counts: make(map[string]int)} }

// begin sets the trace's start time. It must be called inside the bubble.
func (t *Trace) begin(onLeader func(group, node string, term uint64)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.start, t.onLeader = time.Now(), onLeader
}

// finish freezes the trace's clock.
func (t *Trace) finish() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.end = max(time.Since(t.start), 1)
}

// Event writes an event.
func (t *Trace) Event(source, format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.eventLocked(source, fmt.Sprintf(format, args...))
}

func (t *Trace) eventLocked(source, text string) {
	since := t.end
	if since == 0 && !t.start.IsZero() {
		since = time.Since(t.start)
	}
	// A failed write does not affect the run, and Flush reports it.
	_, _ = fmt.Fprintf(t.w, "%10.3fs %-8s %s\n", since.Seconds(), source, text)
}

// WatchLog returns a channel that is closed the next time the node logs a line that contains text. If node is empty, a
// line from any node matches.
func (t *Trace) WatchLog(node, text string) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	watch := &logWatch{node: node, text: text, done: make(chan struct{})}
	t.watches = append(t.watches, watch)
	return watch.done
}

// observeLog calls f with every line that a node logs from now on. f must not block or use the trace.
func (t *Trace) observeLog(f func(line string)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.onLine = f
}

// CountLog starts to count the lines that any node logs and that contain text. The returned function reads the count.
func (t *Trace) CountLog(text string) (count func() int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.counts[text] = 0
	return func() int {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.counts[text]
	}
}

// notifyLocked counts a line, and completes the watches that match it.
func (t *Trace) notifyLocked(node, line string) {
	if t.onLine != nil {
		t.onLine(line)
	}
	for text := range t.counts {
		if strings.Contains(line, text) {
			t.counts[text]++
		}
	}
	t.watches = slices.DeleteFunc(t.watches, func(watch *logWatch) bool {
		if watch.node != "" && watch.node != node || !strings.Contains(line, watch.text) {
			return false
		}
		close(watch.done)
		return true
	})
}

// Flush writes the buffered lines.
func (t *Trace) Flush() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.w.Flush()
}

// logs returns a writer for a node's log.
func (t *Trace) logs(node string) io.Writer { return nodeLog{t, node} }

type nodeLog struct {
	t    *Trace
	node string
}

var becameLeaderLine = regexp.MustCompile(`msg="became shard leader".* shard=(\d+) term=(\d+)`)

// Write implements io.Writer.
func (l nodeLog) Write(b []byte) (int, error) {
	l.t.mu.Lock()
	defer l.t.mu.Unlock()
	for line := range strings.Lines(string(b)) {
		line = strings.TrimSuffix(line, "\n")
		if at := strings.Index(line, " level="); at > 0 {
			line = line[at+len(" level="):]
		}
		l.t.eventLocked(l.node, strings.Replace(line, " node_id="+l.node, "", 1))
		l.t.notifyLocked(l.node, line)
		if m := becameLeaderLine.FindStringSubmatch(line); m != nil && l.t.onLeader != nil {
			var term uint64
			_, _ = fmt.Sscan(m[2], &term)
			l.t.onLeader("shard-"+m[1], l.node, term)
		}
	}
	return len(b), nil
}
