package matrix_test

import (
	"slices"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// client is a row of the matrix.
type client struct {
	name    string
	install installer
	// codecs lists the compression codecs that the client supports, besides "none".
	codecs []string
	// settings documents where the driver overrides the client's defaults. It omits the settings that every driver
	// changes: the codec, idempotence and the start offset.
	settings string
	// releases are ordered from the oldest to the newest.
	releases []release
}

// release is a cell of the matrix.
type release struct {
	version string
	year    int
	// regression marks a release that once failed against StreamHouse. CI runs it in addition to the oldest and the
	// newest release.
	regression bool
	// lacksCodec names a codec that this release does not support yet.
	lacksCodec string
	// idempotence is the guarantee that this release's idempotent producer provides.
	idempotence idempotence
	// module, if set, overrides the client's Go module path.
	module string
	// wheelPython is set if the release has no wheel for current Python versions. The wheel for this Python version is
	// installed instead, and its extension modules are ignored. aiokafka then falls back to pure Python, and the
	// librdkafka driver does not need them.
	wheelPython string
	// extraPackages lists additional packages to install.
	extraPackages []string
}

// idempotence is the behavior of a producer after a lost response. No producer may lose an acknowledged record.
type idempotence int

const (
	// exactlyOnce means that the producer resends the same batch, so every record is acknowledged and stored once.
	exactlyOnce idempotence = iota
	// rebatches means that the producer regroups the records into different batches when it retries. The broker must
	// reject those batches as out of sequence. The producer then reports errors for some records, and may write others
	// twice.
	rebatches
	// notIdempotent means that the release has no idempotent producer.
	notIdempotent
)

var allCodecs = []string{"gzip", "snappy", "lz4", "zstd"}

const shopifySarama = "github.com/Shopify/sarama"

// drivers/python/old_releases.py uses these packages to replace what Python has removed.
const (
	six        = "six==1.17.0"
	setuptools = "setuptools==75.3.2" // Releases after 75.3 cannot be installed with wheelPython 3.8.
)

// clients lists the releases to test. Each client has at least one release for every year since 2020, if an installable
// one exists. For Java, the list also includes 2.8 and every 3.x version. After a change, run `make generate` to update
// docs/reference/kafka.md.
var clients = []client{
	{
		name: "Java", install: maven("java/Driver.java"), codecs: allCodecs,
		releases: []release{
			{version: "2.5.1", year: 2020},
			{version: "2.8.1", year: 2021},
			{version: "3.0.2", year: 2022},
			{version: "3.1.2", year: 2022},
			{version: "3.2.3", year: 2022},
			{version: "3.3.2", year: 2023},
			{version: "3.4.1", year: 2023},
			{version: "3.5.2", year: 2023},
			{version: "3.6.2", year: 2024},
			{version: "3.7.2", year: 2024, regression: true}, // rejects a feature with minimum level 0 in ApiVersions
			{version: "3.8.1", year: 2024},
			{version: "3.9.1", year: 2025},
			{version: "4.1.1", year: 2025},
			{version: "4.4.0", year: 2026},
		},
	},
	{
		name: "librdkafka", install: pip("python/librdkafka_driver.py", "confluent-kafka"), codecs: allCodecs,
		releases: []release{
			{version: "1.5.0", year: 2020, wheelPython: "3.8"},
			{version: "1.7.0", year: 2021, wheelPython: "3.8"},
			{version: "1.9.2", year: 2022, wheelPython: "3.8"},
			{version: "2.3.0", year: 2023, wheelPython: "3.11"},
			{version: "2.6.1", year: 2024, wheelPython: "3.11"},
			{version: "2.12.1", year: 2025, wheelPython: "3.11"},
			{version: "2.16.2", year: 2026},
		},
	},
	{
		name: "sarama", install: goModule("sarama", "github.com/IBM/sarama"), codecs: allCodecs,
		settings: "`Version` 0.11.0 before 1.27.1, and at least 2.1.0 for zstd; a flush interval of 20 ms when idempotent",
		releases: []release{
			{version: "1.26.1", year: 2020, idempotence: rebatches, module: shopifySarama},
			{version: "1.30.0", year: 2021, idempotence: rebatches, module: shopifySarama},
			{version: "1.37.2", year: 2022, idempotence: rebatches, module: shopifySarama},
			{version: "1.42.1", year: 2023, idempotence: rebatches},
			{version: "1.43.3", year: 2024, idempotence: rebatches},
			{version: "1.45.0", year: 2025, idempotence: rebatches},
			{version: "1.46.3", year: 2025, idempotence: rebatches, regression: true}, // treats DUPLICATE_SEQUENCE_NUMBER as success
			{version: "1.63.0", year: 2026},
		},
	},
	{
		name: "kafka-go", install: goModule("kafkago", "github.com/segmentio/kafka-go"), codecs: allCodecs,
		releases: []release{
			{version: "0.4.8", year: 2020, idempotence: notIdempotent},
			{version: "0.4.25", year: 2021, idempotence: notIdempotent},
			{version: "0.4.38", year: 2022, idempotence: notIdempotent},
			{version: "0.4.47", year: 2023, idempotence: notIdempotent},
			{version: "0.4.49", year: 2025, idempotence: notIdempotent},
			{version: "0.4.51", year: 2026, idempotence: notIdempotent},
		},
	},
	{
		name: "franz-go", install: goModule("franzgo", "github.com/twmb/franz-go"), codecs: allCodecs,
		releases: []release{
			{version: "1.0.0", year: 2021},
			{version: "1.7.0", year: 2022},
			{version: "1.15.3", year: 2023},
			{version: "1.18.0", year: 2024},
			{version: "1.20.5", year: 2025, regression: true}, // commits offset 0 on close if batches have the leader epoch -1
			{version: "1.22.6", year: 2026},
		},
	},
	{
		name: "kafka-python", install: pip("python/kafka_python_driver.py", "kafka-python"), codecs: allCodecs,
		releases: []release{
			{version: "2.0.2", year: 2020, idempotence: notIdempotent, extraPackages: []string{six}},
			{version: "2.2.15", year: 2025},
			{version: "3.0.13", year: 2026},
		},
	},
	{
		name: "aiokafka", install: pip("python/aiokafka_driver.py", "aiokafka"), codecs: allCodecs,
		releases: []release{
			{version: "0.7.0", year: 2020, lacksCodec: "zstd", wheelPython: "3.8", extraPackages: []string{"kafka-python==2.0.2", six, setuptools}},
			{version: "0.7.2", year: 2021, lacksCodec: "zstd", wheelPython: "3.8", extraPackages: []string{"kafka-python==2.0.2", six, setuptools}},
			{version: "0.8.0", year: 2022, wheelPython: "3.8", extraPackages: []string{"kafka-python==2.0.2", six}},
			{version: "0.10.0", year: 2023, wheelPython: "3.11"},
			{version: "0.12.0", year: 2024, wheelPython: "3.11"},
			{version: "0.15.0", year: 2026},
		},
	},
	{
		name: "KafkaJS", install: npm("javascript/kafkajs.js", "kafkajs", "kafkajs-snappy@1.1.0"), codecs: []string{"gzip", "snappy"},
		settings: "`maxInFlightRequests: 1` when idempotent",
		releases: []release{
			{version: "1.15.0", year: 2020},
			{version: "1.16.0", year: 2022},
			{version: "2.2.4", year: 2023},
		},
	},
}

// inCI reports whether CI runs the release with index i.
func (c client) inCI(i int) bool { return i == 0 || i == len(c.releases)-1 || c.releases[i].regression }

// selected returns the releases to test: all of them in a nightly run, and otherwise those that CI runs.
func (c client) selected() []release {
	var out []release
	for i, r := range c.releases {
		if harness.Nightly() || c.inCI(i) {
			out = append(out, r)
		}
	}
	return out
}

// codecsOf returns the codecs that a release supports, starting with "none".
func (c client) codecsOf(r release) []string {
	return slices.DeleteFunc(append([]string{"none"}, c.codecs...), func(codec string) bool { return codec == r.lacksCodec })
}
