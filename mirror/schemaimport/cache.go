package schemaimport

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm/schemas"
)

const (
	// refreshInterval is how long a change that a subject's fingerprint does not reveal can go unnoticed.
	refreshInterval = 10 * time.Minute
	// maxCachedBytes limits the uncompressed schemas that a mirror keeps in memory.
	maxCachedBytes = 256 << 20
)

// cache spares a mirror the requests for unchanged subjects. The REST API has no change feed, so the cache compares
// fingerprints. If the source lists all versions at /schemas, a few requests give the exact fingerprints of all subjects.
// Otherwise a subject's fingerprint is its latest version, which costs a request and misses the deletion of an older one.
// Neither covers the config.
//
// A fingerprint is read before its subject, so a change between the two makes the next one differ.
type cache struct {
	// Only prepare changes the maps, and only one goroutine uses each entry.
	subjects map[schemas.Subject]*cachedSubject
	index    map[schemas.Subject][]string
}

type cachedSubject struct {
	fingerprint, config string
	versions            []version
	expires             time.Time
}

// indexEntry identifies a version in the form "VERSION:ID SUBJECT".
type indexEntry string

// UnmarshalJSON implements json.Unmarshaler.
func (e *indexEntry) UnmarshalJSON(data []byte) error {
	var v struct {
		Subject string `json:"subject"`
		Version int32  `json:"version"`
		ID      int32  `json:"id"`
	}
	err := json.Unmarshal(data, &v)
	*e = indexEntry(fmt.Sprintf("%d:%d %.1024s", v.Version, v.ID, v.Subject))
	return err
}

// prepare evicts the subjects that the source no longer has, and reads its index.
func (c *cache) prepare(ctx context.Context, from *Source, scopes []*scope) {
	known := c.subjects
	c.subjects, c.index = make(map[schemas.Subject]*cachedSubject, len(scopes)), make(map[schemas.Subject][]string)
	for _, s := range scopes {
		if c.subjects[s.from] = known[s.from]; known[s.from] == nil {
			c.subjects[s.from] = &cachedSubject{}
		}
	}
	for _, path := range []string{"/schemas?deleted=true", "/schemas?deleted=false"} {
		entries, err := readList[indexEntry](ctx, from, path)
		if err != nil { // The index is optional. If the source is failing, the requests for the subjects report it.
			c.index = nil
			return
		}
		for _, entry := range entries {
			numbers, name, _ := strings.Cut(string(entry), " ")
			subject := schemas.ParseSubject(name, schemas.DefaultContext)
			c.index[subject] = append(c.index[subject], numbers)
		}
	}
}

// expire makes the next read trust only exact fingerprints.
func (c *cache) expire() {
	for _, known := range c.subjects {
		known.expires = time.Time{}
	}
}

// readCached reads what may have changed of a subject, and takes the rest from the cache.
func (r *reader) readCached(ctx context.Context, s *scope) error {
	listed, exact := r.cache.index[s.from]
	fingerprint := strings.Join(listed, ",")
	if !exact {
		var latest indexEntry
		if err := r.source.getOptional(ctx, "/subjects/"+url.PathEscape(s.from.String())+"/versions/latest", &latest); err != nil {
			return err
		}
		fingerprint = string(latest)
	}
	known := r.cache.subjects[s.from]
	same := known.fingerprint == fingerprint
	if same && time.Now().Before(known.expires) {
		s.config = known.config
		return r.reuseVersions(s, known)
	}
	err := r.readSettings(ctx, s)
	switch {
	case err != nil:
	case same && exact:
		err = r.reuseVersions(s, known)
	default:
		err = r.readVersions(ctx, s)
	}
	if err != nil || slices.ContainsFunc(s.versions, func(v *version) bool { return v.conflict != "" }) {
		return err // A concurrent change may have caused the conflict, so it is not cached.
	}
	*known = cachedSubject{fingerprint: fingerprint, config: s.config, expires: time.Now().Add(refreshInterval)}
	for _, v := range s.versions {
		known.versions = append(known.versions, version{as: v.as, content: v.content})
	}
	return nil
}

func (r *reader) reuseVersions(s *scope, known *cachedSubject) error {
	r.versions.Add(int64(len(known.versions)))
	for i := range known.versions {
		v := known.versions[i]
		v.scope = s
		if err := r.add(s, &v); err != nil {
			return err
		}
	}
	return nil
}
