package object

import (
	"fmt"
	"time"
)

const (
	// segmentSuffix ends the names of the objects that hold records. Failing backups have alerts of their own.
	segmentSuffix = ".seg"
	// uploadFailureTTL is how long a failed upload counts if no attempt follows, for example after a leader transfer.
	// It exceeds the longest backoff of a shard's uploader.
	uploadFailureTTL = 20 * time.Second
	// smallUploadBytes is the lowest limit on request bodies that is common in proxies.
	smallUploadBytes = 1 << 20
)

// uploadHealth tracks the uploads of records separately, because they can fail for days while all other requests
// succeed: a gateway may let only reads pass, or limit the size of a request.
type uploadHealth struct {
	inFlight    int
	busySince   time.Time // when inFlight last rose from 0
	lastSuccess time.Time
	// err is the latest failure, or nil if uploads work. The other fields describe the current series of failures.
	err           error
	first, last   time.Time
	smallestBytes int64
}

func (u *uploadHealth) start(now time.Time) {
	u.expire(now)
	if u.inFlight++; u.inFlight == 1 {
		u.busySince = now
	}
}

// hanging reports whether uploads are in flight, but none has succeeded for a while. They fail only after the idle timeout.
func (u *uploadHealth) hanging(now time.Time) bool {
	return u.inFlight > 0 && min(now.Sub(u.busySince), now.Sub(u.lastSuccess)) >= 2*unavailableAfter
}

// expire forgets a failure that is not being retried. A retry that hangs is in flight for a whole idle timeout.
func (u *uploadHealth) expire(now time.Time) {
	if age := now.Sub(u.last); age > uploadFailureTTL && (u.inFlight == 0 || age > 3*uploadFailureTTL) {
		u.err = nil
	}
}

// record records the outcome of an attempt. The success of a small upload does not make up for a large one that fails.
func (u *uploadHealth) record(started, now time.Time, sizeBytes int64, err error) {
	if responded(err) {
		if u.lastSuccess = now; sizeBytes >= u.smallestBytes || u.smallestBytes <= smallUploadBytes {
			u.err = nil
		}
		return
	}
	if u.err == nil {
		u.first, u.smallestBytes = started, sizeBytes
		if u.lastSuccess.After(started) {
			u.first = u.lastSuccess
		}
	}
	u.err, u.last, u.smallestBytes = err, now, min(u.smallestBytes, sizeBytes)
}

// problem returns an error if uploads have been failing for unavailableAfter.
func (u *uploadHealth) problem(now time.Time) error {
	if u.expire(now); u.err == nil || u.last.Sub(u.first) < unavailableAfter {
		return nil
	}
	return fmt.Errorf("uploads are failing: %w", u.err)
}
