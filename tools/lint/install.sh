#!/usr/bin/env bash
# Installs ruff, eslint and shellcheck, in the versions of tools/versions.mk, into a directory: tools/lint/install.sh DIR
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version() { sed -n "s/^$1_VERSION *:= *v//p" "$here/../versions.mk"; }
mkdir -p "$1"
dir=$(cd "$1" && pwd)
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# CI installs the same Debian packages for the Kafka clients, possibly at the same time, so wait for dpkg's lock.
apt_install() {
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=600 "$@" >/dev/null
}

"$here/../kafkaclients.sh" python3 node npm
python3 -m venv "$tmp/venv"
"$tmp/venv/bin/pip" install --quiet --disable-pip-version-check "ruff==$(version RUFF)"
install "$tmp/venv/bin/ruff" "$dir/"

npm install --prefix "$dir" --no-save --no-audit --no-fund --ignore-scripts --loglevel error \
  "eslint@$(version ESLINT)" "@eslint/js@$(version ESLINT_JS)" "globals@$(version ESLINT_GLOBALS)" >/dev/null
ln -sf node_modules/.bin/eslint "$dir/eslint"

if command -v micromamba >/dev/null &&
  micromamba create --quiet --yes --prefix "$dir/conda" --channel conda-forge "shellcheck==$(version SHELLCHECK)" >/dev/null; then
  ln -sf conda/bin/shellcheck "$dir/shellcheck"
else
  echo "conda-forge's shellcheck $(version SHELLCHECK) is not available; using the system's, which may report other findings" >&2
  command -v shellcheck >/dev/null || apt_install shellcheck
  ln -sf "$(command -v shellcheck)" "$dir/shellcheck"
fi
