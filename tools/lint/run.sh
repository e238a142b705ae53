#!/usr/bin/env bash
# Lints every shell, Python, JavaScript and Java file that is not listed in excluded.txt, including files that are not
# committed yet.
#
#   tools/lint/run.sh DIR   DIR holds links to the linters, which install.sh has installed
set -euo pipefail
linters=$(cd "$1" && pwd)
cd "$(dirname "$0")/../.."

shell=() python=() javascript=() java=()
while IFS= read -r -d '' file; do
  [ -f "$file" ] || continue # deleted in the work tree
  case $file in
  console/*) continue ;; # dist is generated, and make console-lint checks the sources
  *.sh | *.bash) kind=shell ;;
  *.py) kind=python ;;
  *.js | *.cjs | *.mjs) kind=javascript ;;
  *.java) kind=java ;;
  *) # an executable without such a suffix names its interpreter
    [ -x "$file" ] || continue
    case $(head -n 1 "$file") in
    '#!'*[/\ ]sh | '#!'*[/\ ]bash) kind=shell ;;
    '#!'*python*) kind=python ;;
    '#!'*node) kind=javascript ;;
    *) continue ;;
    esac
    ;;
  esac
  if grep -qxF -- "$file" tools/lint/excluded.txt; then continue; fi
  case $kind in
  shell) shell+=("$file") ;;
  python) python+=("$file") ;;
  javascript) javascript+=("$file") ;;
  java) java+=("$file") ;;
  esac
done < <(git ls-files -z --cached --others --exclude-standard)

echo "shellcheck: ${#shell[@]} files; ruff: ${#python[@]} files; eslint: ${#javascript[@]} files; javac: ${#java[@]} files"
status=0
"$linters/shellcheck" --external-sources --source-path=SCRIPTDIR "${shell[@]}" || status=1
"$linters/ruff" check --quiet --no-cache --config tools/lint/ruff.toml "${python[@]}" || status=1
NODE_PATH=$(dirname "$(readlink "$linters/eslint")")/node_modules \
  "$linters/eslint" --max-warnings 0 --config tools/lint/eslint.config.cjs "${javascript[@]}" || status=1
for file in ${java[@]+"${java[@]}"}; do
  tools/lint/java.sh "$file" || status=1
done
exit $status
