#!/usr/bin/env bash
# Installs the Debian packages of the programs that the tests of Kafka clients need, or of those that are named, if they are missing.
# Debian's toolchains are too old, so a missing one is an error. The versions of those that are present are not checked.
set -euo pipefail
declare -A toolchains=([java]='JDK 25' [mvn]='Maven 3.10' [node]='Node.js 26' [npm]='Node.js 26' [g++]='GCC 16' [python3]='Python 3.15')
declare -A packages=([kcat]=kcat [curl]=curl [jq]=jq [python3]=python3-venv)
# Debian splits virtual environments from Python.
present() {
  case $1 in
  python3) python3 -c 'import ensurepip' ;;
  *) command -v "$1" ;;
  esac >/dev/null 2>&1
}
missing=()
[ $# -gt 0 ] || set -- "${!toolchains[@]}" kcat curl jq
for program; do
  if [ -n "${toolchains[$program]:-}" ] && ! command -v "${program/java/javac}" >/dev/null; then
    echo "${program/java/javac} is missing; install ${toolchains[$program]} or later" >&2
    exit 1
  fi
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
