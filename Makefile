# CI runs only these targets, so every CI step can be reproduced locally.
SHELL         := bash
.SHELLFLAGS   := -euo pipefail -c
.DEFAULT_GOAL := help
MAKEFLAGS     += --no-print-directory

include tools/versions.mk

GO   ?= go
# gRPC's unused debug pages execute templates, which can call any method by name. With them, the linker must keep every
# exported method of every library. Only the last -tags option counts, so a recipe with its own must repeat this tag.
export BUILD_TAG := grpcnotrace
# Without -trimpath, Go's build cache depends on the directory, and each clone would compile every package again.
# DWARF slows down every compilation, and only debuggers read it. Stack traces and profiles do not need it. The caller's
# flags come later, so GOFLAGS=-gcflags=all=-dwarf=true restores it.
export COMPILE_FLAGS := -trimpath -gcflags=all=-dwarf=false
override GOFLAGS := $(COMPILE_FLAGS) $(filter-out -tags=% $(COMPILE_FLAGS),$(or $(GOFLAGS),$(shell $(GO) env GOFLAGS))) -tags=$(BUILD_TAG)
export GOFLAGS
# The image and the releases are built without cgo. With it, most packages would be compiled twice, and the tests would run
# another DNS resolver than the users. Only the race detector needs it.
export CGO_ENABLED := $(if $(filter -race,$(GOFLAGS))$(filter 1,$(STREAMHOUSE_RACE)),1,0)
test-race nightly-simulation nightly-race: export CGO_ENABLED := 1
BIN   := $(CURDIR)/bin
# Tests skip go vet, because the linters run it. Most tests spend their time waiting for elections and timeouts, so more
# of them run in parallel than there are CPUs.
# tools/stages.sh sets TEST_TIMES to the file in which it collects the durations of the tests.
TEST  := $(if $(TEST_TIMES),$(BIN)/testtimes $(TEST_TIMES) $(GO) test -json,$(GO) test) -vet=off -p 3 -parallel 3
# Go's test cache cannot see the sources of a server that a test starts, so such a test must never use it.
SERVER_TEST := $(TEST) -count=1
# Runs a step and prints its duration.
TIMED := $(CURDIR)/tools/timed.sh
# The releases that this version stays compatible with (docs/reference/compatibility.md), and their binaries.
RELEASES := ea003af 2072b31 25736e3d cf2cc1a4 61982bbe ae9a33c1
RELEASED := $(RELEASES:%=$(BIN)/released/%/streamhouse)
# Separate Go modules, which keep the dependencies of tests and tools out of the product's go.mod.
SUBMODULES := integration grafana tools/image

FUZZTIME     ?= 10s
TEST_TIMEOUT ?= 15m
# make simulate runs one SEED, a number of SEEDS starting at FIRST, or as many seeds as fit into BUDGET of wall time.
# FAMILY selects the seeds of one family: log, transactions, moves, mirror, queues, undelete, protocols or sick. By default
# all share the budget.
FAMILY       ?=
SEED         ?= 0
SEEDS        ?= 0
BUDGET       ?= 3m
# The first REPLAYS seeds of each family run twice, and must give equal traces.
REPLAYS      ?= 2
# If empty, the seeds run on the ordinary runtime, with several threads and preemption, and do not replay.
SEEDED       ?= yes
# The first seed is derived from the commit, so each commit explores new seeds, and a repeated run starts with the same ones.
FIRST        ?= $(shell commit=$$(git rev-parse HEAD 2>/dev/null || echo 0) && echo $$((0x$${commit:0:7} + 1)))
# The number of integration tests that run in parallel. They mostly wait for timers in their servers.
PARALLEL     ?= 4
DEV_ARGS     ?=
# Restricts make bench-compare to some parts, separated by |: FixedRates, Everyday, Sustained, Failover, Migration,
# JetStream, Kafka, Alone, Deployed or Transactions.
# Those of make bench-release are commit, consume, drain, everyday, failed-jobs, fixed-rates, single-records and produce.
# Those of make bench-history are Size, Merges, Reads, Recovery, Housekeeping and Deletion.
# The parts of make bench-scaling are Pause, History, Growth, Quiet and Idle.
# Those of make bench-sick-node are Recovery, Throughput, Stability, Replays and Saturation.
PART         ?=
# A regular expression that selects rows of make sick-node and bench-sick-node, and further flags for their go test.
ROWS         ?=
SICK_ARGS    ?=
# If empty, make bench-compare, bench-first-record, bench-history, bench-mirror, bench-queue and bench-scaling leave the published results unchanged.
PUBLISH      ?= -update-docs

