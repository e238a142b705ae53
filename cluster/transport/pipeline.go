package transport

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// pipeline sends entries to one follower, with up to maxInflight requests in flight. Raft sends from a single
// goroutine.
type pipeline struct {
	conn *appendConn
	log  Log

	sent      chan *appendCall
	completed chan *appendCall
	responses chan raft.AppendFuture
	closed    chan struct{}
	once      sync.Once
	done      sync.WaitGroup
}

var _ raft.AppendPipeline = (*pipeline)(nil)

func newPipeline(conn *appendConn, log Log) *pipeline {
	p := &pipeline{
		conn: conn, log: log, completed: make(chan *appendCall), responses: make(chan raft.AppendFuture), closed: make(chan struct{}),
		sent: make(chan *appendCall, maxInflight-2), // The sender and the receiver each hold one more request.
	}
	p.done.Go(p.receive)
	p.done.Go(p.forwardResponses)
	return p
}

// AppendEntries implements raft.AppendPipeline. It splits entries beyond maxAppendBytes into further requests, each
// with its own response. If those entries were dropped instead, Raft would not resend them until the next proposal or
// the commit timeout.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	part := *args
	part.LeaderCommitIndex = p.log.OnDisk(args.LeaderCommitIndex)
	for {
		first, rest := splitEntries(part.Entries)
		sent := part
		sent.Entries = first
		f, err := p.send(&sent, resp)
		if err != nil || len(rest) == 0 {
			return f, err
		}
		last := first[len(first)-1]
		part.PrevLogEntry, part.PrevLogTerm, part.Entries = last.Index, last.Term, rest
		resp = new(raft.AppendEntriesResponse)
	}
}

func (p *pipeline) send(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	c := &appendCall{start: time.Now(), args: args, resp: resp, done: make(chan struct{}), closed: p.closed}
	if err := p.conn.writeRequest(args); err != nil {
		return nil, err
	}
	select {
	case p.sent <- c:
		return c, nil
	case <-p.closed:
		return nil, raft.ErrPipelineShutdown
	}
}

// receive reads the responses. It stops reading after an error, because a late response would be matched to the wrong
// request.
func (p *pipeline) receive() {
	var err error
	for {
		var c *appendCall
		select {
		case c = <-p.sent:
		case <-p.closed:
			return
		}
		if err == nil {
			err = p.conn.readResponse(c.resp, time.Now().Add(rpcTimeout))
		}
		if c.err = err; err != nil {
			c.resp.Success = false // Raft ignores the future's error.
			_ = p.conn.Close()     // Unblock a pending write.
		}
		close(c.done)
		select {
		case p.completed <- c:
		case <-p.closed:
			return
		}
	}
}

// forwardResponses passes responses to Raft in order, and buffers those that Raft does not consume. After a rejection,
// Raft stops consuming responses but may send a few more requests. If those requests blocked, this leader would never
// replicate to the follower again (https://github.com/hashicorp/raft/issues/612).
func (p *pipeline) forwardResponses() {
	var pending []raft.AppendFuture
	for {
		var next raft.AppendFuture
		var responses chan<- raft.AppendFuture
		if len(pending) > 0 {
			next, responses = pending[0], p.responses
		}
		select {
		case c := <-p.completed:
			pending = append(pending, c)
		case responses <- next:
			pending = pending[1:]
		case <-p.closed:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline. Requests in flight fail. It is idempotent.
func (p *pipeline) Close() error {
	p.once.Do(func() { close(p.closed) })
	_ = p.conn.Close() // It may already be closed.
	p.done.Wait()
	return nil
}

// appendCall is one request of a pipeline.
type appendCall struct {
	start  time.Time
	args   *raft.AppendEntriesRequest
	resp   *raft.AppendEntriesResponse
	err    error
	done   chan struct{}   // closed when resp or err is set
	closed <-chan struct{} // closed with the pipeline
}

// Error implements raft.AppendFuture.
func (c *appendCall) Error() error {
	select {
	case <-c.done:
		return c.err
	case <-c.closed:
		return raft.ErrPipelineShutdown
	}
}

// Start implements raft.AppendFuture.
func (c *appendCall) Start() time.Time { return c.start }

// Request implements raft.AppendFuture.
func (c *appendCall) Request() *raft.AppendEntriesRequest { return c.args }

// Response implements raft.AppendFuture.
func (c *appendCall) Response() *raft.AppendEntriesResponse { return c.resp }
