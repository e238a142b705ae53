package fetch

import (
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/storage/page"
)

// Reader serves the reads of one node. It is safe for concurrent use.
type Reader struct {
	cfg        Config
	meta       locate.Metadata
	auth       *auth.Authorizer
	router     *routing.Router
	locator    *locate.Locator
	watermarks *routing.Watermarks
	tracer     tracing.Tracer
	polls      *routing.Polls
	tails      *routing.Tails
	lags       followerLags
}

// New returns a Reader. It starts no goroutines.
func New(cfg Config) *Reader {
	polls := routing.NewPolls()
	return &Reader{
		cfg: cfg, meta: cfg.Metadata, auth: cfg.Auth, router: cfg.Router, locator: cfg.Locator,
		watermarks: cfg.Watermarks, tracer: cfg.Tracer, polls: polls, tails: routing.NewTails(cfg.Router, cfg.Watermarks, polls),
	}
}

// Pages returns the cache that resolves the page references in the manifests of ReadTrusted.
func (rd *Reader) Pages() *page.Cache { return rd.cfg.Pages }

// EndPolls makes all current and future long polls and follow-mode streams return without waiting, and stops the
// goroutines that have waited for them. It is idempotent.
func (rd *Reader) EndPolls() {
	rd.polls.End()
	rd.tails.Wait()
}
