package transport

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

// pipeline sends entries to one follower, with up to maxInflight requests in flight. Raft sends from a single
// goroutine, and sendNotices from another.
type pipeline struct {
	owner    *RaftTransport
	follower raft.ServerID
	conn     *appendConn

	sendMu      iomutex.Mutex // guards the writing side of conn, and keeps sent in the order of the writes
	lastSentAt  time.Time     // guarded by sendMu
	lastAskedAt time.Time     // guarded by sendMu; when Raft last passed a request
	noticeDue   *time.Timer   // wakes sendNotices
	noticeIndex uint64        // guarded by owner.mu; the entry whose notice is waiting, or 0
	mustRepeat  atomic.Bool   // see repeatCommitIndex
	failed      atomic.Bool   // a request has failed or was rejected
	appendBytes atomic.Int64  // limits the size of the next request; see resize

	sent      chan *appendCall
	completed chan *appendCall
	responses chan raft.AppendFuture
	closed    chan struct{}
	once      sync.Once
	done      sync.WaitGroup
}

var _ raft.AppendPipeline = (*pipeline)(nil)

func (r *RaftTransport) openPipeline(follower raft.ServerID, conn *appendConn) *pipeline {
	p := &pipeline{
		owner: r, follower: follower, conn: conn, sendMu: iomutex.New(), noticeDue: time.NewTimer(0),
		completed: make(chan *appendCall), responses: make(chan raft.AppendFuture), closed: make(chan struct{}),
		sent: make(chan *appendCall, maxInflight-2), // The sender and the receiver each hold one more request.
	}
	p.appendBytes.Store(backlogBytes)
	r.mu.Lock()
	r.pipelines = append(r.pipelines, p)
	p.scheduleNoticeLocked() // An entry may have been announced before the pipeline opened.
	r.mu.Unlock()
	p.done.Go(p.sendNotices)
	p.done.Go(p.receive)
	p.done.Go(p.forwardResponses)
	return p
}

// AppendEntries implements raft.AppendPipeline. It splits entries beyond appendBytes into further requests, each with
// its own response, and then sends the follower's backlog. Raft would not send either until the next proposal or the commit
// timeout.
//
// A redundant request is not sent and gets no response, because only the follower can confirm this leader.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	part := *args
	part.LeaderCommitIndex = p.owner.cfg.Log.OnDisk(args.LeaderCommitIndex)
	if p.isRedundant(&part) {
		c := p.newCall(args, resp)
		close(c.done)
		return c, nil
	}
	end := p.owner.backlogEnd(args)
	for {
		first, rest := splitEntries(part.Entries, int(p.appendBytes.Load()))
		sent := part
		sent.Entries = first
		if err := p.owner.withholdRemoval(p.follower, &sent); err != nil {
			return nil, err
		}
		p.owner.raiseCommitIndex(&sent)
		c := p.newCall(&sent, resp)
		if err := p.send(c); err != nil {
			return nil, err
		}
		if len(rest) == 0 && (lastIndex(&sent) >= end || p.failed.Load()) {
			return c, nil
		}
		part.Entries = first
		advance(&part, rest)
		if len(rest) == 0 {
			p.owner.addBacklog(&part, end, backlogBytes)
			if len(part.Entries) == 0 {
				return c, nil
			}
			*args = part // Raft continues after these entries.
		}
		resp = new(raft.AppendEntriesResponse)
	}
}

func (p *pipeline) newCall(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) *appendCall {
	return &appendCall{start: time.Now(), args: args, resp: resp, done: make(chan struct{}), closed: p.closed}
}

// send writes a request, and waits until another may follow. The caller must hold sendMu.
func (p *pipeline) send(c *appendCall) error {
	if err := p.conn.writeRequest(c.args); err != nil {
		return err
	}
	p.lastSentAt = c.start
	select {
	case p.sent <- c:
		return nil
	case <-p.closed:
		return raft.ErrPipelineShutdown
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
			if errors.Is(err, errChecksum) {
				p.owner.cfg.Logger.Error("received a corrupt Raft response; closing the connection", "from", p.conn.RemoteAddr().String(), "error", err)
			}
		}
		if c.err = err; err != nil {
			c.resp.Success = false // Raft ignores the future's error.
			_ = p.conn.Close()     // Unblock a pending write.
		}
		if !c.resp.Success {
			p.failed.Store(true)
		}
		p.resize(c)
		p.owner.recordGrant(p.follower, c.args.Term, c.start, c.resp)
		close(c.done)
		if c.isNotice && c.resp.Success { // Raft needs to know only that the pipeline has failed.
			continue
		}
		select {
		case p.completed <- c:
		case <-p.closed:
			return
		}
	}
}

// resize adapts the size of the requests to the response time of the last one. The commit index advances only with complete
// requests, so large ones on a narrow link would make a busy leader look stalled.
func (p *pipeline) resize(c *appendCall) {
	limit := backlogBytes
	if time.Since(c.start) < quickResponse {
		limit = raiseLimit(int(p.appendBytes.Load()), c.args)
	}
	p.appendBytes.Store(int64(limit))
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
	p.owner.mu.Lock()
	defer p.owner.mu.Unlock()
	p.owner.pipelines = slices.DeleteFunc(p.owner.pipelines, func(other *pipeline) bool { return other == p })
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

	isNotice bool // the request comes from sendNotice, not from Raft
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
