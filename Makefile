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
override GOFLAGS := $(filter-out -tags=%,$(or $(GOFLAGS),$(shell $(GO) env GOFLAGS))) -tags=$(BUILD_TAG)
export GOFLAGS
# Tests skip go vet, because the linters run it. Most tests spend their time waiting for elections and timeouts, so more
# of them run in parallel than there are CPUs.
TEST  := $(GO) test -vet=off -p 3 -parallel 3
# Runs a step and prints its duration.
TIMED := $(CURDIR)/tools/timed.sh
BIN   := $(CURDIR)/bin
# The releases that this version stays compatible with (docs/reference/compatibility.md), and their binaries.
RELEASES := ea003af 2072b31 25736e3d
RELEASED := $(RELEASES:%=$(BIN)/released/%/streamhouse)
# Separate Go modules, which keep test dependencies out of the product's go.mod.
SUBMODULES := integration grafana

FUZZTIME     ?= 10s
TEST_TIMEOUT ?= 15m
# make simulate runs one SEED, a number of SEEDS starting at FIRST, or as many seeds as fit into BUDGET of wall time.
# FAMILY selects the seeds of one family: log, transactions, moves, mirror or queues. By default all share the budget.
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
# Restricts make bench-compare to one part: Sustained, JetStream, Kafka, Alone, Deployed or Transactions.
# The parts of make bench-scaling are Pause, History, Growth, Quiet and Idle.
PART         ?=
# If empty, make bench-compare, bench-mirror, bench-queue and bench-scaling leave the performance page unchanged.
PUBLISH      ?= -update-docs

# The monitoring tools that the tests and make observe use.
MONITORING := $(BIN)/prometheus $(BIN)/alertmanager $(BIN)/amtool
# One server for each kind of object store.
STORES := $(BIN)/versitygw $(BIN)/fake-gcs-server $(BIN)/azurite-blob

export PATH := $(BIN):$(PATH)
# By default, the race detector delays the exit of every process by a second, and the tests run hundreds of CLI commands.
export GORACE ?= atexit_sleep_ms=0

.PHONY: help build dev observe simulate test s3-server-timed test-unit-timed test-unit main-job test-race lint generate verify fuzz bench bench-smoke bench-compare bench-merge bench-mirror bench-queue bench-release bench-scaling integration kafka combined openapi applications bench-kafka faults stores stores-suite chart dashboards mutants clean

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
	@$(MAKE) -j2 s3-server-timed test-unit-timed
	@$(TIMED) "end-to-end test" $(MAKE) main-job

s3-server-timed:
	@$(TIMED) "S3 server build" $(MAKE) $(BIN)/versitygw

test-unit-timed:
	@$(TIMED) "unit tests" $(MAKE) test-unit

# archtest runs uncached, because the test cache does not track the files that go list reads.
test-unit:
	$(TEST) -timeout $(TEST_TIMEOUT) ./...
	$(TEST) -count=1 ./internal/archtest

main-job:
	cd integration && $(TEST) -timeout $(TEST_TIMEOUT) ./mainjob

# The packages in SEQUENTIAL start no goroutines, so the detector could find nothing in them.
SEQUENTIAL := storage/record|fsm/access|fsm/schemas|schema|node/config|internal/archtest|internal/lines|tools/mutate
# The tests in RACE_NIGHTLY move many megabytes or check many random inputs, which takes the detector minutes. CI runs them
# only without it.
RACE_NIGHTLY := TestLargeEntries|TestBitFlip|TestFooterCacheLimitsDecodedSize|TestSnapshotLimitsPinnedBytes|TestSnapshotItemIsBounded
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestThousandReadersDoNotThrash|TestRandomHistoriesKeepWhatMustStay|TestRecoverRandomHistories
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestExpensiveInputIsLimited|TestCheckStopsAtItsLimit|TestTextAndDescriptorAreOneSchema
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestLargeClusterConvergesAndRests|TestConversionKeepsExactlyTheCommittedRecords
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestRandomMirrorChanges|TestMoveProperties|TestNewIDsEvictAbandonedOnes|TestUnusableTimestamps
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestOnlyForgottenProducersResume|TestKeyedWritesDoNotEvictProducers|TestLargeSchemasCanBeCompared
RACE_NIGHTLY := $(RACE_NIGHTLY)|TestCompatibleReaderAcceptsTheWritersValues|TestPolicyKeepsItsLimitsWithMixedRetention
# These packages take long with the detector, and have little concurrency of their own. CI uses it only for the commands
# of queues, which run jobs in parallel.
RACE_NIGHTLY_PACKAGES := cmd/streamhouse|fsm|schema/avro|schema/jsonschema|schema/protobuf|storage/segment
test-race:
	$(TEST) -race -skip '^($(RACE_NIGHTLY))$$' -timeout $(TEST_TIMEOUT) $$($(GO) list ./... | grep -vE '/($(SEQUENTIAL)$(RACE_NIGHTLY_PACKAGES:%=|%))$$')
	$(if $(RACE_NIGHTLY_PACKAGES),$(TEST) -race -run 'Queue|Job' ./cmd/streamhouse)

