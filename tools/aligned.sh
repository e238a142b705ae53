#!/usr/bin/env bash
# Checks that go.mod files require the same version of each module: tools/aligned.sh FILE...
# A different version of a basic module, such as golang.org/x/sys, makes Go compile almost every package a second time.
set -euo pipefail

awk '
$1 == "require" { $1 = ""; $0 = $0 }
$1 ~ /\./ && $2 ~ /^v[0-9]/ {
  if (!($1 in version)) {
    version[$1] = $2
    file[$1] = FILENAME
  } else if (version[$1] != $2) {
    printf "%s requires %s %s, but %s requires %s; use go get to raise the lower version\n", file[$1], $1, version[$1], FILENAME, $2
    status = 1
  }
}
END { exit status }' "$@"
