// Package vitals measures a node, and announces its fitness to lead. Package fitness holds the rules.
//
// The loop that announces waits for nothing that it measures. It reads counters, and the probes of the network and of the
// object store run in their own goroutines.
package vitals