simulate: ## Run simulated clusters with faults; set FAMILY, and SEED=n, SEEDS=n or BUDGET (default 3m)
	@[ $(SEED) != 0 ] || echo "simulating from FIRST=$(FIRST)"
	cd integration/simulation && $(TEST) -count=1 -timeout 24h -run '^TestSimulation$$' $(if $(SEEDED),$$($(GO) run ./seeded $(BIN)/seeded)) \
	-family '$(FAMILY)' -seed $(SEED) -seeds $(SEEDS) -first $(FIRST) -budget $(BUDGET) -replays $(REPLAYS)

lint: $(BIN)/golangci-lint $(BIN)/buf $(BIN)/linters/.installed ## Run all linters, and check the protobufs for breaking changes since each release
	tools/lint/run.sh $(BIN)/linters
	$(MAKE) console-lint
	$(BIN)/buf lint
	@for r in $(RELEASES); do echo "buf breaking (against $$r)"; \
	git archive -o $(BIN)/released-$$r.tar $$r -- api buf.yaml && $(BIN)/buf breaking --against $(BIN)/released-$$r.tar || exit; done
	$(BIN)/golangci-lint run ./...
	@for m in $(SUBMODULES); do echo "golangci-lint run ./... (in $$m)"; (cd $$m && $(BIN)/golangci-lint run ./...); done

generate: $(BIN)/buf $(BIN)/protoc-gen-go $(BIN)/protoc-gen-go-grpc ## Generate the protobuf code, documentation tables, CLI reference, dashboards and console
	$(BIN)/buf generate
	$(TEST) -count=1 ./listener/httpapi -run TestOpenAPI -update
	$(TEST) -count=1 ./listener/kafka -run TestDocumentation -update-docs
	$(TEST) -count=1 ./node/config -run TestDocumentation -update-docs
	$(TEST) -count=1 ./cmd/streamhouse -run 'TestDocumentation|TestHelp' -update
	cd integration && $(TEST) -count=1 ./kafka/matrix -run TestDocumentation -update-docs
	cd grafana && $(TEST) -count=1 -run TestDashboardsAreGenerated -update .
	$(MAKE) console

# The work tree is compared with itself instead of with the last commit, so uncommitted work does not fail the check.
TREE_CHECKSUMS = git ls-files -z --cached --others --exclude-standard | { xargs -0 cksum 2>/dev/null || true; }
verify: ## Check that generated files and go.mod files are up to date
	@before=$$($(TREE_CHECKSUMS)) && $(MAKE) generate && { diff <(echo "$$before") <($(TREE_CHECKSUMS)) || \
	{ echo "these generated files were out of date; commit their new versions"; exit 1; }; }
	$(TEST) -count=1 ./internal/archtest -run TestCitedCommits -history
	$(GO) mod tidy -diff
	@for m in $(SUBMODULES); do (cd $$m && $(GO) mod tidy -diff); done

fuzz: ## Run every fuzz target for FUZZTIME (default 10s)
	@tools/fuzz.sh $(FUZZTIME)