# What the tests with real nodes need. Each test process starts from a copy of bin/streamhouse instead of linking its own.
SERVERS := build $(BIN)/versitygw
# The monitoring tools that the tests and make observe use.
MONITORING := $(BIN)/prometheus $(BIN)/alertmanager $(BIN)/amtool
# One server for each kind of object store.
STORES := $(SERVERS) $(BIN)/fake-gcs-server $(BIN)/azurite-blob

export PATH := $(BIN):$(PATH)
# By default, the race detector delays the exit of every process by a second, and the tests run hundreds of CLI commands.
export GORACE ?= atexit_sleep_ms=0

.PHONY: help build dev observe simulate test servers-timed test-unit-timed test-unit main-job test-race lint lint-lines lint-go lint-others vulncheck generate verify fuzz bench bench-smoke bench-catch-up bench-compare bench-first-record bench-history bench-merge bench-mirror bench-queue bench-release bench-scaling bench-sick-node integration kafka combined sick-node openapi applications bench-kafka faults stores stores-suite chart container dashboards mutants clean

help: ## Show this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  %-14s %s\n", $$1, $$2}'

build: ## Build bin/streamhouse
	@[ -x $(BIN)/streamhouse ] || echo "building streamhouse: the first build takes two to five minutes on two cores" >&2
	@$(GO) build -o $(BIN)/streamhouse ./cmd/streamhouse

dev: build ## Build and run a local three-node cluster until Ctrl-C
	@exec $(BIN)/streamhouse dev $(DEV_ARGS)

observe: build $(MONITORING) ## Like dev, but with Prometheus and Alertmanager
	@BIN=$(BIN) DEV_ARGS="$(DEV_ARGS)" exec tools/observe.sh

test: ## Run the unit tests, and an end-to-end test with real nodes and a real S3 server
	@$(MAKE) -j2 servers-timed test-unit-timed
	@$(TIMED) "end-to-end test" $(MAKE) main-job

servers-timed:
	@$(TIMED) "server builds" $(MAKE) $(SERVERS)

test-unit-timed:
	@$(TIMED) "unit tests" $(MAKE) test-unit

# The slowest packages start first, so that none of them finishes alone.
test-unit:
	$(TEST) -timeout $(TEST_TIMEOUT) ./shard ./cmd/streamhouse ./cluster/replica ./client ./node ./storage/object ./storage/raftlog ./...
	cd tools/image && $(TEST) -timeout $(TEST_TIMEOUT) .

main-job: $(SERVERS)
	cd integration && $(SERVER_TEST) -timeout $(TEST_TIMEOUT) ./mainjob

# The packages whose goroutines share the most state. nightly-unit runs every package with the detector.
RACE_PACKAGES := ./shard ./cluster/replica ./client ./shard/share ./shard/group ./cluster/transport ./storage/cache ./broker/queue \
	./broker/inflight ./mirror/copier
# The tests in RACE_NIGHTLY move many megabytes or check many random inputs, which takes the detector minutes. CI runs them
# only without it.
RACE_NIGHTLY := TestSnapshotLimitsPinnedBytes|TestOnlyForgottenProducersResume|TestKeyedWritesDoNotEvictProducers
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestSnapshotItemIsBounded|TestConversionKeepsExactlyTheCommittedRecords
test-race:
	$(TEST) -race -skip '^($(RACE_NIGHTLY))$$' -timeout $(TEST_TIMEOUT) $(RACE_PACKAGES)

