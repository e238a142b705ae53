# The versions of the tools that tools/tools.mk installs. The tools are not listed in a go.mod, because in a
# shared module they would raise the versions of each other's dependencies. golangci-lint is supported only with the
# dependencies that its authors chose.
GOLANGCI_LINT_VERSION      := v2.16.0
BUF_VERSION                := v1.76.0
PROTOC_GEN_GO_VERSION      := v1.36.12
PROTOC_GEN_GO_GRPC_VERSION := v1.6.2
HELM_VERSION               := v4.2.0
NFPM_VERSION               := v2.49.1
ACTIONLINT_VERSION         := v1.7.12
GOVULNCHECK_VERSION        := v1.11.0
# Later releases of Alertmanager lack their web interface in the module, so go install cannot build them.
ALERTMANAGER_VERSION       := v0.31.1
# The emulators of Google Cloud Storage and Azure Blob Storage, and two more S3 servers from conda-forge.
FAKE_GCS_SERVER_VERSION    := v1.56.1
AZURITE_VERSION            := v3.38.0
SEAWEEDFS_VERSION          := v4.18
MINIO_VERSION              := v2025.01.20
# The benchmarks compare StreamHouse with JetStream.
NATS_SERVER_VERSION        := v2.15.4
# Used only if Debian's package is unavailable.
PROMETHEUS_VERSION         := v0.317.0
# The chart's tests install this Kubernetes control plane from conda-forge.
KUBERNETES_VERSION         := v1.34.3
ETCD_VERSION               := v3.4.16
# Compose comes from conda-forge too, and runs against podman.
DOCKER_COMPOSE_VERSION     := v5.5.1
# Schemathesis tests the HTTP API. Hypothesis generates its requests, so a seed selects the same ones only in one version.
SCHEMATHESIS_VERSION       := v4.32.5
HYPOTHESIS_VERSION         := v6.179.0
# The linters for Python, JavaScript and shell; tools/lint/install.sh installs them.
RUFF_VERSION               := v0.17.9
ESLINT_VERSION             := v10.17.0
ESLINT_JS_VERSION          := v10.0.1
ESLINT_GLOBALS_VERSION     := v17.16.0
SHELLCHECK_VERSION         := v0.11.0
