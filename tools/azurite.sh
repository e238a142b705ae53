#!/usr/bin/env bash
# Installs azurite-blob, Microsoft's emulator of Azure Blob Storage, from npm into a directory: tools/azurite.sh DIR
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
version=$(sed -n 's/^AZURITE_VERSION *:= *v//p' "$here/versions.mk")
"$here/kafkaclients.sh" node npm
mkdir -p "$1/azurite"
npm install --prefix "$1/azurite" --no-save --no-audit --no-fund --ignore-scripts --loglevel error "azurite@$version" >/dev/null
ln -sf azurite/node_modules/.bin/azurite-blob "$1/azurite-blob"
