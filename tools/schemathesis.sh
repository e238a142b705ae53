#!/usr/bin/env bash
# Installs Schemathesis, which generates requests from an OpenAPI document, from PyPI into a directory:
# tools/schemathesis.sh DIR
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version() { sed -n "s/^$1_VERSION *:= *v//p" "$here/versions.mk"; }
# The linters and the Kafka clients may install Debian packages at the same time, so wait for dpkg's lock.
if ! python3 -c 'import ensurepip' 2>/dev/null; then
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=600 python3-venv >/dev/null
fi
python3 -m venv --clear "$1/schemathesis-venv"
"$1/schemathesis-venv/bin/pip" install --quiet --disable-pip-version-check --no-compile \
  "schemathesis==$(version SCHEMATHESIS)" "hypothesis==$(version HYPOTHESIS)"
ln -sf schemathesis-venv/bin/schemathesis "$1/schemathesis"
