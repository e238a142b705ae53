//go:build !root

package integration_test

const canMakeHosts = false
