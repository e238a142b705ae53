package integration_test

import (
	"context"
	"fmt"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// valuesOfEveryConfig are tried with each key, whatever its type.
var valuesOfEveryConfig = []string{
	"-9223372036854775808", "-2", "-1", "0", "1", "5000", "200000", "7200000", "2147483647", "2147483648", "9223372036854775807",
	"9223372036854775808", "+50000", "050000", " 50000 ", "0x10", "1e3", "0.5", "NaN", "7d", "1MiB",
	"", " ", "true", "FALSE", " True ", "t", "F", "null", "word", "two words", "__internal", "a,b", " a , b,", "*", "0:1,1:2", "größe", strings.Repeat("x", 300),
	"compact, delete", "by_duration:PT1H", "by_duration:-PT1H", "by_duration:P1M", "by_duration:",
}

// configInputs holds the values to try for each key of a table of configs.
type configInputs struct {
	kind   kmsg.ConfigResourceType
	values map[string][]string
}

func findTopicConfigs(t *testing.T, released *version) configInputs {
	t.Helper()
	in := findConfigs(t, released, kmsg.ConfigResourceTypeTopic, "fsm/config_table.go")
	require.Contains(t, in.values["schema.validation"], "payload")
	return in
}

func findGroupConfigs(t *testing.T, released *version) configInputs {
	t.Helper()
	in := findConfigs(t, released, kmsg.ConfigResourceTypeGroupConfig, "fsm/groupconfig/table.go")
	require.Contains(t, in.values["share.ordering"], "KEY")
	require.Contains(t, in.values["share.record.lock.duration.ms"], "1001")
	return in
}

var (
	declaredKey   = regexp.MustCompile(`(?:= |Key: |\t)"([a-z]+(?:\.[a-z0-9]+)+)"`)
	suggestedWord = regexp.MustCompile(`-?\d+|[A-Za-z][\w.]*\w`)
)

// findConfigs takes the keys from what the release describes. It hides some keys that are not set, so findConfigs also
// reads its table, in the source file of the given name. Each key gets its own values from its default, and from the
// limits and the choices that the release names when it rejects a value.
func findConfigs(t *testing.T, released *version, kind kmsg.ConfigResourceType, table string) configInputs {
	t.Helper()
	in := configInputs{kind: kind, values: make(map[string][]string)}
	cl := released.connect(t)
	defaults := describeConfigs(t, cl, kind, untouched)[untouched]
	source, err := os.ReadFile(filepath.Join(released.root, table))
	require.NoError(t, err)
	for _, match := range declaredKey.FindAllSubmatch(source, -1) {
		if _, described := defaults[string(match[1])]; !described {
			defaults[string(match[1])] = ""
		}
	}
	for key, value := range defaults {
		words := []string{fmt.Sprint(value)}
		result := alterConfigs(t, cl, kind, true, configChange{untouched, key, new("?")})[0]
		if result.ErrorMessage != nil {
			_, expectation, _ := strings.Cut(*result.ErrorMessage, `"?"`)
			words = append(words, suggestedWord.FindAllString(expectation, -1)...)
		}
		for _, word := range words {
			in.values[key] = append(in.values[key], variantsOf(word)...)
		}
	}
	for key, values := range in.values {
		in.values[key] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(values, valuesOfEveryConfig))))
	}
	return in
}

// variantsOf returns a number with its neighbors, or a word in several spellings.
func variantsOf(word string) []string {
	if n, ok := new(big.Int).SetString(word, 10); ok {
		return []string{new(big.Int).Sub(n, big.NewInt(1)).String(), word, new(big.Int).Add(n, big.NewInt(1)).String()}
	}
	if slices.Contains(strings.Fields("must be an or of to from one is not integer number expected"), word) {
		return nil
	}
	return []string{word, strings.ToUpper(word), " " + word + " "}
}

// observeKafka sets every value, and describes it. Each key has its own resource, so one request tries a value of all keys.
func (in configInputs) observeKafka(t *testing.T, v *version) behavior {
	t.Helper()
	cl, keys := v.connect(t), slices.Sorted(maps.Keys(in.values))
	if in.kind == kmsg.ConfigResourceTypeTopic {
		createTopics(t, cl, keys)
	}
	b := make(behavior)
	for key, value := range describeConfigs(t, cl, in.kind, untouched)[untouched] {
		b["the default of "+key] = value
	}
	for round := 0; ; round++ {
		var changes []configChange
		for _, key := range keys {
			if round < len(in.values[key]) {
				changes = append(changes, configChange{key, key, &in.values[key][round]})
			}
		}
		if len(changes) == 0 {
			return b
		}
		results := alterConfigs(t, cl, in.kind, false, changes...)
		described := describeConfigs(t, cl, in.kind, keys...)
		for i, c := range changes {
			if results[i].ErrorCode == 0 {
				b[configInput(c.key, *c.value)] = canonicalConfig(fmt.Sprint(described[c.resource][c.key]))
			}
		}
	}
}

