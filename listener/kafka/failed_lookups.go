package kafka

import (
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// librdkafkaLookupAttempts is how often librdkafka sends one FindCoordinator request, always to the same broker.
	librdkafkaLookupAttempts = 3
	// sendOffsetsTimeout is the time from AddOffsetsToTxn to EndTxn after which a librdkafka producer may be stuck.
	sendOffsetsTimeout = 10 * time.Second
)

var errLastLookupFailed = errors.New("a consumer group has no coordinator, and the client would not look for it again")

// failedLookups keeps a librdkafka producer from hanging in send_offsets_to_transaction.
//
// That call looks for the group's coordinator without a timeout, and resumes a failed lookup only when one of the
// producer's connections opens or closes. The node therefore closes a connection in the two cases in which a lookup fails:
//
//   - An election outlasts all attempts of FindCoordinator. The node closes the connection instead of failing the last
//     one. Naming a wrong coordinator would also cause a retry, but it would fail the offset commits that consumers defer
//     while they know of none.
//   - The producer has cached a coordinator that a Metadata response has since omitted, and waits for a connection that
//     it never opens. It sends no request, so the only sign is that its transaction does not end. A producer that is
//     merely slow reconnects and continues its transaction.
//
// Only the connection's reader uses it.
type failedLookups struct {
	// closeConn closes the connection after its pending responses. It must be safe for concurrent use.
	closeConn func()
	closed    prometheus.Counter
	// librdkafka combines ApiVersions v3 or later with FindCoordinator v2 and AddOffsetsToTxn v0, which few other clients do.
	recentClient bool
	// A consumer repeats its lookups by itself, and needs the connection for the partitions that have a leader.
	consumer bool
	// count is never reset, because a lookup for another group can succeed between the attempts.
	count int
	timer *time.Timer
}

// observe inspects a response before it is sent, and returns an error if the connection must be closed instead.
func (f *failedLookups) observe(req kmsg.Request, res kmsg.Response) error {
	switch r := req.(type) {
	case *kmsg.ApiVersionsRequest:
		f.recentClient = r.Version >= 3
	case *kmsg.FetchRequest:
		f.consumer = true
	case *kmsg.FindCoordinatorRequest:
		found, ok := res.(*kmsg.FindCoordinatorResponse)
		mayHang := f.recentClient && !f.consumer && r.Version == 2 && r.CoordinatorType == groupKey
		if ok && mayHang && found.ErrorCode == codeCoordinatorNotAvailable {
			if f.count++; f.count >= librdkafkaLookupAttempts {
				f.closed.Inc()
				return errLastLookupFailed
			}
		}
	case *kmsg.AddOffsetsToTxnRequest:
		f.stopTimer()
		if added, ok := res.(*kmsg.AddOffsetsToTxnResponse); ok && added.ErrorCode == 0 && f.recentClient && r.Version == 0 {
			f.timer = time.AfterFunc(sendOffsetsTimeout, func() {
				f.closed.Inc()
				f.closeConn()
			})
		}
	case *kmsg.EndTxnRequest:
		f.stopTimer()
	}
	return nil
}

func (f *failedLookups) stopTimer() {
	if f.timer != nil {
		f.timer.Stop()
	}
}
