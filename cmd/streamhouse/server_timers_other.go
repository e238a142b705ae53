//go:build !linux

package main

// widenTimerSlack does nothing, because only Linux has a timer slack.
func widenTimerSlack() {}
