#!/usr/bin/env bash
# Installs the Debian packages of the programs that the tests of Kafka clients need, or of those that are named, if they are missing.
set -euo pipefail
declare -A packages=([java]=default-jdk-headless [mvn]=maven [kcat]=kcat [curl]=curl [jq]=jq [node]=nodejs [npm]=npm [g++]=g++ [python3]=python3-venv)
# Debian splits the compiler from Java, and virtual environments from Python.
present() {
  case $1 in
  java) command -v javac ;;
  python3) python3 -c 'import ensurepip' ;;
  *) command -v "$1" ;;
  esac >/dev/null 2>&1
}
missing=()
[ $# -gt 0 ] || set -- "${!packages[@]}"
for program; do
  present "$program" || missing+=("${packages[$program]:-$program}")
done
if [ ${#missing[@]} -gt 0 ]; then
  # Another process may be installing packages. Unlike install, update cannot wait for its lock.
  for attempt in {1..12}; do
    apt-get update -qq && break
    [ "$attempt" -lt 12 ] || exit 1
    sleep 5
  done
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=600 "${missing[@]}" >/dev/null
  for program; do
    [ -z "${packages[$program]:-}" ] || present "$program" || { echo "the package ${packages[$program]} lacks $program" >&2; exit 1; }
  done
fi
