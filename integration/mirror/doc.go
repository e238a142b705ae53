// Package mirror tests mirrors with real processes: Apache Kafka or StreamHouse as the source, and StreamHouse with a
// distant object store as the target.
//
// CI runs the tests without a build tag, which share one Apache Kafka broker. The others have the tag nightly.
package mirror
