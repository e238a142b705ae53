// Package schemas tests the schema registry with other projects' clients and libraries.
//
// The Python and JavaScript clients have a driver program in drivers/. A driver reads one JSON request from each line
// of its input, and prints one line with the response. driver_test.go declares both. Drivers keep their client's default
// settings wherever possible, and create a new client for each request, so that no cache hides the registry.
package schemas