# The report of a run is the output of a passing test, which $(TEST) would hold back in a stage.
simulate: ## Run simulated clusters with faults; set FAMILY, and SEED=n, SEEDS=n or BUDGET (default 3m)
	@[ $(SEED) != 0 ] || echo "simulating from FIRST=$(FIRST)"
	cd integration/simulation && seeded=$(if $(SEEDED),$$($(GO) run ./seeded $(BIN)/seeded)) && \
	$(GO) test -vet=off -parallel 3 -count=1 -timeout 24h -run '^TestSimulation$$' $$seeded \
	-family '$(FAMILY)' -seed $(SEED) -seeds $(SEEDS) -first $(FIRST) -budget $(BUDGET) -replays $(REPLAYS)

lint: ## Run all linters, and check the protobufs for breaking changes since each release
	@$(MAKE) -j2 --keep-going lint-lines lint-go lint-others

# The lines that release 0.5.0 already had are exempt, so that no file needs to be reformatted.
lint-lines: ## Check only the length of new lines of Go, which takes seconds
	$(GO) run ./tools/linelength 61982bbe

lint-go: $(BIN)/golangci-lint
	@status=0; for m in . $(SUBMODULES); do echo "golangci-lint run ./... (in $$m)"; \
	(cd $$m && $(BIN)/golangci-lint run ./...) || status=1; done; exit $$status

# The chart is rendered with each set of values that its tests use, because the defaults leave most templates out.
CHART_VALUES := $(addprefix integration/chart/testdata/,secrets.yaml single.yaml everything.yaml)
lint-others: $(BIN)/ruff $(BIN)/actionlint $(BIN)/helm $(BIN)/buf console-lint
	tools/lint/run.sh $(BIN)
	$(BIN)/actionlint
	@for values in $(CHART_VALUES); do echo "helm lint (with $$values)"; \
	$(BIN)/helm lint --quiet --strict deploy/chart --values $$values || exit; done
	$(BIN)/buf lint
	@for r in $(RELEASES); do echo "buf breaking (against $$r)"; \
	git archive -o $(BIN)/released-$$r.tar $$r -- api buf.yaml && $(BIN)/buf breaking --against $(BIN)/released-$$r.tar || exit; done

vulncheck: $(BIN)/govulncheck ## Check the product's dependencies against Go's vulnerability database (needs the internet)
	$(BIN)/govulncheck -tags $(BUILD_TAG) ./...

generate: $(BIN)/buf $(BIN)/protoc-gen-go $(BIN)/protoc-gen-go-grpc ## Generate the protobuf code, documentation tables, CLI reference, dashboards and console
	$(BIN)/buf generate
	$(TEST) -count=1 ./listener/httpapi -run TestOpenAPI -update
	$(TEST) -count=1 ./listener/kafka -run TestDocumentation -update-docs
	$(TEST) -count=1 ./node/config -run TestDocumentation -update-docs
	$(TEST) -count=1 ./cmd/streamhouse -run 'TestDocumentation|TestHelp' -update
	cd integration && $(TEST) -count=1 ./kafka/matrix ./sicknode -run TestDocumentation -update-docs
	cd grafana && $(TEST) -count=1 -run TestDashboardsAreGenerated -update .
	$(MAKE) console

# The work tree is compared with itself instead of with the last commit, so uncommitted work does not fail the check.
TREE_CHECKSUMS = git ls-files -z --cached --others --exclude-standard | { xargs -0 cksum 2>/dev/null || true; }
verify: ## Check that generated files are up to date, and that the go.mod files are tidy and agree
	@before=$$($(TREE_CHECKSUMS)) && $(MAKE) generate && { diff <(echo "$$before") <($(TREE_CHECKSUMS)) || \
	{ echo "these generated files were out of date; commit their new versions"; exit 1; }; }
	$(TEST) -count=1 ./internal/archtest -run TestCitedCommits -history
	$(GO) mod tidy -diff
	@for m in $(SUBMODULES); do (cd $$m && $(GO) mod tidy -diff); done
	tools/aligned.sh go.mod $(SUBMODULES:%=%/go.mod)

