// Package tools has the tests of the scripts in this directory, which install the development tools.
package tools
