package cluster

import (
	"io"
	"sync"
)

// logOutput is a node's standard error, whose reader can stall.
type logOutput struct {
	w io.Writer

	mu      sync.Mutex
	resumed chan struct{} // guarded by mu; nil or closed unless writes block
}

// Write implements io.Writer.
func (o *logOutput) Write(b []byte) (int, error) {
	o.mu.Lock()
	resumed := o.resumed
	o.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
	return o.w.Write(b)
}

// BlockLog blocks the writes to the node's log output until resume is called. Calls must not overlap.
func (n *Node) BlockLog() (resume func()) {
	n.log.mu.Lock()
	defer n.log.mu.Unlock()
	resumed := make(chan struct{})
	n.log.resumed = resumed
	return func() { close(resumed) }
}
