package client

import (
	"cmp"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

const (
	defaultShutdownTimeout = 20 * time.Second
	maxWorkerNameBytes     = 128
)

// WorkerConfig configures a [Worker]. A field's zero value selects its default.
type WorkerConfig struct {
	// Queue is the name of an existing queue. It is required.
	Queue string
	// Concurrency is the most handlers that run at the same time. The default is 1.
	Concurrency int
	// Name is what operators see as the holder of the worker's records, at most 128 bytes without control characters.
	// The default is Config.ClientID, reduced to fit these rules.
	Name string
	// ShutdownTimeout is how long handlers may continue after the context of [Worker.Run] has ended. Their contexts are
	// then canceled. The default is 20 s.
	ShutdownTimeout time.Duration
	// StopAfter makes Run return when it has handled this many deliveries. By default there is no limit.
	StopAfter int
	// OnOutcome, if not nil, is called for each delivery when the worker has finished with it. Calls may be concurrent,
	// and a call that blocks slows the worker down.
	OnOutcome func(Delivery, Outcome)
}

// Outcome says what a [Worker] did with a delivery.
type Outcome struct {
	// Action is SettleAccept, SettleRelease or SettleReject.
	Action SettleAction
	// HandlerErr is the error that the handler returned, or says why the handler did not run or return.
	HandlerErr error
	// Err is nil if the cluster has confirmed the action, or if an attempt had an unknown outcome and a retry found the
	// record in the state that the action leads to. Otherwise the record may be delivered again, or already was.
	Err error
}

// Validate returns a [*ConfigError] for the first invalid field, or nil.
func (c WorkerConfig) Validate() error {
	switch {
	case c.Queue == "":
		return configError("Queue", "is required")
	case !utf8.ValidString(c.Queue):
		return configError("Queue", "%q must be valid UTF-8", c.Queue)
	case c.Concurrency < 0:
		return configError("Concurrency", "got %d; must not be negative", c.Concurrency)
	case len(c.Name) > maxWorkerNameBytes || !utf8.ValidString(c.Name) || strings.ContainsFunc(c.Name, unicode.IsControl):
		return configError("Name", "must be valid UTF-8 of at most %d bytes, without control characters", maxWorkerNameBytes)
	case c.ShutdownTimeout < 0:
		return configError("ShutdownTimeout", "got %s; must not be negative", c.ShutdownTimeout)
	case c.StopAfter < 0:
		return configError("StopAfter", "got %d; must not be negative", c.StopAfter)
	}
	return nil
}

func (c WorkerConfig) withDefaults(clientID string) WorkerConfig {
	c.Concurrency = cmp.Or(c.Concurrency, 1)
	clientID = strings.Join(strings.FieldsFunc(clientID, unicode.IsControl), " ")
	c.Name = cmp.Or(c.Name, strings.ToValidUTF8(clientID[:min(len(clientID), maxWorkerNameBytes)], ""))
	c.ShutdownTimeout = cmp.Or(c.ShutdownTimeout, defaultShutdownTimeout)
	return c
}
