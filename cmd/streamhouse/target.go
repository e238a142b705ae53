package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
	"github.com/streamhouse/streamhouse/internal/certs"
)

// These environment variables provide the defaults for the connection flags.
const (
	envAddr      = "STREAMHOUSE_ADDR"
	envProfile   = "STREAMHOUSE_PROFILE"
	envTokenFile = "STREAMHOUSE_TOKEN_FILE"
	envToken     = "STREAMHOUSE_TOKEN"
)

// target is where a command connects to, and with which credentials.
type target struct {
	addrs            []string
	tls              certs.ClientFiles
	tokenFile, token string
	// allowPlaintext is the profile's setting; see connection.allowsPlaintext.
	allowPlaintext bool
	// profile is the name of the profile that applies, or "".
	profile string
	// implied is true if the addresses come from a variable or a profile, so that the command line does not show them.
	implied bool
}

// resolve combines the flags, the environment and a profile. It does so only once. If an address and a profile name
// different clusters, one of them is a leftover in the environment. A flag then wins, and two variables are an error.
func (c *connection) resolve(a *app) (*target, error) {
	if c.target != nil {
		return c.target, nil
	}
	addr := cmp.Or(c.addr, os.Getenv(envAddr))
	addrs, err := parseAddrs("--addr", addr)
	if err != nil {
		return nil, err
	}
	t := &target{addrs: addrs, tls: withTLSEnv(c.tls), tokenFile: cmp.Or(c.tokenFile, os.Getenv(envTokenFile))}
	if t.tokenFile == "" {
		t.token = os.Getenv(envToken)
	}
	p, err := c.selectProfile(addr != "" || c.hasAddrFlag)
	switch {
	case err != nil:
		return nil, usagef("%w", err)
	case p == nil:
	case addr == "":
		t.addrs = p.addrs
		t.fillFrom(p)
	case c.addr != "" && c.profile != "", p.lists(addrs):
		t.fillFrom(p)
	case c.addr != "":
		a.logf("note: profile %s is not used, because --addr names another address: %s", p.profile, addr)
	case c.profile != "": // The credentials in the environment belong to the other cluster too.
		a.logf("note: $%s and the credentials in the environment are not used, because --profile names another cluster", envAddr)
		t = &target{addrs: p.addrs, tls: c.tls, tokenFile: c.tokenFile}
		t.fillFrom(p)
	default:
		return nil, usagef("$%s is %s, but profile %s in $%s has the address %s; unset one of them, or choose with --addr or --profile",
			envAddr, addr, p.profile, envProfile, strings.Join(p.addrs, ","))
	}
	t.implied = c.addr == "" && (addr != "" || p != nil)
	c.target = t
	return t, nil
}

// selectProfile returns the settings of the selected profile, or nil. A command that has an address and names no
// profile does not read the file, so that nothing in it can affect a script.
func (c *connection) selectProfile(hasAddr bool) (*target, error) {
	name := c.profile
	if !c.local {
		name = cmp.Or(name, os.Getenv(envProfile))
	}
	if name == "" && (hasAddr || c.local || !hasProfileFile()) {
		return nil, nil
	}
	f, err := loadProfiles()
	if err != nil {
		return nil, err
	}
	if name = cmp.Or(name, f.Current()); name == "" {
		return nil, nil
	}
	p, err := f.Get(name)
	if err != nil {
		return nil, err
	}
	return profileTarget(name, p, filepath.Dir(f.Path))
}

// hasProfileFile is also false if the home directory is missing or inaccessible, as it is for many service accounts.
func hasProfileFile() bool {
	path, err := profile.Path()
	if err == nil {
		_, err = os.Stat(path)
	}
	return err == nil
}

func loadProfiles() (*profile.File, error) {
	path, err := profile.Path()
	if err != nil {
		return nil, err
	}
	return profile.Load(path)
}

// profileTarget returns the settings of a profile with absolute paths. Relative paths start at dir.
func profileTarget(name string, p profile.Profile, dir string) (*target, error) {
	p, err := withAbsolutePaths(p, dir)
	if err != nil {
		return nil, fmt.Errorf("profile %s: %w", name, err)
	}
	t := rawTarget(name, p)
	t.addrs, err = parseAddrs("profile "+name+": addr", p[profile.Addr])
	return t, err
}

// rawTarget returns the settings of a profile without parsing them.
func rawTarget(name string, p profile.Profile) *target {
	return &target{
		profile: name, addrs: []string{p[profile.Addr]}, tokenFile: p[profile.TokenFile], token: p[profile.Token],
		tls:            certs.ClientFiles{CA: p[profile.TLSCA], Cert: p[profile.TLSCert], Key: p[profile.TLSKey]},
		allowPlaintext: p.AllowsPlaintext(),
	}
}

// withAbsolutePaths returns a copy of p in which the files and an admin socket have absolute paths.
func withAbsolutePaths(p profile.Profile, dir string) (_ profile.Profile, err error) {
	out := make(profile.Profile)
	for key, value := range p {
		switch socket, isSocket := socketPath(value); {
		case key == profile.Addr && isSocket:
			socket, err = profile.Abs(socket, dir)
			value = "unix:" + socket
		case key != profile.Addr && key != profile.Token && key != profile.AllowPlaintext && value != "":
			value, err = profile.Abs(value, dir)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", key, err)
		}
		out[key] = value
	}
	return out, nil
}

// lists reports whether t has all of the addresses.
func (t *target) lists(addrs []string) bool {
	return !slices.ContainsFunc(addrs, func(addr string) bool { return !slices.Contains(t.addrs, addr) })
}

// fillFrom takes from a profile the credentials that t lacks.
func (t *target) fillFrom(p *target) {
	t.profile, t.tls.CA, t.allowPlaintext = p.profile, cmp.Or(t.tls.CA, p.tls.CA), p.allowPlaintext
	if t.tls.Cert != "" || t.tls.Key != "" {
		return // A node prefers a token to a certificate, so the profile's token would override the user's choice.
	}
	t.tls.Cert, t.tls.Key = p.tls.Cert, p.tls.Key
	if t.tokenFile == "" && t.token == "" {
		t.tokenFile, t.token = p.tokenFile, p.token
	}
}

// checkTLS verifies that the TLS files can be loaded.
func (t *target) checkTLS() error {
	_, err := t.tls.Load()
	switch {
	case err == nil:
		return nil
	case t.profile != "":
		return usagef("TLS files for profile %s: %w", t.profile, err)
	}
	return usagef("--tls-ca, --tls-cert, --tls-key: %w", err)
}

// String returns the addresses and the name of the profile.
func (t *target) String() string {
	if t.profile == "" {
		return strings.Join(t.addrs, ",")
	}
	return strings.Join(t.addrs, ",") + " (profile " + t.profile + ")"
}
