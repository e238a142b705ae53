#!/usr/bin/env bash
# Prints the version of this checkout, as docs/operating/install.md defines it. REVISION and SOURCE_DATE_EPOCH come from Git
# unless they are set. observability/build.go computes the same version for a plain go build.
set -euo pipefail
cd "$(dirname "$0")/.."
if [ -n "${VERSION:-}" ]; then
  echo "$VERSION"
  exit
fi

if ! version=$(git describe --tags --exact-match --match 'v[0-9]*' 2>/dev/null); then
  version=$(grep '^const nextRelease = ' observability/build.go | cut -d '"' -f 2)-dev
  epoch=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || true)}
  revision=${REVISION:-$(git rev-parse --quiet --verify HEAD 2>/dev/null || true)}
  # The second form is that of macOS.
  [ -z "$epoch" ] || version+=.$(date -u -d "@$epoch" +%Y%m%d%H%M%S 2>/dev/null || date -u -r "$epoch" +%Y%m%d%H%M%S)
  [ -z "$revision" ] || version+=.g${revision:0:7}
fi
[ -z "$(git status --porcelain 2>/dev/null)" ] || version+=-dirty
echo "$version"
