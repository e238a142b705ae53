package segment

import (
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"
)

// NameSuffix is the suffix of the name of every object that contains segments.
const NameSuffix = ".seg"

// Name returns the name of an object, in the form CLUSTER/gGENERATION/SHARD/ULID.seg. Generation 0 has the form of
// older releases, CLUSTER/HH/SHARD/ULID.seg, in which HH is two hex digits of a hash.
func Name(clusterID string, generation, shard uint32, id ulid.ULID) string {
	s := id.String()
	if generation == 0 {
		return fmt.Sprintf("%s/%02x/%d/%s%s", clusterID, nameHash(s), shard, s, NameSuffix)
	}
	return fmt.Sprintf("%s/g%d/%d/%s%s", clusterID, generation, shard, s, NameSuffix)
}

// ParsedName holds the parts of an object's name.
type ParsedName struct {
	ClusterID         string
	Generation, Shard uint32
	ID                ulid.ULID
}

// ParseName splits an object name into its parts. It accepts only names that Name can return.
func ParseName(name string) (ParsedName, error) {
	fail := func(reason string) (ParsedName, error) {
		return ParsedName{}, fmt.Errorf("object name %q: %s", name, reason)
	}
	parts := strings.Split(name, "/")
	if len(parts) != 4 || parts[0] == "" || !strings.HasSuffix(parts[3], NameSuffix) {
		return fail("expected the form CLUSTER/gGENERATION/SHARD/ULID" + NameSuffix)
	}
	parsed := ParsedName{ClusterID: parts[0]}
	if digits, ok := strings.CutPrefix(parts[1], "g"); ok {
		generation, err := strconv.ParseUint(digits, 10, 32)
		if err != nil {
			return fail("generation is not a number")
		}
		parsed.Generation = uint32(generation)
	}
	shard, err := strconv.ParseUint(parts[2], 10, 32)
	if err != nil {
		return fail("shard is not a number")
	}
	parsed.Shard = uint32(shard)
	if parsed.ID, err = ulid.ParseStrict(strings.TrimSuffix(parts[3], NameSuffix)); err != nil {
		return fail("last part is not a valid ULID")
	}
	if Name(parsed.ClusterID, parsed.Generation, parsed.Shard, parsed.ID) != name {
		return fail("wrong hash or non-canonical spelling")
	}
	return parsed, nil
}

func nameHash(id string) byte {
	h := fnv.New32a()
	_, _ = h.Write([]byte(id)) // never fails
	return byte(h.Sum32())
}
