module github.com/streamhouse/streamhouse/tools/image

go 1.27.0

require (
	github.com/stretchr/testify v1.12.1
	golang.org/x/crypto/x509roots/fallback v0.0.0-20261222204925-9fdfd382df7f
)

require go.yaml.in/yaml/v3 v3.0.6 // indirect
