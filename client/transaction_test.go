package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestUnknownOutcomeMatchesDeadlineBeforeItsTimerFires(t *testing.T) {
	s := &transactionSession{unsettled: &streamhousev1.CommitTransactionRequest{}}
	timeout := &Error{Code: codes.DeadlineExceeded}

	err := s.outcome(uncanceledContext{t.Context(), time.Now()}, timeout)
	require.ErrorIs(t, err, ErrOutcomeUnknown)
	require.ErrorIs(t, err, context.DeadlineExceeded)

	err = s.outcome(uncanceledContext{t.Context(), time.Now().Add(time.Hour)}, timeout)
	require.NotErrorIs(t, err, context.DeadlineExceeded)
}
