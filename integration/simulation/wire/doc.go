// Package wire provides an in-memory network for a testing/synctest bubble. Its delays use the bubble's virtual clock.
//
// Links between hosts can be cut in one or both directions, slowed down, narrowed, limited to small writes, and made to
// lose packets or duplicate datagrams. As with TCP, no fault loses the bytes of a connection. They arrive when the link
// is healed, if the connection is still open.
package wire
