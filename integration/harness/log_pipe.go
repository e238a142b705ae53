package harness

import (
	"bytes"
	"os"
	"sync"

	"github.com/stretchr/testify/require"
)

// LogPipe carries a node's output to its log file, as a container runtime does.
type LogPipe struct {
	input   *os.File
	stalled sync.Mutex // held while the reader must wait
	wg      sync.WaitGroup
}

// PipeLog sends the node's output through a pipe. Call it before the node's first start.
func (n *Node) PipeLog() *LogPipe {
	n.t.Helper()
	log, err := os.OpenFile(n.logPath(1), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(n.t, err)
	r, w, err := os.Pipe()
	require.NoError(n.t, err)
	p := &LogPipe{input: w}
	n.output = w
	p.wg.Go(func() {
		defer func() { _, _ = r.Close(), log.Close() }()
		buf := make([]byte, 32<<10)
		for {
			size, err := r.Read(buf)
			if err != nil {
				return
			}
			p.stalled.Lock()
			_, _ = log.Write(bytes.ReplaceAll(buf[:size], []byte{0}, nil))
			p.stalled.Unlock()
		}
	})
	n.t.Cleanup(func() {
		_ = w.Close()
		p.wg.Wait()
	})
	return p
}

// Stall stops the reader and fills the pipe with zero bytes, so that the node's next write blocks. The caller must call
// resume once before the test ends.
func (p *LogPipe) Stall() (resume func()) {
	p.stalled.Lock()
	p.wg.Go(func() { _, _ = p.input.Write(make([]byte, 2<<20)) })
	return p.stalled.Unlock
}
