package auth

import "strings"

// browsers maps a product in a browser's User-Agent to the browser's name. The order matters, because each browser also
// lists the products that it derives from.
var browsers = []struct{ product, name string }{
	{"Edg/", "Edge"}, {"OPR/", "Opera"}, {"Firefox/", "Firefox"}, {"Chrome/", "Chrome"}, {"Safari/", "Safari"}, {"PowerShell/", "PowerShell"},
}

// softwareOf returns the first product of a User-Agent header with its version, such as "curl 8.5.0". For a browser, it
// returns only the name, so that an automatic update does not make it another client.
func softwareOf(userAgent string) string {
	product, rest, _ := strings.Cut(strings.TrimSpace(userAgent), " ")
	if strings.HasPrefix(product, "Mozilla/") {
		for _, b := range browsers {
			if strings.Contains(rest, b.product) {
				return b.name
			}
		}
	}
	return strings.Replace(product, "/", " ", 1)
}