bench: $(BIN)/versitygw ## Run the cluster benchmarks, except those of bench-compare, bench-merge, bench-mirror, bench-queue, bench-release and bench-scaling
	@cd integration && $(GO) test -run '^$$' -bench . -skip '^Benchmark(Compare|Merge|Mirror|Queue|Release|Scaling)$$' -benchtime 1x -timeout 60m -v ./benchmarks

# A published table must come from one run of this version, so other runs only print their results. Sustained,
# Deployed and Transactions have tables of their own.
bench-compare: $(BIN)/versitygw $(BIN)/nats-server $(RELEASED) ## Compare with JetStream and Kafka, and update the performance page; PART selects a part
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkCompare$$/$(value PART)' -benchtime 1x -timeout 2h -v ./benchmarks $(if $(filter-out Sustained Deployed Transactions,$(PART))$(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-merge: $(BIN)/versitygw ## Run the merge policy for weeks on a virtual clock, then merge and compact with real nodes
	$(GO) test -run '^$$' -bench '^BenchmarkPolicy$$' -benchtime 1x -timeout 60m ./shard/merge
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkMerge$$' -benchtime 1x -timeout 60m -v ./benchmarks

bench-mirror: $(BIN)/versitygw ## Compare a mirror from Apache Kafka with MirrorMaker 2, and update the performance page
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkMirror$$' -benchtime 1x -timeout 30m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-queue: $(BIN)/versitygw ## Compare queues with the share groups of Apache Kafka, and update the performance page
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkQueue$$' -benchtime 1x -timeout 40m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-release: $(BIN)/versitygw $(RELEASED) ## Compare the performance of this version with the latest release
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkRelease$$' -benchtime 1x -timeout 60m -v ./benchmarks

bench-scaling: $(BIN)/versitygw ## Measure moves, the balancer and a growing cluster, and update the performance page; PART selects a part
	@tools/kafkaclients.sh java mvn
	cd integration && $(GO) test -vet=off -run '^$$' -bench '^BenchmarkScaling$$/($(value PART))' -benchtime 1x -timeout 60m -v ./benchmarks $(if $(STREAMHOUSE_BINARY),,$(PUBLISH))

bench-smoke: $(BIN)/versitygw $(BIN)/nats-server $(RELEASED) ## Run each benchmark briefly to check that it still works
	@dirs=$$(grep -rl --include='*_test.go' --exclude-dir=integration '^func Benchmark' . | xargs -r -n1 dirname | sort -u); \
	if [ -n "$$dirs" ]; then set -x; $(TEST) -run '^$$' -bench . -benchtime 1x -short -timeout $(TEST_TIMEOUT) $$dirs; fi
	cd integration && $(TEST) -bench . -benchtime 1x -short -timeout $(TEST_TIMEOUT) ./benchmarks

# These slow tests run only in make nightly. CI still checks every alert with promtool, upgrades from the oldest and the
# newest release, rotates certificates, and covers kills, corruption and moves in TestFaults, shorter tests and the simulation.
INTEGRATION_NIGHTLY := TestAlerts TestMigrationToTLSAndACLs TestUpgradeFromReleases/2072b31 TestClusterRecoversFromExpiredCertificates \
	TestKillEveryFiveSeconds TestNemesis TestRollingRestartUnderLoad TestCorruptReplicaNeverVotes/(truncated|missing)_file \
	TestSlotMovesAndRecovery TestUnusableObjectStorePreventsStartup/unreachable_endpoint TestUnavailableOTLPEndpointCausesNoDelay \
	TestOverloadIsRejected TestUnknownNamesCreateNoSeries TestObserveScript TestScrapersDoNotAffectProducers \
	TestOperatorSeesFailingRewrites TestCertificateExpiryClosesStream TestToolsMoveAPartition
space := $() $()
integration: $(MONITORING) $(BIN)/versitygw $(RELEASED) ## Run the integration tests, with real nodes and a real S3 server
	@tools/kafkaclients.sh kcat curl jq
	cd integration && tag=$$(../tools/faults.sh) && $(TEST) -tags "$(BUILD_TAG) $$tag" -parallel $(PARALLEL) \
	-skip '$(subst $(space),|,$(INTEGRATION_NIGHTLY:%=^%$$))' -timeout 40m . ./harness/...

