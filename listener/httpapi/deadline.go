package httpapi

import (
	"sync"
	"time"
)

// progressTimeout is how long a client may pause while it sends a body or reads a response.
const progressTimeout = 30 * time.Second

// deadline manages the read or the write deadline of a connection during one request. The request extends it while the
// client makes progress, and another goroutine may cut it short. It is safe for concurrent use.
type deadline struct {
	mu sync.Mutex
	// set changes the connection's deadline. Its errors are ignored, because the next read or write reports them.
	set   func(time.Time) error
	final bool // the deadline may no longer change
}

// extend gives the client progressTimeout for the next read or write.
func (d *deadline) extend() { d.change(progressTimeout, false) }

// cutOff makes all reads or writes fail after a grace period, including one that is already blocked.
func (d *deadline) cutOff(grace time.Duration) { d.change(grace, true) }

func (d *deadline) change(timeout time.Duration, final bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.final {
		d.final = final
		_ = d.set(time.Now().Add(timeout))
	}
}

// detach makes later calls do nothing, so that a late cutOff cannot affect the next request on the connection.
func (d *deadline) detach() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.final = true
}
