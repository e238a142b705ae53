# The web console. Its build output is committed, so only these targets need Node.js.
WEB         := console/web
WEB_MODULES := $(WEB)/node_modules/.package-lock.json

.PHONY: console console-lint

console: $(WEB_MODULES) ## Rebuild the web console into console/dist
	cd $(WEB) && npm run --silent build

# The API types are generated here, so the type checker compares the console with the current OpenAPI document.
console-lint: $(WEB_MODULES)
	cd $(WEB) && npm run --silent types >/dev/null && npm run --silent lint
	@built=$$(mktemp -d) && trap 'rm -rf "$$built"' EXIT && cd $(WEB) && npm run --silent build -- "$$built" && \
	diff -rq ../dist "$$built" || { echo "console/dist is out of date; run make console and commit"; exit 1; }

# make lint and the browser tests can run concurrently, and npm ci starts by deleting the directory. Whichever gets the
# lock second finds the modules installed.
$(WEB_MODULES): $(WEB)/package-lock.json
	@tools/kafkaclients.sh node npm
	cd $(WEB) && $(if $(shell command -v flock),flock package.json) \
	sh -c '[ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --loglevel error'
