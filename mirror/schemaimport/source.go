package schemaimport

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// maxResponseBytes limits one response, and maxTotalBytes limits all responses, most of which stay in memory.
	maxResponseBytes = 32 << 20
	maxTotalBytes    = 1 << 30
	// concurrentReads limits the requests in flight to the source.
	concurrentReads = 4
	// A request that the source throttles or fails to serve is sent up to maxAttempts times. The backoff doubles.
	maxAttempts  = 5
	firstBackoff = 250 * time.Millisecond
)

// SourceConfig describes how to reach a registry. Without Dial, connections use the proxy of the environment.
type SourceConfig struct {
	source.Registry

	// Timeout limits each request.
	Timeout time.Duration
	Advice  Advice
}

// Advice tells the user what to do after a timeout, an invalid certificate and rejected credentials.
type Advice struct {
	Timeout, Certificate, Credentials string
}

// Source reads a registry through Confluent's REST API. It is safe for concurrent use.
type Source struct {
	base          string
	authorization string
	secrets       []string
	advice        Advice
	client        *http.Client
	received      atomic.Int64
}

// NewSource returns a Source. The caller must close it.
func NewSource(cfg SourceConfig) *Source {
	transport := &http.Transport{DialContext: cfg.Dial, TLSClientConfig: cfg.TLS, TLSHandshakeTimeout: cfg.Timeout, MaxIdleConnsPerHost: concurrentReads}
	if cfg.Dial == nil {
		transport.Proxy = http.ProxyFromEnvironment
	}
	s := &Source{advice: cfg.Advice, base: strings.TrimRight(cfg.URL.String(), "/"), client: &http.Client{
		Timeout:   cfg.Timeout,
		Transport: transport,
		// A redirect could send the credentials to a server that the user did not name.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
	switch {
	case cfg.Token != "":
		s.authorization, s.secrets = "Bearer "+cfg.Token, []string{cfg.Token}
	case cfg.Password != "":
		encoded := base64.StdEncoding.EncodeToString([]byte(cfg.User + ":" + cfg.Password))
		s.authorization, s.secrets = "Basic "+encoded, []string{encoded, cfg.Password}
	}
	return s
}

// Close closes the idle connections.
func (s *Source) Close() { s.client.CloseIdleConnections() }

// redact removes the credentials from text that the source has sent.
func (s *Source) redact(text string) string {
	for _, secret := range s.secrets {
		text = strings.ReplaceAll(text, secret, "[redacted]")
	}
	return text
}

// statusError is a response other than 200 OK.
type statusError struct {
	status int
	detail string
}

// Error implements error.
func (e *statusError) Error() string {
	return fmt.Sprintf("status %d %s%s", e.status, http.StatusText(e.status), e.detail)
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	return 0
}

// get decodes the response for a path into result.
func (s *Source) get(ctx context.Context, path string, result any) error {
	for attempt := 1; ; attempt++ {
		err := s.tryGet(ctx, path, result)
		if err == nil {
			return nil
		}
		status := statusOf(err)
		temporary := status == http.StatusTooManyRequests || status >= http.StatusInternalServerError && status != http.StatusNotImplemented
		if !temporary || attempt == maxAttempts {
			return fmt.Errorf("read the source: GET %s%s: %w", s.base, path, err)
		}
		if err := pause.For(ctx, firstBackoff<<(attempt-1)); err != nil {
			return err
		}
	}
}

// getOptional is like get, but leaves result unchanged if the source lacks the resource or the whole route.
func (s *Source) getOptional(ctx context.Context, path string, result any) error {
	err := s.get(ctx, path, result)
	switch statusOf(err) {
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusNotImplemented:
		return nil
	default:
		return err
	}
}

func (s *Source) tryGet(ctx context.Context, path string, result any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.base+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	req.Header.Set("Confluent-Accept-Unknown-Properties", "true") // Some releases omit newer fields without it.
	if s.authorization != "" {
		req.Header.Set("Authorization", s.authorization)
	}
	res, err := s.client.Do(req)
	if err != nil {
		return s.explain(ctx, err)
	}
	defer func() { _ = res.Body.Close() }() // the body is read-only
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes+1))
	switch {
	case err != nil:
		return s.explain(ctx, err)
	case res.StatusCode != http.StatusOK:
		return &statusError{res.StatusCode, s.detail(res, body)}
	case len(body) > maxResponseBytes:
		return fmt.Errorf("the response exceeds the limit of %d bytes", maxResponseBytes)
	case s.received.Add(int64(len(body))) > maxTotalBytes:
		return fmt.Errorf("the registry exceeds the limit of %d bytes", maxTotalBytes)
	}
	if err := json.Unmarshal(body, result); err != nil {
		return fmt.Errorf("the response is not that of a schema registry: %w", err)
	}
	return nil
}

// explain describes a failed request without its URL. The message can quote a malformed response, so it is redacted.
func (s *Source) explain(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("no response within %s; %s", s.client.Timeout, s.advice.Timeout)
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	hint := ""
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		hint = "; " + s.advice.Certificate
	}
	return fmt.Errorf("%.500s%s", s.redact(err.Error()), hint)
}

// detail returns what an error response says about its cause.
func (s *Source) detail(res *http.Response, body []byte) (text string) {
	if to, err := res.Location(); err == nil {
		return fmt.Sprintf("; redirects are not followed, so use the registry's own URL at %.200q", s.redact(to.Scheme+"://"+to.Host))
	}
	var e struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(body, &e) == nil && e.Message != "" {
		text = fmt.Sprintf(": %.200q", s.redact(e.Message))
	}
	if res.StatusCode == http.StatusUnauthorized || res.StatusCode == http.StatusForbidden {
		text += "; " + s.advice.Credentials
	}
	return text
}
