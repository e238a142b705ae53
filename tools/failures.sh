#!/usr/bin/env bash
# Summarizes the failures in the output of go test, and prints nothing if there are none. For each failed test, it prints
# the first and the last messages: a test that logs its progress has the cause of its failure at the end.
#
#   tools/failures.sh LOG
set -euo pipefail

awk -v first=2 -v last=5 -v lines=4 -v width=240 '
function cut(text) { return length(text) > width ? substr(text, 1, width) "..." : text }

# A line that is not indented further than the header of a test ends the output of that test.
{
  match($0, /^ */)
  indent = RLENGTH
  while (depth > 0 && indent <= indents[open[depth]]) depth--
}
# With -v, the messages of a test come before its result, each time after a line that names the test.
/^=== RUN / { running[$3] = ++tests }
/^=== (RUN|CONT|NAME) / && ($3 in running) {
  open[++depth] = running[$3]
  next
}
/^ *--- (PASS|SKIP): / { delete running[$3] }
/^ *--- FAIL: / {
  test = ($3 in running) ? running[$3] : ++tests
  delete running[$3]
  open[++depth] = failed[++entries] = test
  header[entries] = cut($0)
  indents[test] = indent
  next
}
# A panic, a timeout or a build error may leave no such header.
/^(panic: |fatal error: |FAIL\t)/ { header[++entries] = cut($0) }
depth == 0 { next }
{
  test = open[depth]
  if (indent == indents[test] + 4) { # the first line of a message
    kept = /: last log lines of |^ *--- (PASS|SKIP): / ? lines : 0
    if (kept == 0) messages[test]++
  }
  # The stack and the name that testify adds would take the place of its message.
  if (kept >= lines || /^[ \t]*(Error Trace:|Test:|[^ ]*\/[^ ]*\.go:[0-9]+$|$)/) next
  kept++
  gsub(/ *\t[ \t]*/, " ")
  if ($0 !~ /^    /) $0 = sprintf("%" (indents[test] + 7) "s", "") $0
  text[test, messages[test]] = text[test, messages[test]] cut($0) "\n"
}
END {
  if (entries > 0) print "== failed tests"
  for (entry = 1; entry <= entries; entry++) {
    print header[entry]
    test = failed[entry]
    for (i = 1; i <= messages[test]; i++) {
      if (i <= first || i > messages[test] - last) printf "%s", text[test, i]
      else if (i == first + 1) printf "%" (indents[test] + 4) "s(%d more messages)\n", "", messages[test] - first - last
    }
  }
}' "$1"