fuzz: ## Run every fuzz target for FUZZTIME (default 10s)
	@tools/fuzz.sh $(FUZZTIME)

bench: $(SERVERS) ## Run the cluster benchmarks, except those of bench-compare, bench-first-record, bench-history, bench-merge, bench-mirror, bench-queue, bench-release, bench-scaling and bench-sick-node
	@cd integration && $(GO) test -run '^$$' -bench . -skip '^Benchmark(Compare|FirstRecord|History|Merge|Mirror|Queue|Release|Scaling)$$' -benchtime 1x -timeout 60m -v ./benchmarks

# Building the NATS server and the releases takes minutes, and FixedRates, Everyday and Failover need neither.
COMPARED_SERVERS = $(if $(filter-out FixedRates Everyday Failover,$(or $(subst |, ,$(PART)),all)),$(BIN)/nats-server $(RELEASED))

# PART=Headlines selects the parts from which the README takes its figures.
COMPARED_PARTS = $(subst Headlines,FixedRates|Everyday|Sustained|Failover|JetStream|Kafka|Alone,$(value PART))

# A published table must come from one run of this version, so other runs only print their results. FixedRates, Everyday,
# Sustained, Failover, Deployed and Transactions have tables of their own. Each level of the pattern gets parentheses, because
# go test would start a new pattern at a bare |.
bench-compare: $(SERVERS) $(COMPARED_SERVERS) ## Compare with JetStream and Kafka, and publish the results; PART selects a part
	@tools/kafkaclients.sh java mvn python3
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkCompare$$/(${subst /,)/(,${COMPARED_PARTS}})' -benchtime 1x -timeout 3h -v ./benchmarks $(if $(filter-out Headlines FixedRates Everyday Sustained Failover Migration Deployed Transactions,$(subst |, ,$(PART)))$(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-first-record: build ## Compare the start and the idle memory of one node with Apache Kafka's, and publish the results
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkFirstRecord$$' -benchtime 1x -timeout 30m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-history: $(SERVERS) ## Measure a node with a year of history in a synthetic bucket, and publish the results; PART selects a part
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkHistory$$/(${subst /,)/(,${value PART}})' -benchtime 1x -timeout 170m -v ./benchmarks $(if $(findstring /,$(value PART))$(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-merge: $(SERVERS) ## Run the merge policy for weeks on a virtual clock, then merge and compact with real nodes
	$(GO) test -run '^$$' -bench '^BenchmarkPolicy$$' -benchtime 1x -timeout 60m ./shard/merge
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkMerge$$' -benchtime 1x -timeout 60m -v ./benchmarks

bench-mirror: $(SERVERS) ## Compare a mirror from Apache Kafka with MirrorMaker 2, and publish the results
	@tools/kafkaclients.sh java mvn kcat
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkMirror$$' -benchtime 1x -timeout 30m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-queue: $(SERVERS) ## Compare queues with the share groups of Apache Kafka, and publish the results
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkQueue$$' -benchtime 1x -timeout 40m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-release: $(SERVERS) $(RELEASED) ## Compare the performance of this version with the latest release; PART selects a part
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkRelease$$/(${subst /,)/(,${value PART}})' -benchtime 1x -timeout 90m -v ./benchmarks

bench-scaling: $(SERVERS) ## Measure moves, the balancer and a growing cluster, and publish the results; PART selects a part
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkScaling$$/($(value PART))' -benchtime 1x -timeout 60m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-sick-node: $(SERVERS) $(BIN)/released/cf2cc1a4/streamhouse ## Measure recovery, throughput and leader changes with a sick node; PART and ROWS select some
	@tools/kafkaclients.sh python3
	cd integration && tag=$$(../tools/faults.sh) && $(GO) test -vet=off -tags "$(BUILD_TAG) $$tag" -run '^$$' \
	-bench '^BenchmarkSickNode$$/($(value PART))' -benchtime 1x -timeout 90m -v ./sicknode $(SICK_ARGS) $${tag:+'-rows=$(value ROWS)'}

