#!/usr/bin/env bash
# Builds librdkafka's own tests, which ship with its source in an npm package, and runs those that need a cluster.
#
#   librdkafka.sh BOOTSTRAP classic      the suite, with the classic group protocol
#   librdkafka.sh BOOTSTRAP consumer     the suite, with the group protocol of KIP-848
#   librdkafka.sh BOOTSTRAP admin        the admin test, 0081, with both protocols
#   librdkafka.sh BOOTSTRAP compaction   the compaction test, 0077, which also needs what kafka.sh needs
#   librdkafka.sh BOOTSTRAP transactions the full variants of the tests that use transactions, which need the same
#   librdkafka.sh BOOTSTRAP share        the tests of the share consumer
#
# Needs GCC 16, make, npm, RapidJSON and libzstd. The build takes minutes, and stays in the cache.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=1.11.1
cache=${KAFKA_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/kafka-reference}/librdkafka-$version
source=$cache/package/deps/librdkafka
mode=${2:?expected the mode: classic, consumer, admin, compaction, transactions or share}

skipped_tests=(
  0033                # its consumer may automatically recreate the topics that the test deletes
  0052 0109 0115 0119 # they call Apache Kafka's scripts
  0064                # it needs a build with TLS
  0077 0081 0098      # the compaction, admin and transactions modes run them
  0101                # it needs brokers with racks
)
skipped_admin_subtests=(
  do_test_AlterConfigs do_test_IncrementalAlterConfigs # they change a broker's config, which is read-only here (docs/reference/kafka.md)
  do_test_CreatePartitions                             # it expects its replica assignment, but shards place the replicas (docs/reference/kafka.md)
  do_test_DescribeConsumerGroups_with_authorized_ops   # it skips itself without a SASL login
)

# Without RapidJSON, test 0098 skips itself. Without libzstd, test 0171 fails.
if [ ! -e "$cache/.complete" ] || ! grep -q WITH_RAPIDJSON "$source/config.h" || ! grep -q WITH_ZSTD "$source/config.h"; then
  rm -rf "$cache"
  mkdir -p "$cache"
  (
    cd "$cache"
    npm pack --silent "@confluentinc/kafka-javascript@$version"
    tar xzf ./*.tgz
    cd "$source"
    # RapidJSON 1.1.0 has an invalid template that nothing instantiates. GCC rejects it without -Wno-template-body.
    ./configure --disable-ssl --disable-gssapi --disable-curl --disable-syslog --disable-optimization --disable-debug-symbols \
      --CXXFLAGS="-std=c++23 -Wno-template-body"
    grep -q WITH_RAPIDJSON config.h || { echo "RapidJSON is missing; install the package rapidjson-dev"; exit 1; }
    grep -q WITH_ZSTD config.h || { echo "libzstd is missing; install the package libzstd-dev"; exit 1; }
    make -j"$(nproc)" libs
    make -j"$(nproc)" -C tests build
  ) >"$cache/build.log" 2>&1 || { tail -n 50 "$cache/build.log" >&2; exit 1; }
  touch "$cache/.complete"
fi

cd "$source/tests"
RDKAFKA_TEST_CONF=$(mktemp)
trap 'rm -f "$RDKAFKA_TEST_CONF"' EXIT
echo "bootstrap.servers=$1" >"$RDKAFKA_TEST_CONF"
# With CI set, the runner only warns about a call that is slower than it expects, and omits its latency test (0055).
export CI=true RDKAFKA_TEST_CONF LD_LIBRARY_PATH=../src:../src-cpp TEST_KAFKA_VERSION=4.0.0

# -Q runs the quick variants, -E omits tests with emulated sockets, and -L those that need no cluster.
case $mode in
classic | consumer)
  export TEST_CONSUMER_GROUP_PROTOCOL=$mode
  TESTS=0080 ./test-runner -Q -E 2>&1 # -L would omit it
  TESTS_SKIP=$(IFS=,; echo "${skipped_tests[*]}") ./test-runner -p4 -Q -E -L 2>&1
  ;;
admin)
  # The runner can select one subtest but not omit one, so each subtest of do_test_apis gets a run of its own.
  status=0
  for subtest in $(sed -n '/^static void do_test_apis/,/^}/p' 0081-admin.c | sed -n 's/^ *\(do_test_[A-Za-z_]*\)(.*/\1/p' | sort -u); do
    if [[ " ${skipped_admin_subtests[*]} " == *" $subtest "* ]]; then continue; fi
    for protocol in classic consumer; do
      if TEST_CONSUMER_GROUP_PROTOCOL=$protocol TESTS=0081 SUBTESTS=$subtest: ./test-runner -Q -E 2>&1; then
        echo "= Subtest $subtest ($protocol) PASSED"
      else
        echo "= Subtest $subtest ($protocol) FAILED"
        status=1
      fi
    done
  done
  exit $status
  ;;
compaction)
  # The test creates its topics with kafka-topics.sh. Without -Q, it also uses compression and larger topics.
  mkdir -p "$cache/kafka/bin"
  printf '#!/usr/bin/env bash\nexec %q tool org.apache.kafka.tools.TopicCommand "$@"\n' "$here/kafka.sh" >"$cache/kafka/bin/kafka-topics.sh"
  chmod +x "$cache/kafka/bin/kafka-topics.sh"
  KAFKA_PATH=$cache/kafka BROKERS=$1 TESTS=0077 ./test-runner -E 2>&1
  ;;
transactions)
  # Test 0098 also writes with a Java producer, which it compiles and starts as if Kafka were installed in KAFKA_PATH.
  mkdir -p "$cache/kafka/bin"
  printf '#!/usr/bin/env bash\nKAFKA_CLASSPATH=$CLASSPATH exec %q tool "$@"\n' "$here/kafka.sh" >"$cache/kafka/bin/kafka-run-class.sh"
  chmod +x "$cache/kafka/bin/kafka-run-class.sh"
  "$here/kafka.sh" compile java java/*.java
  KAFKA_PATH=$cache/kafka TESTS=0061,0098,0103,0129,0137 ./test-runner -p5 -E -L 2>&1
  ;;
share)
  # This subtest fails at random. It expects the fetch connection to become idle, but the client uses that connection for
  # metadata whenever it closes another idle one. The runner cannot omit a subtest, so its call is removed.
  racy='^ *test_share_consumer_fetch_conn_idle_after_drain();'
  if grep -q "$racy" 0180-share_consumer_config.c; then sed -i "/$racy/d" 0180-share_consumer_config.c; fi
  # The client hangs if it is closed while it is applying its first assignment, and this test stops some consumers
  # within milliseconds of their start. The pause lets them join first.
  stop='^ */\* Stop all consumer threads\. \*/$'
  if grep -q "$stop" 0174-share_consumer_concurrency.c; then sed -i "s|$stop|rd_sleep(2);|" 0174-share_consumer_concurrency.c; fi
  make build >>"$cache/build.log" 2>&1
  # These tests require Kafka 4.2, so the other modes skip them.
  TEST_KAFKA_VERSION=4.2.0 TESTS=$(seq -s, -f %04g 170 185) ./test-runner -p7 -E -L 2>&1
  ;;
*)
  echo "unknown mode $mode; expected classic, consumer, admin, compaction, transactions or share" >&2
  exit 2
  ;;
esac
