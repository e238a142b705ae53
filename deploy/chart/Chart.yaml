apiVersion: v2
name: streamhouse
description: A Kafka-compatible log service with Raft replication and history in object storage
type: application
# A release overrides both versions with helm package --version --app-version.
version: 0.1.0
appVersion: devel
kubeVersion: ">=1.27.0-0"