# These slow tests run only in make nightly. CI still runs franz-go and SASL in the other tests of clients.
KAFKA_NIGHTLY := TestFranzGo|TestKafkaConnect|TestSASLWithKafkaTools
kafka: $(BIN)/versitygw ## Test Kafka clients in six languages, compare responses with Apache Kafka, mirror its topics, and work on queues
	@tools/kafkaclients.sh
	cd integration && $(TEST) -skip '^($(KAFKA_NIGHTLY))$$' -timeout 30m ./kafka
	cd integration && $(TEST) -parallel 6 -count=1 -timeout 30m ./kafka/matrix
	cd integration && $(TEST) -parallel 6 -count=1 -timeout 30m ./schemas
	cd integration && $(TEST) -count=1 -timeout 10m ./mirror
	cd integration && $(TEST) -count=1 -timeout 10m ./queue

combined: $(BIN)/versitygw ## Run three Kafka clients together under moves and faults; set STREAMHOUSE_COMBINED_DURATION for a longer run
	@tools/kafkaclients.sh java mvn python3
	cd integration && tag=$$(../tools/faults.sh) && $(TEST) -v -tags "$(BUILD_TAG) $$tag" -count=1 -timeout 24h ./combined

openapi: $(BIN)/versitygw $(BIN)/schemathesis ## Test the HTTP API with requests that Schemathesis generates from its OpenAPI document
	cd integration && $(TEST) -count=1 -timeout 1h ./openapi

applications: $(BIN)/versitygw $(RELEASED) ## Run Kafka Streams, Connect, Spring Kafka, Flink, Debezium and MirrorMaker 2 with node kills (needs Linux and PostgreSQL)
	@tools/kafkaclients.sh java mvn python3
	cd integration && $(TEST) -v -tags "$(BUILD_TAG) nightly" -count=1 -timeout 2h ./kafka/applications

bench-kafka: $(BIN)/versitygw ## Run the Kafka listener benchmarks, including a comparison with the Go client
	cd integration && $(GO) test -run '^$$' -bench '^BenchmarkKafka' -benchtime 1x -timeout 60m -v ./benchmarks

FAULT_TESTS = ^($(shell grep -ho '^func Test[A-Za-z0-9]*' integration/fault_*_test.go integration/nemesis_test.go | sed 's/^func //' | paste -sd '|' -))$$
faults: $(BIN)/versitygw ## Run only the long fault tests: kills, pauses, network partitions, full disks, power cuts
	cd integration && tag=$$(../tools/faults.sh) && STREAMHOUSE_NIGHTLY=1 $(TEST) -v -tags "$(BUILD_TAG) nightly $$tag" -count=1 -timeout 3h -run '$(FAULT_TESTS)' .

stores: stores-suite ## Run the acceptance suite, the end-to-end test and recovery on S3, Google Cloud Storage and Azure
	cd integration && $(TEST) -tags "$(BUILD_TAG) emulators" -timeout $(TEST_TIMEOUT) ./mainjob

stores-suite: $(STORES)
	cd integration && $(TEST) -timeout $(TEST_TIMEOUT) ./stores

chart: $(BIN)/helm $(BIN)/versitygw ## Lint the Helm chart, install it into a real kube-apiserver, and test updates and scaling
	cd integration && tag=$$(../tools/faults.sh) && kubernetes=$$(../tools/kubernetes.sh) && \
	PATH=$${kubernetes:+$$kubernetes:}$$PATH $(TEST) -tags "$(BUILD_TAG) $$tag $${kubernetes:+kubernetes}" -count=1 -timeout 30m ./chart

dashboards: $(BIN)/versitygw $(BIN)/prometheus ## Run the queries of all dashboards and rules against real nodes and a real Prometheus
	cd grafana && $(TEST) -timeout 10m ./...

mutants: ## Plant one bug at a time, and check that a test fails
	$(GO) run ./tools/mutate

clean: ## Remove bin/; cluster data is kept
	rm -rf $(BIN)

