//go:build root

package integration_test

// canMakeHosts reports whether tests may give nodes hosts of their own.
const canMakeHosts = true
