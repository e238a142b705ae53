// Package listener has a subpackage for each protocol that clients use. It contains only the tests of what the
// protocols have in common.
package listener