# $(call tool,NAME,PACKAGE,VERSION) installs bin/NAME, and rebuilds it when the version changes.
define tool
$(BIN)/$(1): $(BIN)/.$(1)-$(3)
$(BIN)/.$(1)-$(3):
	@mkdir -p $(BIN) && rm -f $(BIN)/.$(1)-*
	GOBIN=$(BIN) GOFLAGS= $(GO) install $(2)@$(3)
	@touch $$@
endef

# This rule also installs promtool.
$(BIN)/prometheus: tools/prometheus.sh
	tools/prometheus.sh $(BIN)
	@touch $@

$(BIN)/buf: $(BIN)/.buf-$(BUF_VERSION)
$(BIN)/.buf-$(BUF_VERSION): tools/buf.sh
	@rm -f $(BIN)/.buf-*
	tools/buf.sh $(BIN)
	@touch $@

$(BIN)/linters/.installed: tools/lint/install.sh tools/versions.mk
	rm -rf $(@D)
	tools/lint/install.sh $(@D)
	@touch $@

$(BIN)/helm: $(BIN)/.helm-$(HELM_VERSION)
$(BIN)/.helm-$(HELM_VERSION): tools/helm.sh
	@rm -f $(BIN)/.helm-*
	tools/helm.sh $(BIN)
	@touch $@

$(BIN)/azurite-blob: $(BIN)/.azurite-$(AZURITE_VERSION)
$(BIN)/.azurite-$(AZURITE_VERSION): tools/azurite.sh
	@rm -f $(BIN)/.azurite-*
	tools/azurite.sh $(BIN)
	@touch $@

$(BIN)/schemathesis: $(BIN)/.schemathesis-$(SCHEMATHESIS_VERSION)-$(HYPOTHESIS_VERSION)
$(BIN)/.schemathesis-$(SCHEMATHESIS_VERSION)-$(HYPOTHESIS_VERSION): tools/schemathesis.sh
	@rm -f $(BIN)/.schemathesis-*
	tools/schemathesis.sh $(BIN)
	@touch $@

# $(call conda-tool,NAME,PACKAGE,VERSION) installs bin/NAME from conda-forge.
define conda-tool
$(BIN)/$(1): $(BIN)/.$(2)-$(3)
$(BIN)/.$(2)-$(3):
	@rm -rf $(BIN)/.$(2)-* $(BIN)/$(2)
	micromamba create --quiet --yes --prefix $(BIN)/$(2) --channel conda-forge "$(2)=$(3:v%=%)"
	ln -sf $(2)/bin/$(1) $(BIN)/$(1)
	@touch $$@
endef

$(eval $(call conda-tool,minio,minio-server,$(MINIO_VERSION)))
$(eval $(call conda-tool,weed,seaweedfs,$(SEAWEEDFS_VERSION)))

$(BIN)/released/%/streamhouse: tools/released.sh
	tools/released.sh $* $(@D)
	@touch $@

# Alertmanager is built from source, because Debian's build expects its templates in /usr/share.
$(eval $(call tool,alertmanager,github.com/prometheus/alertmanager/cmd/alertmanager,$(ALERTMANAGER_VERSION)))
$(eval $(call tool,amtool,github.com/prometheus/alertmanager/cmd/amtool,$(ALERTMANAGER_VERSION)))
$(eval $(call tool,fake-gcs-server,github.com/fsouza/fake-gcs-server,$(FAKE_GCS_SERVER_VERSION)))
$(eval $(call tool,golangci-lint,github.com/golangci/golangci-lint/v2/cmd/golangci-lint,$(GOLANGCI_LINT_VERSION)))
$(eval $(call tool,protoc-gen-go,google.golang.org/protobuf/cmd/protoc-gen-go,$(PROTOC_GEN_GO_VERSION)))
$(eval $(call tool,protoc-gen-go-grpc,google.golang.org/grpc/cmd/protoc-gen-go-grpc,$(PROTOC_GEN_GO_GRPC_VERSION)))
$(eval $(call tool,nats-server,github.com/nats-io/nats-server/v2,$(NATS_SERVER_VERSION)))
$(eval $(call tool,versitygw,github.com/versity/versitygw/cmd/versitygw,$(VERSITYGW_VERSION)))

include tools/console.mk
include tools/release.mk
include tools/stages.mk
