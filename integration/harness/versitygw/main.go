// Command versitygw is the S3 server for tests: the Versity gateway with its POSIX backend.
//
//	ROOT_ACCESS_KEY=KEY ROOT_SECRET_KEY=SECRET versitygw --port HOST:PORT [OPTIONS] posix DIRECTORY
//
// The gateway's own command also contains its test suite, the IAM SDK and another version of the S3 SDK, and takes
// minutes to compile. This one shares the SDKs that the product has compiled. It accepts a subset of the same arguments,
// and has the same defaults.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/versity/versitygw/backend/meta"
	"github.com/versity/versitygw/backend/posix"
	"github.com/versity/versitygw/embedgw"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "versitygw:", err)
		os.Exit(1) //nolint:forbidigo // This is a command.
	}
}

func run() error {
	cfg := embedgw.Config{
		RootUserAccess: os.Getenv("ROOT_ACCESS_KEY"), RootUserSecret: os.Getenv("ROOT_SECRET_KEY"),
		MaxConnections: 250_000, MaxRequests: 100_000, MultipartMaxParts: 10_000,
	}
	addr := flag.String("port", "127.0.0.1:7070", "the address to listen on")
	flag.StringVar(&cfg.HealthPath, "health", "", "the path of the health endpoint")
	flag.StringVar(&cfg.CertFile, "cert", "", "the certificate for HTTPS")
	flag.StringVar(&cfg.KeyFile, "key", "", "the private key for HTTPS")
	flag.BoolVar(&cfg.Quiet, "quiet", false, "do not log requests")
	flag.Parse()
	if flag.NArg() != 2 || flag.Arg(0) != "posix" {
		return errors.New("expected the arguments posix DIRECTORY after the options")
	}
	cfg.Ports = []string{*addr}

	dir, attributes := flag.Arg(1), meta.XattrMeta{}
	if err := attributes.Test(dir); err != nil {
		return fmt.Errorf("check extended attributes in %s: %w", dir, err)
	}
	backend, err := posix.New(dir, attributes, posix.PosixOpts{CopyObjectThreshold: 5 << 30})
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return embedgw.RunVersityGW(ctx, backend, &cfg)
}
