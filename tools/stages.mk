# The stages of CI and of the nightly run, as TARGET:BUDGET. A budget ends a stage that hangs. It allows for empty caches on
# two cores, and is not a speed target.
#
# Stages never overlap. A compiler or the race detector beside a real cluster starves its nodes, and the test then fails
# without a bug. The stages that need the CPU come first, because they report the most common mistakes soonest.
LONG_STAGES := test-race:30m simulate-briefly:15m integration:45m kafka:40m combined:15m dashboards:15m browser-briefly:20m
CI_STAGES   := test:20m verify:15m lint:30m $(LONG_STAGES)

NIGHTLY_STAGES := packages:20m chart:30m nightly-stores:30m nightly-openapi:1h nightly-unit:1h nightly-simulation:1h \
	mutants:90m nightly-fuzz:1h nightly-combined:1h nightly-integration:2h faults:3h nightly-race:1h nightly-kafka:2h \
	nightly-mirror:2h nightly-queue:1h applications:2h bench-smoke:30m bench:1h bench-compare:2h bench-merge:1h bench-mirror:30m \
	bench-queue:45m bench-release:1h bench-scaling:1h browser:20m

# Restricts make nightly to the named stages, as in STAGES="chart mutants".
STAGES ?=
nightly-stage = $(or $(filter $(1):%,$(NIGHTLY_STAGES)),$(error "$(1)" is not a stage; the stages and their budgets are $(NIGHTLY_STAGES)))

# Runs the long versions of the tests.
NIGHTLY_TEST = tag=$$(../tools/faults.sh) && STREAMHOUSE_NIGHTLY=1 $(TEST) -v -tags "$(BUILD_TAG) nightly $$tag" -p 1 -count=1 -timeout 115m

.PHONY: ci test-long simulate-briefly browser-briefly nightly $(filter nightly-%,$(subst :, ,$(NIGHTLY_STAGES)))

# Go's build cache depends on the directory unless paths are trimmed, so each fresh clone would compile every package again.
# Test results must not come from that cache.
ci: ## Run what CI runs: test, verify, lint and test-long
	@GOFLAGS="$$GOFLAGS -trimpath -count=1" tools/stages.sh $(CI_STAGES)

test-long: ## Run the race detector, simulated clusters, and the tests with real servers, Kafka clients and a browser
	@tools/stages.sh $(LONG_STAGES)

simulate-briefly:
	cd integration && $(TEST) -skip '^TestSimulation$$' ./simulation/...
	@$(MAKE) simulate BUDGET=60s

browser-briefly:
	@$(MAKE) browser BROWSER_ARGS="--grep-invert 'the views of the (cluster|topics)|kill nodes'"

nightly: ## Run the slow tests and the benchmarks, and print a table of the stages; STAGES selects some
	@PUBLISH= tools/stages.sh $(if $(STAGES),$(foreach s,$(STAGES),$(call nightly-stage,$(s))),$(NIGHTLY_STAGES))

nightly-stores: $(STORES) $(BIN)/weed $(BIN)/minio
	cd integration && $(TEST) -tags "$(BUILD_TAG) nightly" -p 1 -count=1 -timeout 25m ./stores ./mainjob

nightly-openapi:
	STREAMHOUSE_NIGHTLY=1 $(MAKE) openapi

nightly-unit:
	$(TEST) -tags "$(BUILD_TAG) nightly" -timeout 30m ./cluster/balancer
	$(MAKE) test-race RACE_NIGHTLY= RACE_NIGHTLY_PACKAGES=

# In Go 1.26, the timers of a synctest bubble share one context of the race detector, which can crash if two threads fire
# timers at once. The detector finds races on one thread too.
nightly-simulation:
	$(MAKE) simulate BUDGET=15m REPLAYS=100
	$(MAKE) simulate BUDGET=10m SEEDED=
	cd integration && $(TEST) -race -cpu 1 -count=1 -timeout 35m ./simulation/...

nightly-fuzz:
	$(MAKE) fuzz FUZZTIME=20s

nightly-combined:
	STREAMHOUSE_NIGHTLY=1 $(MAKE) combined

nightly-integration: $(MONITORING) $(BIN)/versitygw $(RELEASED)
	@tools/kafkaclients.sh kcat curl jq
	cd integration && $(NIGHTLY_TEST) -skip '$(FAULT_TESTS)' . ./harness/...

# Servers with the race detector need several times the CPU, so one cluster runs at a time, and only in scenarios that have
# many concurrent clients and no limits on latency.
RACE_SCENARIOS := TestNemesis|TestFaults|TestMoves|TestShardsAreAddedAndRetired|TestGroupUnderFailures|TestNativeTransactions
RACE_SCENARIOS := $(RACE_SCENARIOS)|TestSchemaWritersRaceUnderKills|TestConditionalWritersRaceUnderKills|TestBucketShrinksToLiveRecords
RACE_SCENARIOS := $(RACE_SCENARIOS)|TestCertificateRotationUnderLoad|TestRevocationClosesStreams|TestHTTPManual|TestClients|TestCombinedFaults
nightly-race: $(BIN)/versitygw
	@tools/kafkaclients.sh
	@tools/kafkaclients.sh curl jq
	cd integration && tag=$$(../tools/faults.sh) && STREAMHOUSE_RACE=1 $(TEST) -race -v -tags "$(BUILD_TAG) $$tag" -p 1 -parallel 1 -count=1 -timeout 50m \
	-run '^($(RACE_SCENARIOS))$$' . ./kafka ./combined

nightly-kafka: $(BIN)/versitygw
	@tools/kafkaclients.sh
	@tools/kafkaclients.sh rapidjson-dev libzstd-dev
	cd integration && $(NIGHTLY_TEST) ./kafka ./kafka/matrix ./schemas

nightly-mirror: $(BIN)/versitygw $(RELEASED)
	@tools/kafkaclients.sh java mvn python3 kcat curl jq
	cd integration && $(NIGHTLY_TEST) -parallel 1 ./mirror

nightly-queue: $(BIN)/versitygw $(RELEASED)
	@tools/kafkaclients.sh java mvn python3 curl jq
	cd integration && $(NIGHTLY_TEST) ./queue
