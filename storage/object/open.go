package object

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
)

// Open returns the bucket for an s3://, gs://, azblob:// or file:// URL. It sends no requests, not even for
// credentials; see Probe.
func Open(ctx context.Context, rawURL string, opts ...Option) (Bucket, error) {
	return open(ctx, rawURL, NewDirectory, opts)
}

// CheckURL validates a URL as Open does, but creates nothing. For a file URL, it also returns the directory.
func CheckURL(ctx context.Context, rawURL string, opts ...Option) (dir string, err error) {
	_, err = open(ctx, rawURL, func(root string) (Bucket, error) {
		dir = root
		return &directory{root: root}, nil
	}, opts)
	return dir, err
}

func open(ctx context.Context, rawURL string, openDirectory func(root string) (Bucket, error), opts []Option) (Bucket, error) {
	u, err := url.Parse(rawURL)
	if err != nil {
		err = errors.Unwrap(err) // drop the URL from the error, because it may contain a password
		return nil, fmt.Errorf("%w: %w", ErrInvalidURL, err)
	}
	if u.User != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalidURL, errUserInfo)
	}
	var openService func(context.Context, location, options) (Bucket, error)
	switch u.Scheme {
	case "file":
		if u.Host != "" || !filepath.IsAbs(u.Path) || u.RawQuery != "" {
			return nil, fmt.Errorf("%w %q: expected file:///DIR with an absolute directory", ErrInvalidURL, Redact(rawURL))
		}
		return openDirectory(filepath.Clean(u.Path))
	case "s3":
		openService = openS3
	case "gs":
		openService = openGCS
	case "azblob":
		openService = openAzure
	default:
		return nil, fmt.Errorf("%w %q: expected %s", ErrInvalidURL, Redact(rawURL), urlForms)
	}
	l, err := parseLocation(rawURL, u)
	if err != nil {
		return nil, err
	}
	b, err := openService(ctx, l, newOptions(opts))
	if err != nil {
		return nil, err
	}
	return WithPrefix(b, l.prefix), nil
}