// observeGRPC sets every value of a topic config through the gRPC API, which has its own rules.
func (in configInputs) observeGRPC(t *testing.T, v *version) behavior {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), syncTimeout)
	defer cancel()
	topics := make(map[string]string)
	for key := range in.values { // One config can restrict the changes of others, as the protection of a topic does.
		topics[key] = "grpc." + key
		v.cluster.CreateTopic(topics[key], 1, nil)
	}
	var (
		mu    sync.Mutex
		b     = make(behavior)
		group errgroup.Group
	)
	for key, values := range in.values { // Concurrent changes share their fsyncs.
		group.Go(func() error {
			for _, value := range values {
				req := &streamhousev1.AlterTopicRequest{Name: topics[key], SetConfig: map[string]string{key: value}, Confirm: true}
				res, err := v.node.AlterTopic(ctx, req)
				if err != nil && status.Code(err) != codes.InvalidArgument {
					return fmt.Errorf("%s: %w", configInput(key, value), err)
				}
				if err == nil {
					mu.Lock()
					b[configInput(key, value)] = canonicalConfig(res.GetTopic().GetConfig()[key])
					mu.Unlock()
				}
			}
			return nil
		})
	}
	require.NoError(t, group.Wait(), v.name)
	return b
}

// canonicalConfig returns one spelling for the equivalent numbers, booleans and lists. The first releases report a value
// as it was typed.
func canonicalConfig(value string) string {
	items := strings.Split(value, ",")
	for i, item := range items {
		item = strings.TrimSpace(item)
		if n, err := strconv.ParseInt(item, 10, 64); err == nil {
			item = strconv.FormatInt(n, 10)
		} else if lower := strings.ToLower(item); lower == "true" || lower == "false" {
			item = lower
		}
		items[i] = item
	}
	return strings.Join(items, ",")
}

// createTopics creates topics of one partition with one request.
func createTopics(t *testing.T, cl *kgo.Client, names []string, configs ...kmsg.CreateTopicsRequestTopicConfig) {
	t.Helper()
	req := &kmsg.CreateTopicsRequest{TimeoutMillis: 30_000}
	for _, name := range names {
		req.Topics = append(req.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: -1, Configs: configs})
	}
	res, err := req.RequestWith(callContext(t), cl)
	require.NoError(t, err)
	for _, topic := range res.Topics {
		require.NoError(t, kerr.ErrorForCode(topic.ErrorCode), topic.Topic)
	}
}

func configInput(key, value string) string { return fmt.Sprintf("%s=%.40q", key, value) }

// observeBrokerConfigs describes the configs of the node, sets each to the value that it has, and deletes each.
func observeBrokerConfigs(t *testing.T, v *version) behavior {
	t.Helper()
	cl := v.connect(t)
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(callContext(t), cl)
	require.NoError(t, err)
	id, b := strconv.Itoa(int(metadata.Brokers[0].NodeID)), make(behavior)
	for key, value := range describeConfigs(t, cl, kmsg.ConfigResourceTypeBroker, id)[id] {
		text := strings.ReplaceAll(fmt.Sprint(value), v.kafkaAddrs[0], "ADDRESS")
		b["describe "+key] = text
		for input, value := range map[string]*string{"set ": &text, "delete ": nil} {
			if alterConfigs(t, cl, kmsg.ConfigResourceTypeBroker, false, configChange{id, key, value})[0].ErrorCode == 0 {
				b[input+key] = true
			}
		}
	}
	return b
}

// configChange sets a config of a resource, or deletes it if value is nil.
type configChange struct {
	resource, key string
	value         *string
}

// alterConfigs returns the result of each change. No two changes may have the same resource.
func alterConfigs(t *testing.T, cl *kgo.Client, kind kmsg.ConfigResourceType, validateOnly bool, changes ...configChange) []kmsg.IncrementalAlterConfigsResponseResource {
	t.Helper()
	req := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
	for _, c := range changes {
		config := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: c.key, Value: c.value}
		if c.value == nil {
			config.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{
			ResourceType: kind, ResourceName: c.resource, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{config},
		})
	}
	res, err := req.RequestWith(callContext(t), cl.SeedBrokers()[0])
	require.NoError(t, err)
	require.Len(t, res.Resources, len(changes))
	for i, result := range res.Resources {
		require.Equal(t, changes[i].resource, result.ResourceName)
		require.False(t, kerr.IsRetriable(kerr.ErrorForCode(result.ErrorCode)), "%+v", result)
	}
	return res.Resources
}

// describeConfigs returns the values of all configs, by resource and key. A value is a string or nil.
func describeConfigs(t *testing.T, cl *kgo.Client, kind kmsg.ConfigResourceType, names ...string) map[string]map[string]any {
	t.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, name := range names {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	res, err := req.RequestWith(callContext(t), cl.SeedBrokers()[0])
	require.NoError(t, err)
	all := make(map[string]map[string]any)
	for _, resource := range res.Resources {
		require.NoError(t, kerr.ErrorForCode(resource.ErrorCode), resource.ResourceName)
		values := make(map[string]any)
		for _, config := range resource.Configs {
			if values[config.Name] = nil; config.Value != nil {
				values[config.Name] = *config.Value
			}
		}
		all[resource.ResourceName] = values
	}
	return all
}