CATCH_UP = cd integration && tag=$$(../tools/faults.sh) && $(GO) test -vet=off -tags "$(BUILD_TAG) $$tag" -run '^$$' \
	-bench '^BenchmarkCatchUp$$' -benchtime 1x -timeout 30m -v ./sicknode
bench-catch-up: $(SERVERS) $(BIN)/released/cf2cc1a4/streamhouse ## Measure what uploads cost the writes after an outage of the object store
	$(CATCH_UP) $(SICK_ARGS)

bench-smoke: $(SERVERS) $(BIN)/nats-server $(RELEASED) ## Run each benchmark briefly to check that it still works
	@dirs=$$(grep -rl --include='*_test.go' --exclude-dir=integration '^func Benchmark' . | xargs -r -n1 dirname | sort -u); \
	if [ -n "$$dirs" ]; then set -x; $(TEST) -run '^$$' -bench . -benchtime 1x -short -timeout $(TEST_TIMEOUT) $$dirs; fi
	cd integration && $(SERVER_TEST) -bench . -benchtime 1x -short -timeout $(TEST_TIMEOUT) ./benchmarks
	$(CATCH_UP) -short

# These slow tests run only in make nightly. CI still checks every alert with promtool, upgrades from the oldest and the
# newest release, rotates certificates, and covers kills, corruption and moves in TestFaults, shorter tests and the simulation.
MIDDLE_RELEASES     := $(filter-out $(firstword $(RELEASES)) $(lastword $(RELEASES)),$(RELEASES))
INTEGRATION_NIGHTLY := TestAlerts TestMigrationToTLSAndACLs TestClusterRecoversFromExpiredCertificates \
	$(MIDDLE_RELEASES:%=TestUpgradeFromReleases/%) \
	TestKillEveryFiveSeconds TestNemesis TestRollingRestartUnderLoad TestCorruptReplicaNeverVotes/(truncated|missing)_file \
	TestSlotMovesAndRecovery TestUnusableObjectStorePreventsStartup/unreachable_endpoint TestUnavailableOTLPEndpointCausesNoDelay \
	TestOverloadIsRejected TestUnknownNamesCreateNoSeries TestObserveScript TestScrapersDoNotAffectProducers \
	TestOperatorSeesFailingRewrites TestCertificateExpiryClosesStream TestToolsMoveAPartition
space := $() $()
integration: $(MONITORING) $(SERVERS) $(RELEASED) ## Run the integration tests, with real nodes and a real S3 server
	@tools/kafkaclients.sh kcat curl jq python3
	cd integration && tag=$$(../tools/faults.sh) && $(SERVER_TEST) -tags "$(BUILD_TAG) $$tag" -parallel $(PARALLEL) \
	-skip '$(subst $(space),|,$(INTEGRATION_NIGHTLY:%=^%$$))' -timeout 40m . ./harness/... ./synthetic

# These slow tests run only in make nightly. CI still runs franz-go and SASL in the other tests of clients.
KAFKA_NIGHTLY := TestFranzGo|TestKafkaConnect|TestSASLWithKafkaTools
# Each package is idle for half of its time, so two run concurrently. They are compiled first, because a compiler would starve
# their clusters.
KAFKA_PACKAGES := ./kafka ./kafka/matrix ./mirror ./queue ./schemas
kafka: $(SERVERS) ## Test Kafka clients in six languages, compare responses with Apache Kafka, mirror its topics, and work on queues
	@tools/kafkaclients.sh
	cd integration && $(GO) list -deps -test -export $(KAFKA_PACKAGES) >/dev/null
	cd integration && $(SERVER_TEST) -p 2 -parallel 4 -skip '^($(KAFKA_NIGHTLY))$$' -timeout 30m $(KAFKA_PACKAGES)

