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
	lags       followerLags
}

// New returns a Reader. It starts no goroutines.
func New(cfg Config) *Reader {
	return &Reader{
		cfg: cfg, meta: cfg.Metadata, auth: cfg.Auth, router: cfg.Router, locator: cfg.Locator,
		watermarks: cfg.Watermarks, tracer: cfg.Tracer, polls: routing.NewPolls(),
	}
}

// Pages returns the cache that resolves the page references in the manifests of ReadTrusted.
func (rd *Reader) Pages() *page.Cache { return rd.cfg.Pages }

// EndPolls makes all current and future long polls and follow-mode streams return without waiting. It is idempotent.
func (rd *Reader) EndPolls() { rd.polls.End() }
