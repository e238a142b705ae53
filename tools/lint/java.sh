#!/usr/bin/env bash
# Compiles a Java file with all warnings as errors: tools/lint/java.sh FILE
# The file may use its neighbors, Apache Kafka's libraries, and the dependencies of a pom.xml beside it.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(dirname "$1")
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

"$root/tools/kafkaclients.sh" java mvn
classpath=$("$root/integration/harness/kafka/kafka.sh" libs)/\*
if [ -f "$dir/pom.xml" ]; then
  mvn -q -B -f "$dir/pom.xml" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$tmp/libs"
  classpath=$tmp/libs/\*:$classpath
fi
# The warnings about paths and class files are about the libraries, not about the file.
javac -Xlint:all,-path,-classfile -Werror -proc:none -implicit:none -sourcepath "$dir" -cp "$classpath" -d "$tmp" "$1"