combined: $(SERVERS) ## Run three Kafka clients together under moves and faults; set STREAMHOUSE_COMBINED_DURATION for a longer run
	@tools/kafkaclients.sh java mvn python3
	cd integration && tag=$$(../tools/faults.sh) && $(SERVER_TEST) -v -tags "$(BUILD_TAG) $$tag" -timeout 24h ./combined

sick-node: $(SERVERS) $(BIN)/prometheus ## Make one node of three sick, and check the clients, the status and the alerts; ROWS selects some faults
	@tools/kafkaclients.sh python3
	cd integration && tag=$$(../tools/faults.sh) && $(SERVER_TEST) -v -tags "$(BUILD_TAG) $$tag" -parallel $(PARALLEL) -timeout 30m \
	-run '/($(value ROWS))' ./sicknode $(SICK_ARGS)

openapi: $(SERVERS) $(BIN)/schemathesis ## Test the HTTP API with requests that Schemathesis generates from its OpenAPI document
	cd integration && $(SERVER_TEST) -timeout 1h ./openapi

applications: $(SERVERS) $(RELEASED) ## Run Kafka Streams, Connect, Spring Kafka, Flink, Debezium and MirrorMaker 2 with node kills (needs Linux and PostgreSQL)
	@tools/kafkaclients.sh java mvn python3
	cd integration && $(SERVER_TEST) -v -tags "$(BUILD_TAG) nightly" -timeout 2h ./kafka/applications

bench-kafka: $(SERVERS) ## Run the Kafka listener benchmarks, including a comparison with the Go client
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkKafka' -benchtime 1x -timeout 60m -v ./benchmarks

FAULT_TESTS = ^($(shell grep -ho '^func Test[A-Za-z0-9]*' integration/fault_*_test.go integration/nemesis_test.go | sed 's/^func //' | paste -sd '|' -))$$
faults: $(SERVERS) ## Run only the long fault tests: kills, pauses, network partitions, full disks, power cuts
	cd integration && tag=$$(../tools/faults.sh) && STREAMHOUSE_NIGHTLY=1 $(SERVER_TEST) -v -tags "$(BUILD_TAG) nightly $$tag" -timeout 3h -run '$(FAULT_TESTS)' .

stores: stores-suite ## Run the acceptance suite, the end-to-end test and recovery on S3, Google Cloud Storage and Azure
	cd integration && $(SERVER_TEST) -tags "$(BUILD_TAG) emulators" -timeout $(TEST_TIMEOUT) ./mainjob

stores-suite: $(STORES)
	cd integration && $(SERVER_TEST) -timeout $(TEST_TIMEOUT) ./stores

chart: $(BIN)/helm $(SERVERS) ## Lint the Helm chart, install it into a real kube-apiserver, and test updates and scaling
	cd integration && tag=$$(../tools/faults.sh) && kubernetes=$$(../tools/kubernetes.sh) && \
	PATH=$${kubernetes:+$$kubernetes:}$$PATH $(SERVER_TEST) -tags "$(BUILD_TAG) $$tag $${kubernetes:+kubernetes}" -timeout 30m ./chart

# $(call container-test,TAGS) runs tests of the image. Where containers cannot run, tools/podman.sh says so and omits their tag.
container-test = cd integration && tag=$$(../tools/podman.sh) && $(SERVER_TEST) -tags "$(BUILD_TAG) $(1) $$tag" -timeout 25m ./container
container: image ## Run the image with podman, and test it with clients on the host and in other containers
	$(call container-test) -parallel 2

dashboards: $(SERVERS) $(BIN)/prometheus ## Run the queries of all dashboards and rules against real nodes and a real Prometheus
	cd grafana && $(SERVER_TEST) -timeout 10m ./...

mutants: $(BIN)/versitygw ## Plant one bug at a time, and check that a test fails
	$(GO) run ./tools/mutate

clean: ## Remove bin/; cluster data and the tools in the user's cache are kept
	rm -rf $(BIN)

include tools/tools.mk
include tools/console.mk
include tools/release.mk
include tools/stages.mk
