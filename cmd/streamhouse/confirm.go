package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"strings"
)

// confirm prints a prompt, and reports whether the user then types yes.
func (a *app) confirm(ctx context.Context, prompt string) (bool, error) {
	a.logf("%s", prompt)
	line, err := interruptible(ctx, func() (string, error) { return bufio.NewReader(a.stdin).ReadString('\n') })
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return strings.EqualFold(strings.TrimSpace(line), "yes"), nil
}
