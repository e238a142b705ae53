// Package inflight limits the memory that a gRPC server spends on requests and responses. It counts requests that are
// being served, requests that are only partly received, and responses that the client has not read yet.
//
// gRPC does not reveal a message's length until it has buffered the whole message, so the connections of a Listener
// parse the HTTP/2 frames themselves. If there is no capacity for a new message, the connection withholds that stream's
// window updates. The rest of the message stays with the client, and the other streams of the connection continue.
//
// A client that stalls in the middle of a request, or does not read a response, must not block others indefinitely.
// While the limiter is full, connections that have spent too long on one message are closed.
//
// # Checklist for upgrading gRPC
//
// The package depends on the following behavior of grpc-go, most of which is not part of its API. Each item names the
// place in grpc-go v1.85 to check, and the test that fails if the behavior changes. Tests are in this package unless
// another is named.
//
//  1. The server does all I/O through the connection's Read and Write methods, and reads from a single goroutine. Its
//     raw socket reader applies only to the concrete types of package net (readyreader.NewNonBlocking). See
//     TestHalfSentRequests, with the race detector.
//  2. grpc.InitialWindowSize makes the windows static. Otherwise, the bandwidth estimator would enlarge every stream's
//     window with a SETTINGS frame, which is not withheld (NewServerTransport). See TestServerWindowsAreStatic.
//  3. The server buffers only what the stream's window allows, and grants the rest of a large message with
//     WINDOW_UPDATE frames for that stream (Stream.read). See TestHalfSentRequests.
//  4. The server tolerates a delay of those frames, and the client accepts their sum in one frame. See
//     TestWaitingRequestsDoNotBlockTheirConnection.
//  5. The server replenishes the connection's window when data arrives, not when a handler reads it, so a held stream
//     cannot starve the others (http2Server.handleData). See TestUnreadStreamsDoNotExhaustConnWindow.
//  6. The server rejects an oversized message after reading only its prefix (parser.recvMsg), so such a message need
//     not be counted. See TestOversizedMessageIsRejectedByItsPrefix.
//  7. The server sends RST_STREAM if it ends an RPC while the client is still sending (http2Server.writeEarlyAbort and
//     writeStatus). That frame ends the count of the incomplete message. See TestServerResetsRejectedStream.
//  8. The result of the connection's RemoteAddr reaches peer.FromContext unchanged, even in the tap handle
//     (NewServerTransport). This is how an RPC finds its connection. See TestRejectionsThrottleOnlyTheirConnection.
//  9. The tap handle runs on the reading goroutine, before the next Read (http2Server.operateHeaders). See
//     TestRejectionsThrottleOnlyTheirConnection.
//  10. The server calls Close on a connection after a read has failed (http2Server.HandleStreams). Close ends the
//     connection's transfers. See TestHalfSentRequests.
//  11. The server frees a response's buffer to its mem.BufferPool once the response is written or the stream is closed,
//     and not earlier (loopyWriter.processData and cleanupStreamHandler). See TestUnreadResponsesAreLimited in
//     listener/grpc.
//
// It also depends on these properties of the protocols, which TestFramesReportMultiFrameMessages and
// TestWindowsWithholdUpdatesOfHeldStreams spell out byte by byte:
//
//   - A connection carries plaintext HTTP/2 (RFC 9113): a 24-byte preface, and then frames with 9-byte headers.
//   - A gRPC message starts with a 5-byte prefix that holds its length, and may span DATA frames at any byte.
//   - A client sends one HEADERS frame per RPC, because gRPC requests have no trailers.
//
// Limiter.Admit recognizes a counted message by its size, so it expects the size on the wire to equal proto.Size of the
// decoded request. If the sizes differ, for example with compression, the message is counted twice until the next stall
// check.
//
// Package grpcserver has a similar checklist.
package inflight
