apiVersion: v2
name: streamhouse
description: A Kafka-compatible log service with Raft replication and history in object storage
type: application
# A release overrides both versions with helm package --version --app-version. appVersion is the default tag of the image.
version: 0.7.0-dev
appVersion: devel
kubeVersion: ">=1.27.0-0"
