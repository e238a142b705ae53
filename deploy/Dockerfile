# syntax=docker/dockerfile:1
# Builds an image that contains the static binary, has no shell, and does not run as root. For health checks, use /live
# and /ready, or the health command. Build from the repository root, and pass the version, because the build context
# does not include the Git history:
#   docker build -f deploy/Dockerfile -t streamhouse --build-arg VERSION="$(tools/version.sh)" --build-arg REVISION="$(git rev-parse HEAD)" .
# make image builds the same image without Docker. If you change the last stage, also change tools/image/contents.go.
FROM golang:1.27.5-bookworm AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN --mount=type=cache,target=/go/pkg/mod go mod download
COPY . .
ARG VERSION REVISION
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 go build -tags grpcnotrace -trimpath -gcflags=all=-dwarf=false -ldflags "-s -w -X github.com/streamhouse/streamhouse/observability.version=$VERSION -X github.com/streamhouse/streamhouse/observability.revision=$REVISION" -o /out/streamhouse ./cmd/streamhouse
# A new volume inherits the owner of the directory that it is mounted on.
RUN mkdir -p /out/data

FROM scratch
ARG VERSION=v0.7.0-dev REVISION=unknown
LABEL org.opencontainers.image.version="$VERSION" org.opencontainers.image.revision="$REVISION"
LABEL org.opencontainers.image.source="https://github.com/streamhouse/streamhouse" org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/streamhouse /streamhouse
COPY --from=build --chown=65532:65532 /out/data /data
USER 65532:65532
ENV STREAMHOUSE_DATA_DIR=/data
# Only the dev command reads these two. A published port cannot reach a listener on the container's loopback.
ENV STREAMHOUSE_DEV_HOST=0.0.0.0
ENV STREAMHOUSE_DEV_DATA_DIR=/data/dev
VOLUME /data
# Kafka, gRPC, HTTP, Raft and node-to-node RPCs, gossip
EXPOSE 9092 50051 8080 7000 7946 7946/udp
ENTRYPOINT ["/streamhouse"]
CMD ["server"]
