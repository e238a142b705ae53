#!/usr/bin/env bash
# Puts a release into a directory: tools/released.sh COMMIT DIR
# DIR/streamhouse is its binary, DIR/src its source without tests. Compatibility is tested against both.
set -euo pipefail
release=$1
out=$2
here=$(cd "$(dirname "$0")" && pwd)
git -C "$here" cat-file -e "$release^{commit}" 2>/dev/null ||
  { echo "this clone lacks commit $release, a release: run git fetch --unshallow" >&2; exit 1; }
rm -rf "$out" && mkdir -p "$out/src"
out=$(cd "$out" && pwd)
git -C "$here/.." archive "$release" -- . ':!*_test.go' | tar -x -C "$out/src"
cd "$out/src"
# A release never changes, but Go's build cache depends on the directory, so each clone would compile it again.
cached=${XDG_CACHE_HOME:-$HOME/.cache}/streamhouse/released/$release-$(go env GOVERSION GOOS GOARCH | paste -sd - -)
if [ ! -x "$cached" ]; then
  go build -tags= -o "$cached.$$" ./cmd/streamhouse
  mv "$cached.$$" "$cached"
fi
cp "$cached" ../streamhouse
