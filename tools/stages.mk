# The stages of CI and of the nightly run, as TARGET:BUDGET[:EXPECTED]. A budget ends a stage that hangs. It allows for empty
# caches on two cores, and is not a speed target. The expected time is that of two cores with warm caches, and is printed
# beside the measured one.
#
# Stages never overlap. A compiler or the race detector beside a real cluster starves its nodes, and the test then fails
# without a bug. The stages that need the CPU come first, because they report the most common mistakes soonest.
LONG_STAGES := test-race:30m:2m simulate-briefly:15m:2m integration:45m:12m kafka:40m:4m combined:15m:90s sick-node-briefly:15m:1m \
	dashboards-and-browser:25m:8m container:15m:1m
CI_STAGES   := test:20m:3m verify:15m:1m lint:30m:1m $(LONG_STAGES)

NIGHTLY_STAGES := packages:20m chart:30m nightly-compose:20m nightly-testcontainers:30m \
	nightly-stores:30m nightly-openapi:1h nightly-unit:1h nightly-simulation:1h \
	mutants:90m nightly-fuzz:1h nightly-combined:1h nightly-integration:2h faults:3h nightly-race:1h nightly-kafka:2h \
	nightly-mirror:2h nightly-queue:1h nightly-history:1h applications:2h bench-smoke:30m bench:1h bench-compare:3h bench-merge:1h bench-mirror:30m \
	bench-first-record:20m bench-history:3h bench-queue:45m bench-release:90m bench-scaling:1h sick-node:40m bench-sick-node:2h browser:20m \
	nightly-aging-simulated:1h nightly-aging:90m

# Restricts make ci or make nightly to the named stages, as in STAGES="chart mutants".
STAGES ?=
# $(call selected,LIST) is the part of a list of stages that STAGES names, or all of it.
selected = $(if $(STAGES),$(foreach s,$(STAGES),$(or $(filter $(s):%,$(1)),$(error "$(s)" is not one of the stages $(1)))),$(1))

# Runs the long versions of the tests.
NIGHTLY_TEST = tag=$$(../tools/faults.sh) && STREAMHOUSE_NIGHTLY=1 $(SERVER_TEST) -v -tags "$(BUILD_TAG) nightly $$tag" -p 1 -timeout 115m

.PHONY: ci test-long simulate-briefly sick-node-briefly dashboards-and-browser browser-briefly nightly $(filter nightly-%,$(subst :, ,$(NIGHTLY_STAGES)))

# No test result may come from Go's cache.
ci: ## Run what CI runs: test, verify, lint and test-long; STAGES selects some
	@GOFLAGS="$$GOFLAGS -count=1" tools/stages.sh $(call selected,$(CI_STAGES))

test-long: ## Run the race detector, simulated clusters, and the tests with real servers, Kafka clients, a browser and containers
	@tools/stages.sh $(LONG_STAGES)

# Both commands use the patched runtime, because with another one they would compile every package twice. Only
# TestSimulation knows the flag that follows the overlay.
simulate-briefly:
	cd integration/simulation && seeded=$$($(GO) run ./seeded $(BIN)/seeded) && $(TEST) $${seeded% -seeded} -skip '^TestSimulation$$' ../aging ./...
	@$(MAKE) simulate BUDGET=80s

sick-node-briefly:
	@$(MAKE) sick-node ROWS='large-packets|frozen-disk|unread-log'

# Both mostly wait for scrapes and pages. Their tools are installed first, so that the two neither compete for them nor
# compile while the other's cluster runs.
dashboards-and-browser: $(SERVERS) $(BIN)/prometheus $(WEB_MODULES) chromium
	@tools/kafkaclients.sh curl kcat nginx
	cd grafana && $(GO) list -deps -test -export ./... >/dev/null
	cd integration && $(GO) list -deps -test -export ./console >/dev/null
	@$(MAKE) -j2 --keep-going dashboards browser-briefly

browser-briefly:
	@$(MAKE) browser BROWSER_ARGS="--grep-invert 'the views of the (cluster|topics)|kill nodes'"

# The targets of the benchmarks were set on one machine, so a miss on another one is only reported.
nightly: ## Run the slow tests and the benchmarks, and print a table of the stages; STAGES selects some
	@PUBLISH= STREAMHOUSE_BENCH_TARGETS=report tools/stages.sh $(call selected,$(NIGHTLY_STAGES))

