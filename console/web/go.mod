// This file keeps the Go code in node_modules out of the product's module.
module web
