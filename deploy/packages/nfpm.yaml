# Describes the deb and rpm packages. tools/release.sh runs nfpm in a directory that contains these files.
name: streamhouse
arch: ${ARCH}
version: ${VERSION}
release: 1
section: net
maintainer: StreamHouse maintainers
homepage: https://github.com/streamhouse/streamhouse
license: Apache-2.0
description: |-
  Kafka-compatible log service
  StreamHouse replicates topics with Raft and keeps their history in object storage.
  One binary contains both the server and the command-line client.
recommends: [ca-certificates]
overrides:
  deb: {depends: [passwd]}
  rpm: {depends: [/usr/sbin/useradd]}
rpm:
  # The default is the build machine's host name, which would make the build irreproducible.
  buildhost: localhost
scripts:
  postinstall: packages/postinstall.sh
  preremove: packages/preremove.sh
  postremove: packages/postremove.sh
# systemd creates the data directory. It is not listed here, so removing the package never deletes it.
contents:
  - {src: streamhouse, dst: /usr/bin/streamhouse}
  - {src: streamhouse.service, dst: /usr/lib/systemd/system/streamhouse.service}
  - {dst: /etc/streamhouse, type: dir}
  - {src: packages/node.yaml, dst: /etc/streamhouse/node.yaml, type: config|noreplace}
  - {src: packages/environment, dst: /etc/streamhouse/environment, type: config|noreplace, file_info: {mode: 0600}}
  - {src: share/man/man1/*, dst: /usr/share/man/man1/}
  - {src: share/bash-completion/completions/streamhouse, dst: /usr/share/bash-completion/completions/streamhouse}
  - {src: share/fish/vendor_completions.d/streamhouse.fish, dst: /usr/share/fish/vendor_completions.d/streamhouse.fish}
  - {src: share/zsh/site-functions/_streamhouse, dst: /usr/share/zsh/vendor-completions/_streamhouse, packager: deb}
  - {src: share/zsh/site-functions/_streamhouse, dst: /usr/share/zsh/site-functions/_streamhouse, packager: rpm}
  - {dst: /usr/share/doc/streamhouse, type: dir}
  - {src: LICENSE, dst: /usr/share/doc/streamhouse/copyright}
  - {src: changelog.gz, dst: /usr/share/doc/streamhouse/changelog.gz}
  - {src: NOTICES, dst: /usr/share/doc/streamhouse/NOTICES}
