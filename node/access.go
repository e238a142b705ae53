package node

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/listener/httpapi"
)

// startAccess opens the audit log and creates the authorizer that all listeners share.
func (n *Node) startAccess(ctx context.Context, st *stack) error {
	first, err := n.cfg.FirstAdmin()
	if err != nil {
		return err
	}
	if err := n.openAudit(ctx, st); err != nil {
		return fmt.Errorf("--audit-file: %w", err)
	}
	n.metadata.plaintext = n.cfg.TLS.CertFile == ""
	n.auth = auth.New(auth.Config{
		Metadata: &n.metadata, RequireCredentials: n.cfg.NeedsCredentials(), OnNetwork: n.cfg.OnNetwork(), OIDC: n.cfg.OIDC, Registerer: n.reg,
		Audit: n.audit.Unsampled(), AuditChanges: n.audit.Reserved(), AuditErr: n.auditErr, Events: &n.events, NodeID: n.cfg.NodeID,
		Clients: n.clients,
	})
	st.push("audit", serve(ctx, "audit", n.fatal, n.auth.Run).stop)
	if first != nil {
		st.push("first administrator", serve(ctx, "--bootstrap-admin-file", n.fatal, func(ctx context.Context) error {
			return n.auth.Admin().Bootstrap(ctx, *first)
		}).stop)
	}
	return nil
}

// callerOf identifies the client of a TCP connection. It waits for the TLS handshake.
func callerOf(c net.Conn) auth.Caller {
	encrypted, certificate := certs.PeerTLS(c)
	return auth.NewCaller(c.RemoteAddr(), encrypted, certificate)
}

// httpAccess authorizes HTTP requests.
type httpAccess struct {
	auth  *auth.Authorizer
	hosts httpapi.Hosts
}

func httpCallContext(c net.Conn, r *http.Request, method string) context.Context {
	return auth.WithCall(r.Context(), httpapi.RequestCaller(callerOf(c), r).WithHeader(r.Header.Get("Authorization")), method)
}

// Host implements httpAuthorizer.
func (h httpAccess) Host(c net.Conn, r *http.Request) error {
	return h.hosts.Check(r, h.auth, callerOf(c))
}

// Metrics implements httpAuthorizer.
func (h httpAccess) Metrics(c net.Conn, r *http.Request) error {
	return h.auth.Authorize(httpCallContext(c, r, auth.HTTPMetrics), access.Describe, access.Cluster)
}

// Debug implements httpAuthorizer.
func (h httpAccess) Debug(c net.Conn, r *http.Request) error {
	return h.auth.AuthorizeDebug(httpCallContext(c, r, auth.HTTPDebug))
}

// Reasons implements httpAuthorizer.
func (h httpAccess) Reasons(c net.Conn, r *http.Request) bool {
	return h.auth.Allows(httpCallContext(c, r, auth.HTTPMetrics), access.Describe, access.Cluster)
}

// lazyMetadata gives the authorizer access to the metadata group. The indirection is needed because the authorizer
// serves HTTP requests before the group is open.
type lazyMetadata struct {
	atomic.Pointer[metadata.Group]

	plaintext bool
	// modeChosen is closed once a node that has moved to the network may serve clients. It is nil on other nodes.
	modeChosen chan struct{}
}

// choosingModeKey marks the context of the request that closes modeChosen, which must not wait for that.
type choosingModeKey struct{}

// awaitsMode reports whether clients must wait for modeChosen.
func (m *lazyMetadata) awaitsMode() bool {
	if m.modeChosen == nil {
		return false
	}
	select {
	case <-m.modeChosen:
		return false
	default:
		return true
	}
}

var emptyView = fsm.New().View()

// View implements auth.Metadata.
func (m *lazyMetadata) View() *fsm.View {
	if g := m.Load(); g != nil {
		return g.View()
	}
	return emptyView
}

// CaughtUp implements auth.Metadata. It returns false until the cluster is bootstrapped, because the security mode is
// unknown until then. If both TLS and security are off, it also returns true while the group has no leader, so that the
// node keeps serving from its snapshot, as earlier releases did.
func (m *lazyMetadata) CaughtUp() bool {
	g := m.Load()
	if g == nil || g.View().ClusterID() == "" || m.awaitsMode() {
		return false
	}
	if g.CaughtUp() {
		return true
	}
	_, hasLeader := g.Leader()
	return !hasLeader && m.plaintext && g.View().Access().Mode() == access.Off
}

// Barrier implements auth.Metadata. It also waits until the cluster is bootstrapped, and for modeChosen.
func (m *lazyMetadata) Barrier(ctx context.Context) error {
	g := m.Load()
	if g == nil {
		return metadata.ErrNoLeader
	}
	if m.awaitsMode() && ctx.Value(choosingModeKey{}) == nil {
		select {
		case <-m.modeChosen:
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", metadata.ErrNoLeader, ctx.Err())
		}
	}
	for view := g.View(); view.ClusterID() == ""; view = g.View() {
		if err := g.WaitApplied(ctx, view.Index()+1); err != nil {
			return err
		}
	}
	return g.Barrier(ctx)
}

// Propose implements auth.Metadata. It is called only after Barrier has succeeded, so the group is open.
func (m *lazyMetadata) Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	return m.Load().Propose(ctx, cmd)
}
