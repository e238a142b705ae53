#!/usr/bin/env bash
# Puts prometheus and promtool into a directory: tools/prometheus.sh DIR
# Debian's package takes seconds, and needs no root: it is unpacked, not installed. Where there is no Debian, the same
# programs are built, which takes ten minutes.
set -euo pipefail
bin=$1
here=$(cd "$(dirname "$0")" && pwd)
PROMETHEUS_VERSION=$(sed -n 's/^PROMETHEUS_VERSION *:= *//p' "$here/versions.mk")
mkdir -p "$bin"
bin=$(cd "$bin" && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# unpack PACKAGE
unpack() {
  apt-get download "$1" >/dev/null 2>&1 || { apt-get update >/dev/null 2>&1 && apt-get download "$1" >/dev/null; } || return 1
  dpkg-deb -x "$1"*.deb root
}

# The result is a condition, so set -e does not apply here, and every step must be checked.
from_debian() {
  command -v apt-get >/dev/null && cd "$tmp" && unpack prometheus || return 1
  # From Debian 13, promtool has a package of its own.
  [ -e root/usr/bin/promtool ] || unpack promtool || return 1
  root/usr/bin/prometheus --version >/dev/null 2>&1 && root/usr/bin/promtool --version >/dev/null 2>&1 &&
    install root/usr/bin/prometheus root/usr/bin/promtool "$bin/"
}

(from_debian) && exit
export GOBIN=$bin GOFLAGS=
go install -tags remove_all_sd \
  "github.com/prometheus/prometheus/cmd/prometheus@$PROMETHEUS_VERSION" \
  "github.com/prometheus/prometheus/cmd/promtool@$PROMETHEUS_VERSION"
