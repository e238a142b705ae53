package reach

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// checkGRPC accepts the response of any node of the cluster, because the address may be that of a load balancer.
func (k Checker) checkGRPC(ctx context.Context, dial dialFunc, clusterID, addr string) error {
	if clusterID != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, streamhousev1.ClusterIDHeader, clusterID)
	}
	creds := insecure.NewCredentials()
	if k.TLS != nil {
		creds = credentials.NewTLS(k.TLS)
	}
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return dial(ctx, "tcp", addr) }))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_, err = healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{})
	if _, why := streamhousev1.FindErrorInfo(status.Convert(err)); why == streamhousev1.ErrorReason_ERROR_REASON_WRONG_CLUSTER {
		return errors.New("it leads to another cluster")
	}
	if err != nil {
		return fmt.Errorf("health check: %s", status.Convert(err).Message())
	}
	return nil
}

func (k Checker) checkHTTP(ctx context.Context, dial dialFunc, addr string) error {
	live := url.URL{Scheme: "http", Host: addr, Path: "/live"}
	if k.TLS != nil {
		live.Scheme = "https"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, live.String(), http.NoBody)
	if err != nil {
		return err
	}
	res, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: k.TLS, DialContext: dial}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("GET /live: %w", err)
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("GET /live: got status %d; expected 200", res.StatusCode)
	}
	return nil
}

// checkKafka also checks which node responds, because a Kafka client must reach the leader itself.
func (k Checker) checkKafka(ctx context.Context, dial dialFunc, c client.Cluster, r Result) error {
	for _, n := range c.Nodes {
		if n.ID != r.Node && n.Alive && c.Listeners[n.ID][r.Listener] == r.Addr {
			return fmt.Errorf("%s advertises the same address, but each node needs its own", n.ID)
		}
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.Addr), kgo.Dialer(k.withTLS(dial)), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	defer cl.Close()
	broker := cl.SeedBrokers()[0]
	versions := &kmsg.ApiVersionsRequest{ClientSoftwareName: "streamhouse", ClientSoftwareVersion: "unknown"}
	if _, err := versions.RequestWith(ctx, broker); err != nil {
		return fmt.Errorf("request ApiVersions: %w", err)
	}
	if k.NeedsLogin {
		return nil
	}
	res, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}}).RequestWith(ctx, broker)
	if err != nil {
		return fmt.Errorf("request Metadata: %w", err)
	}
	return checkResponder(res, c, r)
}

// checkResponder relies on a node naming itself as the controller. An unfit node may name a healthy one instead, so only
// its cluster can be checked.
func checkResponder(res *kmsg.MetadataResponse, c client.Cluster, r Result) error {
	if res.ClusterID != nil && *res.ClusterID != c.ID {
		return fmt.Errorf("it leads to another cluster, whose id is %q", *res.ClusterID)
	}
	if c.Fitness[r.Node].State == client.FitnessUnfit {
		return nil
	}
	for _, b := range res.Brokers {
		if own := net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))); b.NodeID == res.ControllerID && own != r.Addr {
			return fmt.Errorf("it leads to another node or listener, which advertises %s", own)
		}
	}
	return nil
}

func (k Checker) withTLS(dial dialFunc) dialFunc {
	if k.TLS == nil {
		return dial
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		raw, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		cfg := k.TLS.Clone()
		cfg.ServerName, _, _ = net.SplitHostPort(addr) // The dial has validated the address.
		conn := tls.Client(raw, cfg)
		if err := conn.HandshakeContext(ctx); err != nil {
			_ = raw.Close()
			return nil, err
		}
		return conn, nil
	}
}
