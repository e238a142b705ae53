# The web console. Its build output is committed, so only these targets need Node.js.
WEB         := console/web
WEB_MODULES := $(WEB)/node_modules/.package-lock.json

# Arguments for Playwright, such as the name of a test file.
BROWSER_ARGS       ?=
# How long the demo runs before make screenshot captures its charts.
SCREENSHOT_SECONDS ?= 240

.PHONY: console console-lint chromium browser screenshot

console: $(WEB_MODULES) ## Rebuild the web console into console/dist
	cd $(WEB) && npm run --silent build

# The API types are generated here, so the type checker compares the console with the current OpenAPI document.
console-lint: $(WEB_MODULES)
	cd $(WEB) && npm run --silent types >/dev/null && npm run --silent lint

chromium:
	@$(if $(CHROMIUM),test -x "$(CHROMIUM)" || { echo "CHROMIUM: $(CHROMIUM) is not a program" >&2; exit 1; },tools/kafkaclients.sh chromium-headless-shell)

browser: chromium $(WEB_MODULES) $(SERVERS) $(BIN)/prometheus ## Test the web console in Chromium against a real cluster
	@tools/kafkaclients.sh curl kcat nginx
	cd integration && $(SERVER_TEST) -v -timeout $(TEST_TIMEOUT) ./console -args -- $(BROWSER_ARGS)

screenshot: build chromium $(WEB_MODULES) ## Run the demo for a few minutes, and write docs/images/console.png
	cd $(WEB) && npx tsx screenshot.ts $(BIN)/streamhouse $(CURDIR)/docs/images/console.png $(SCREENSHOT_SECONDS)

$(WEB_MODULES): $(WEB)/package-lock.json
	@tools/kafkaclients.sh node npm
	cd $(WEB) && npm ci --loglevel error
