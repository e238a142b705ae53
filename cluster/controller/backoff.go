package controller

import (
	"fmt"
	"time"
)

type failure struct {
	delay time.Duration
	until time.Time
}

// backoff delays the retry of failed actions.
type backoff map[string]failure

func (b backoff) ready(key string) bool { return !time.Now().Before(b[key].until) }

func (b backoff) record(key string, err error) {
	if err == nil {
		delete(b, key)
		return
	}
	delay := min(max(2*b[key].delay, minBackoff), maxBackoff)
	b[key] = failure{delay: delay, until: time.Now().Add(delay)}
}

// expire removes the failures whose delay ended more than maxBackoff ago.
func (b backoff) expire() {
	for key, f := range b {
		if time.Since(f.until) > maxBackoff {
			delete(b, key)
		}
	}
}

// backoffKey identifies an action across retries. It omits replica ids, which are generated for each attempt.
func backoffKey(a Action) string {
	if p, ok := a.(*Propose); ok && (p.Command.GetCreateShard() != nil || p.Command.GetSetShardReplicas() != nil) {
		return fmt.Sprintf("%T %d %d", p.Command.GetCommand(), p.Command.GetCreateShard().GetShard(), p.Command.GetSetShardReplicas().GetShard())
	}
	return a.String()
}
