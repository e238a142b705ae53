package source

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

var hostName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[\w-]+(\.[\w-]+)*\.?$`) })

func validHost(host string) bool { return net.ParseIP(host) != nil || hostName().MatchString(host) }

func validPort(port string) bool {
	n, err := strconv.ParseUint(port, 10, 16)
	return err == nil && n > 0
}

func canonicalHost(host string) string {
	if ip := net.ParseIP(host); ip != nil {
		return ip.String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

func isLoopback(host string) bool {
	return canonicalHost(host) == "localhost" || net.ParseIP(host).IsLoopback()
}

// hostPattern is a host, the subdomains of a domain, or a network. An empty port matches all ports.
type hostPattern struct {
	host, port string
	subdomains bool
	network    netip.Prefix
}

// hostList holds the hosts that may receive a secret. It compares names without resolving them, as TLS does.
type hostList []hostPattern

func parseHosts(text string) (list hostList, _ error) {
	for entry := range strings.SplitSeq(text, ",") {
		p, ok := parseHostPattern(strings.TrimSpace(entry))
		if !ok {
			return nil, fmt.Errorf("entry %d of hosts must be HOST, HOST:PORT, *.DOMAIN, *.DOMAIN:PORT or a network such as 10.0.0.0/24", len(list)+1)
		}
		list = append(list, p)
	}
	return list, nil
}

func parseHostPattern(text string) (p hostPattern, ok bool) {
	if network, err := netip.ParsePrefix(text); err == nil {
		return hostPattern{network: network}, true
	}
	if host, port, err := net.SplitHostPort(text); err == nil && validPort(port) {
		text, p.port = host, port
	}
	text, p.subdomains = strings.CutPrefix(text, "*.")
	p.host = canonicalHost(text)
	return p, validHost(text)
}

func (l hostList) allows(host, port string) bool {
	if !validHost(host) {
		return false
	}
	host = canonicalHost(host)
	ip, _ := netip.ParseAddr(host) // A name gives the invalid address, which no network contains.
	return slices.ContainsFunc(l, func(p hostPattern) bool {
		switch {
		case p.network.IsValid():
			return p.network.Contains(ip)
		case p.port != "" && p.port != port:
			return false
		case p.subdomains:
			return !ip.IsValid() && strings.HasSuffix(host, "."+p.host)
		default:
			return host == p.host
		}
	})
}
