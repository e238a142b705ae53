// Package groupconfig defines, validates and interprets the configs of consumer groups and share groups. The metadata
// stores them as text, which the proposer of a change validates with this package.
package groupconfig