nightly-compose: build image $(BIN)/docker-compose
	$(call container-test,nightly) -run '^TestCompose'

nightly-testcontainers: image $(BIN)/actionlint
	@tools/kafkaclients.sh java mvn python3
	$(call container-test,nightly) -run '^TestManual'

nightly-stores: $(STORES) $(BIN)/weed $(BIN)/minio
	cd integration && $(SERVER_TEST) -tags "$(BUILD_TAG) nightly" -p 1 -timeout 25m ./stores ./mainjob

nightly-openapi:
	STREAMHOUSE_NIGHTLY=1 $(MAKE) openapi

nightly-unit:
	$(TEST) -tags "$(BUILD_TAG) nightly" -timeout 30m ./cluster/balancer
	$(MAKE) test-race RACE_NIGHTLY= RACE_PACKAGES=./...

nightly-simulation:
	$(MAKE) simulate BUDGET=15m REPLAYS=100
	$(MAKE) simulate BUDGET=10m SEEDED=
	cd integration && $(TEST) -race -count=1 -timeout 35m ./simulation/...

# 112 shifts are four a day. As in make simulate, the report is the output of a passing test, which $(TEST) would hold back.
AGING_TEST = cd integration/aging && $(GO) test -vet=off -count=1 -v
nightly-aging-simulated:
	$(AGING_TEST) -timeout 55m -run '^TestSimulated' -shifts 112 -rounds 200

AGING_DURATION ?= 1h
nightly-aging: $(SERVERS)
	$(AGING_TEST) -timeout 0 -tags "$(BUILD_TAG) nightly" -run '^TestRealProcesses$$' -duration $(AGING_DURATION)

nightly-fuzz:
	$(MAKE) fuzz FUZZTIME=20s

nightly-combined:
	STREAMHOUSE_NIGHTLY=1 $(MAKE) combined

nightly-integration: $(MONITORING) $(SERVERS) $(RELEASED)
	@tools/kafkaclients.sh kcat curl jq
	cd integration && $(NIGHTLY_TEST) -skip '$(FAULT_TESTS)' . ./harness/...

# Servers with the race detector need several times the CPU, so one cluster runs at a time, and only in scenarios that have
# many concurrent clients and no limits on latency.
RACE_SCENARIOS := TestNemesis|TestFaults|TestMoves|TestShardsAreAddedAndRetired|TestGroupUnderFailures|TestNativeTransactions
RACE_SCENARIOS := $(RACE_SCENARIOS)|TestSchemaWritersRaceUnderKills|TestConditionalWritersRaceUnderKills|TestBucketShrinksToLiveRecords
RACE_SCENARIOS := $(RACE_SCENARIOS)|TestCertificateRotationUnderLoad|TestRevocationClosesStreams|TestHTTPManual|TestClients|TestCombinedFaults
nightly-race: $(SERVERS) $(RELEASED)
	@tools/kafkaclients.sh
	@tools/kafkaclients.sh curl jq
	cd integration && tag=$$(../tools/faults.sh) && STREAMHOUSE_RACE=1 $(SERVER_TEST) -race -v -tags "$(BUILD_TAG) $$tag" -p 1 -parallel 1 -timeout 50m \
	-run '^($(RACE_SCENARIOS))$$' . ./kafka ./combined

nightly-kafka: $(SERVERS)
	@tools/kafkaclients.sh
	@tools/kafkaclients.sh rapidjson-dev libzstd-dev
	cd integration && $(NIGHTLY_TEST) ./kafka ./kafka/matrix ./schemas

nightly-mirror: $(SERVERS) $(RELEASED)
	@tools/kafkaclients.sh java mvn python3 kcat curl jq
	cd integration && $(NIGHTLY_TEST) -parallel 1 ./mirror

nightly-history: $(SERVERS) $(RELEASED)
	cd integration && $(NIGHTLY_TEST) ./synthetic

nightly-queue: $(SERVERS) $(RELEASED)
	@tools/kafkaclients.sh java mvn python3 curl jq
	cd integration && $(NIGHTLY_TEST) ./queue
