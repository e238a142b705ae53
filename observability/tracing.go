package observability

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/credentials"
)

const (
	// flushTimeout limits the export of the remaining spans at shutdown.
	flushTimeout = 2 * time.Second
	// abortTimeout limits the wait for an aborted export to return.
	abortTimeout = 500 * time.Millisecond

	envEndpoint       = "OTEL_EXPORTER_OTLP_ENDPOINT"
	envTracesEndpoint = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	envProtocol       = "OTEL_EXPORTER_OTLP_PROTOCOL"
	envTracesProtocol = "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"
	envInsecure       = "OTEL_EXPORTER_OTLP_INSECURE"
	envTracesInsecure = "OTEL_EXPORTER_OTLP_TRACES_INSECURE"
	envSampler        = "OTEL_TRACES_SAMPLER"
	envSamplerArg     = "OTEL_TRACES_SAMPLER_ARG"
)

// samplers lists the valid values of OTEL_TRACES_SAMPLER.
var samplers = []string{
	"always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio",
}

// Tracing exports spans to an OTLP endpoint. It drops spans when its queue is full, so that a slow or unreachable
// endpoint never blocks a request.
type Tracing struct {
	provider *sdktrace.TracerProvider
	exporter sdktrace.SpanExporter
	endpoint *url.URL
}

// NewTracing configures tracing from the OpenTelemetry environment variables. It does not connect. Without an endpoint
// it returns nil, which is a valid, disabled Tracing. It rejects invalid values that the SDK would only log and ignore.
func NewTracing(ctx context.Context, nodeID string) (*Tracing, error) {
	name := envTracesEndpoint
	endpoint := os.Getenv(name)
	if endpoint == "" {
		name = envEndpoint
		endpoint = os.Getenv(name)
	}
	disabled, _ := strconv.ParseBool(strings.ToLower(os.Getenv("OTEL_SDK_DISABLED"))) // an invalid value means false, as in the SDK
	if endpoint == "" || disabled || strings.EqualFold(os.Getenv("OTEL_TRACES_EXPORTER"), "none") {
		return nil, nil //nolint:nilnil // a nil Tracing is disabled
	}
	u, err := url.Parse(endpoint)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, fmt.Errorf("%s: must be http://HOST:PORT or https://HOST:PORT", name) // omit the value, which may contain a password
	}
	if err := checkSampler(os.Getenv(envSampler), os.Getenv(envSamplerArg)); err != nil {
		return nil, err
	}
	exporter, err := newExporter(ctx, cmp.Or(os.Getenv(envTracesProtocol), os.Getenv(envProtocol), protocolOf(u)))
	if err != nil {
		return nil, err
	}
	res, err := newResource(ctx, nodeID)
	if err != nil {
		return nil, errors.Join(err, exporter.Shutdown(ctx))
	}
	return &Tracing{
		exporter: exporter,
		endpoint: u,
		provider: sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res)),
	}, nil
}

// WarnIfPlaintext logs a warning if spans leave this machine without TLS. Plaintext export is still allowed for
// backward compatibility.
func (t *Tracing) WarnIfPlaintext(log *slog.Logger) {
	if t == nil {
		return
	}
	plaintext := t.endpoint.Scheme == "http"
	if v := cmp.Or(os.Getenv(envTracesInsecure), os.Getenv(envInsecure)); v != "" { // in the SDK, this overrides the scheme
		plaintext = strings.EqualFold(v, "true")
	}
	if host := t.endpoint.Hostname(); plaintext && host != "localhost" && !net.ParseIP(host).IsLoopback() {
		log.Warn("traces are sent over the network without TLS; use an https:// endpoint for the collector", "endpoint", t.endpoint.Host)
	}
}

// protocolOf returns the default protocol for an endpoint: gRPC on the standard OTLP/gRPC port, and otherwise
// OpenTelemetry's default, HTTP.
func protocolOf(endpoint *url.URL) string {
	if endpoint.Port() == "4317" {
		return "grpc"
	}
	return "http/protobuf"
}

// newExporter returns an exporter for the protocol. The exporter reads its other settings from the environment.
func newExporter(ctx context.Context, protocol string) (sdktrace.SpanExporter, error) {
	var grpcOptions []otlptracegrpc.Option
	var httpOptions []otlptracehttp.Option
	if cfg := exporterTLS(); cfg != nil {
		grpcOptions = append(grpcOptions, otlptracegrpc.WithTLSCredentials(credentials.NewTLS(cfg)))
		httpOptions = append(httpOptions, otlptracehttp.WithTLSClientConfig(cfg))
	}
	switch strings.ToLower(protocol) {
	case "grpc":
		return otlptracegrpc.New(ctx, grpcOptions...)
	case "http/protobuf":
		return otlptracehttp.New(ctx, httpOptions...)
	default:
		return nil, fmt.Errorf("%s: %q must be grpc or http/protobuf", envProtocol, protocol)
	}
}

func checkSampler(sampler, arg string) error {
	sampler = strings.ToLower(strings.TrimSpace(sampler))
	if sampler != "" && !slices.Contains(samplers, sampler) {
		return fmt.Errorf("%s: invalid value %q: must be one of %s", envSampler, sampler, strings.Join(samplers, ", "))
	}
	if arg = strings.TrimSpace(arg); arg == "" || !strings.HasSuffix(sampler, "traceidratio") {
		return nil
	}
	if ratio, err := strconv.ParseFloat(arg, 64); err != nil || !(ratio >= 0 && ratio <= 1) {
		return fmt.Errorf("%s: %q must be a number from 0 to 1", envSamplerArg, arg)
	}
	return nil
}

// newResource describes this process in spans. OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES take precedence.
func newResource(ctx context.Context, nodeID string) (*resource.Resource, error) {
	b := Build()
	res, err := resource.New(ctx,
		resource.WithTelemetrySDK(),
		resource.WithAttributes(
			attribute.String("service.name", "streamhouse"),
			attribute.String("service.version", b.Version),
			attribute.String("service.instance.id", nodeID),
			attribute.String("streamhouse.node_id", nodeID),
			attribute.String("vcs.ref.head.revision", b.Revision),
		),
		resource.WithFromEnv(),
	)
	if err != nil {
		return nil, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	return res, nil
}

// Provider returns the tracer provider, or nil if tracing is disabled.
func (t *Tracing) Provider() trace.TracerProvider {
	if t == nil {
		return nil
	}
	return t.provider
}

// Close spends at most flushTimeout exporting the remaining spans, and then shuts tracing down. Spans that are not
// exported in time are dropped without an error.
func (t *Tracing) Close() error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err == nil {
		return nil
	}
	// An export is still in flight. Shutting down the exporter aborts it.
	ctx, cancelAbort := context.WithTimeout(context.Background(), abortTimeout)
	defer cancelAbort()
	_ = t.exporter.Shutdown(ctx) // best effort
	return nil
}
