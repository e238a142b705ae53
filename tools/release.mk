# Targets that build the release files described in docs/operating/install.md.
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64

.PHONY: release packages

release: $(BIN)/nfpm $(BIN)/helm ## Build the archives, deb and rpm packages, Helm chart and checksums into dist/
	rm -rf dist
	tools/release.sh dist $(PLATFORMS)

packages: $(BIN)/nfpm $(BIN)/helm ## Build this machine's release twice, and check its files, systemd unit and container binary
	tools/packages.sh
