// Package grpcserver holds the code shared by a node's two gRPC servers, one for clients and one for other nodes. A
// Guard limits the memory of requests, ends them shortly before their deadlines, and logs them. ToStatus and FromStatus
// convert between error reasons and gRPC statuses.
//
// # Checklist for upgrading gRPC
//
// The package depends on the following behavior of grpc-go, in addition to the checklist in package inflight. Each item
// names the place in grpc-go v1.85 to check, and the test that fails if the behavior changes. Tests are in this package
// unless another is named.
//
//  1. The interceptor receives the same pointer that the codec's Unmarshal filled in. The codec uses it as the key of
//     the request's buffer, and the guard decodes an expensive request into it. See TestRequestBuffersAreReleased.
//  2. A unary request is decoded inside the method handler, before the interceptors, and the decode function can fail
//     after Unmarshal has succeeded (Server.wrapUnaryHandler and serverStream.RecvMsg). See
//     TestRequestBuffersAreReleased, and TestUndecodableRequestsAreCounted in listener/grpc.
//  3. The codec's Marshal receives the same pointer that the handler returned or sent (serverStream.SendMsg). The codec
//     uses it as the key of the response's inflight.Transfer. See TestUnreadResponsesAreLimited in listener/grpc.
//  4. A buffer is returned to its pool only if its capacity exceeds the pooling threshold of 1 KiB (mem.NewBuffer), so
//     minCountedResponseBytes must be above that. See TestCountedResponsesArePooled.
//  5. A status that the tap handle returns reaches the client with its details (http2Server.writeEarlyAbort). See
//     TestRequestsAreRejectedUnread in listener/grpc.
//  6. An oversized message is rejected with RESOURCE_EXHAUSTED and no details before any handler code sees it
//     (parser.recvMsg). FromStatus concludes that nothing was written. See TestOversizedRequests in listener/grpc.
//  7. grpc.Peer is filled in only if the RPC got a stream on a connection (PeerCallOption.after). Callers of FromStatus
//     rely on this to tell an unsent write from one whose outcome is unknown, so a change could cause duplicate records.
//     See TestPeerShowsWhetherRPCWasSent.
package grpcserver
