package object

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The connect timeout is shorter than the idle timeout, so that an unreachable address is retried.
func TestS3ConnectTimeout(t *testing.T) {
	require.Equal(t, connectTimeout, s3HTTPClient().GetDialer().Timeout)
	require.Less(t, connectTimeout, RetryConfig{}.withDefaults().IdleTimeout)
}
