package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"

	"github.com/streamhouse/streamhouse/client"
)

// withConfirmedAdmin is like withAdmin, and calls prompt if ask is set. The time that the user takes does
// not count toward --timeout, so prompt must use its context only for requests. One client serves all steps, so that
// the change goes to the cluster that the prompt has named.
func (c *connection) withConfirmedAdmin(
	ctx context.Context, a *app, ask bool, prompt, fn func(context.Context, *client.Admin) error,
) error {
	return c.withAdmin(ctx, a, func(lookupCtx context.Context, admin *client.Admin) error {
		if ask {
			if err := prompt(lookupCtx, admin); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		return fn(ctx, admin)
	})
}

// confirm prints a prompt, and reports whether the user then types yes.
func (a *app) confirm(ctx context.Context, prompt string) (bool, error) {
	a.logf("%s", prompt)
	line, err := interruptible(ctx, func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return strings.EqualFold(strings.TrimSpace(line), "yes"), nil
}

// confirmDeletion states the consequence of a permanent deletion, and returns an error unless the user confirms it.
func (a *app) confirmDeletion(ctx context.Context, consequence, what, cluster string) error {
	confirmed, err := a.confirm(ctx, consequence+" Type yes to delete "+what+" permanently from "+cluster+":")
	if err == nil && !confirmed {
		err = errors.New("nothing was deleted")
	}
	return err
}
