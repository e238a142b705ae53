// Package httpapi serves the JSON API below /api/v1. Like the gRPC and Kafka listeners, it only translates: the
// operations and their permission checks are in package broker.
//
// A route is a Go function from an input type to a response type. The library huma derives the OpenAPI document from
// these types, and decodes and validates the input. This package admits requests and writes every response, so that the
// node's memory limits and error reasons apply to all of them.
package httpapi
