#!/usr/bin/env bash
# Installs a tool once per user and version, and links its programs into a directory.
#
#   tools/cached.sh BIN KEY COMMAND...
#
# COMMAND installs the programs into the directory that $DIR names. KEY names that directory in the user's cache, and must
# change with the version. The installation counts only if that directory has every program that $PROGRAMS lists.
set -euo pipefail
bin=$1
export DIR=${XDG_CACHE_HOME:-$HOME/.cache}/streamhouse/tools/$2
shift 2

# Two clones may need the same tool concurrently. macOS has no flock, and does without.
mkdir -p "${DIR%/*}"
exec 9>"$DIR.lock"
if command -v flock >/dev/null; then flock 9; fi

missing() { for program in ${PROGRAMS:-}; do [ -x "$DIR/$program" ] || echo "$program"; done; }

# Virtual environments and conda's prefixes cannot be renamed into place. A marker that is written last makes an
# interrupted installation start again.
if [ ! -e "$DIR/.installed" ] || [ -n "$(missing)" ]; then
  echo "installing ${DIR##*/}" >&2
  rm -rf "$DIR"
  mkdir -p "$DIR"
  "$@" 9>&-
  [ -z "$(missing)" ] || { echo "the installation of ${DIR##*/} lacks $(missing | paste -sd ' ' -)" >&2; exit 1; }
  touch "$DIR/.installed"
fi
mkdir -p "$bin"
for program in "$DIR"/*; do
  link=$bin/${program##*/}
  if [ -f "$program" ] && [ -x "$program" ] && [ ! "$link" -ef "$program" ]; then ln -sf "$program" "$link"; fi
done
