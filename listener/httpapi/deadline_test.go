package httpapi

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/inflight"
)

// pipeListener accepts in-memory connections, which unlike sockets work on a virtual clock.
type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

// servePipes starts a server whose limiters hold limit bytes. It returns a function that sends text on a new
// connection.
func servePipes(t *testing.T, limit int64) (*fixture, func(text string) *rawClient) {
	t.Helper()
	f := newEchoFixture(t, Config{})
	f.server.cfg.CallerOf = func(*http.Request) auth.Caller { return auth.Caller{} }
	f.backend.Requests, f.backend.Responses = inflight.NewLimiter(limit), inflight.NewLimiter(limit)
	f.server.Start(f.backend)
	l, server := make(pipeListener), &http.Server{Handler: f.server}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() {
		_ = server.Close()
		<-time.After(time.Second) // net/http lingers before it closes a connection with an unread body
	})
	return f, func(text string) *rawClient {
		client, conn := net.Pipe()
		l <- conn
		c := &rawClient{t, client, bufio.NewReader(client)}
		c.send(text)
		synctest.Wait()
		return c
	}
}

const uploadHeader = "POST /api/v1/raw HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\n"

func TestStalledClientsReleaseTheirMemory(t *testing.T) {
	for name, request := range map[string]string{
		"upload":   uploadHeader,
		"download": fmt.Sprintf("GET /api/v1/repeat?bytes=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", minCountedBytes),
		"stream":   fmt.Sprintf("GET /api/v1/idle?bytes=%d HTTP/1.1\r\nHost: localhost\r\n\r\n", minCountedBytes),
	} {
		for _, contended := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s contended=%t", name, contended), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f, send := servePipes(t, 4)
					held := func() int64 {
						synctest.Wait()
						return f.backend.Requests.Bytes() + f.backend.Responses.Bytes()
					}
					send(request)
					<-time.After(progressTimeout - time.Second)
					require.Positive(t, held())
					if contended {
						send(request).receive().requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
					} else {
						<-time.After(time.Second)
					}
					require.Zero(t, held())
				})
			})
		}
	}
}

func TestSlowUploadSucceedsWhileItMakesProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, send := servePipes(t, 4)
		c := send(uploadHeader)
		for _, letter := range "slow" {
			<-time.After(progressTimeout - time.Second)
			c.send(string(letter))
		}
		require.JSONEq(t, `{"text":"slow"}`, c.receive().body)
	})
}

func TestIdleStreamStaysOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, send := servePipes(t, 4)
		res, err := http.ReadResponse(send("GET /api/v1/idle HTTP/1.1\r\nHost: localhost\r\n\r\n").reader, nil) //nolint:bodyclose // the server closes the connection
		require.NoError(t, err)
		const want = "event: echo\ndata: {\"text\":\"\"}\n\n" + ":\n\n:\n\n:\n\n:\n\n:\n\n"
		got := make([]byte, len(want))
		_, err = io.ReadFull(res.Body, got)
		require.NoError(t, err)
		require.Equal(t, want, string(got))
	})
}

func TestUnreadResponseToWriteIsCountedAndEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, send := servePipes(t, minCountedBytes)
		send(fmt.Sprintf("POST /api/v1/raw HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", minCountedBytes/2, strings.Repeat(`"`, minCountedBytes/2)))
		require.Greater(t, f.backend.Requests.Bytes(), int64(minCountedBytes), "escaping doubles the text")
		<-time.After(progressTimeout / 2)
		require.True(t, f.backend.Requests.Full())
		synctest.Wait()
		require.Zero(t, f.backend.Requests.Bytes())
	})
}

func TestIdleUploadCountsOnlyItsLength(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, send := servePipes(t, 1000)
		const body = `{"text":"a"}`
		c := send(fmt.Sprintf("POST /api/v1/echo HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", len(body)))
		require.EqualValues(t, len(body), f.backend.Requests.Bytes())
		require.NoError(t, f.backend.Requests.Acquire(t.Context(), 900))
		c.send(body)
		c.receive().requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
	})
}

func TestConcurrentLoginsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, send := servePipes(t, 1000)
		const login = "POST /api/v1/session HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n"
		var last *rawClient
		for range maxUnadmitted / 2 {
			last = send(login)
		}
		send(login).receive().requireError(http.StatusServiceUnavailable, "NO_LEADER")
		last.send("{}")
		last.receive().requireError(http.StatusBadRequest, "INVALID_FIELD")
		send(login+"{}").receive().requireError(http.StatusBadRequest, "INVALID_FIELD")
	})
}

func TestUnreadPagesDoNotFillTheLimiter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 1 << 20
		f, send := servePipes(t, limit)
		f.Meta.CreateTopic(t, "t", 1, nil)
		body := `{"records":[{"value":"` + strings.Repeat("x", limit/8) + `"}]}`
		written := send(fmt.Sprintf("POST /api/v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", len(body), body)).receive()
		require.Equal(t, http.StatusOK, written.status, written.body)
		var clients []*rawClient
		for range 10 {
			clients = append(clients, send("GET /api/v1/topics/t/records HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		}
		require.Positive(t, f.backend.Responses.Bytes())
		require.False(t, f.backend.Responses.UnderPressure())
		for _, c := range clients {
			require.Equal(t, http.StatusOK, c.receive().status)
		}
	})
}
