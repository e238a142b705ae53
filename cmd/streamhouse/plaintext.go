package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
	"github.com/streamhouse/streamhouse/internal/certs"
)

const envAllowPlaintext = certs.EnvAllowPlaintext

// plaintextHint ends the errors about a secret that would cross the network without encryption.
const plaintextHint = "add --" + profile.AllowPlaintext + " if something else encrypts the connection, such as a service mesh"

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// allowsPlaintext combines --allow-plaintext, its variable and the profile of t, in this order of precedence.
func (c *connection) allowsPlaintext(t *target) (bool, error) {
	if c.allowPlaintext != nil && c.allowPlaintext.Changed {
		return c.allowPlaintext.Value.String() == "true", nil
	}
	text := cmp.Or(os.Getenv(envAllowPlaintext), strconv.FormatBool(t.allowPlaintext))
	allowed, err := strconv.ParseBool(strings.ToLower(text))
	if err != nil {
		return false, usagef("$%s %.80q: must be true or false", envAllowPlaintext, text)
	}
	return allowed, nil
}

// guardSecrets returns the function with which a command dials t. If the connections would carry a secret without TLS,
// that function reaches only this machine. The client also dials the addresses that the nodes advertise, and uses those
// of t in their place if it cannot. dial may be nil for TCP.
func (c *connection) guardSecrets(t *target, dial dialFunc) (dialFunc, error) {
	secret := c.secret
	if t.token != "" || t.tokenFile != "" {
		secret = "token"
	}
	if secret == "" || t.tls != (certs.ClientFiles{}) {
		return dial, nil
	}
	if allowed, err := c.allowsPlaintext(t); allowed || err != nil {
		return dial, err
	}
	check := func(addr string) error {
		if host, _, _ := net.SplitHostPort(addr); certs.IsThisMachine(host) {
			return nil
		}
		return fmt.Errorf("the connection to %s has no TLS, so it would reveal the %s; add --tls-ca, or %s", addr, secret, plaintextHint)
	}
	for _, addr := range t.addrs {
		if err := check(addr); err != nil {
			return nil, usagef("%w", err)
		}
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		if err := check(addr); err != nil {
			return nil, err
		}
		if dial != nil {
			return dial(ctx, addr)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}, nil
}
