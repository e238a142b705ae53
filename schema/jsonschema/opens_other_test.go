//go:build !linux

package jsonschema

import "testing"

// watchOpens cannot observe a file without inotify. On these systems, only the parser's results show a read.
func watchOpens(*testing.T, string) func() int { return func() int { return 0 } }
