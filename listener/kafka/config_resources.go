package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// This file contains the code shared by the config resources other than topics: brokers, broker loggers, groups and
// client metrics. There are never any client metrics subscriptions, because nodes do not collect client telemetry
// (KIP-714).

// configEntry is one config of a resource.
type configEntry struct {
	name     string
	value    *string
	kind     kmsg.ConfigType
	source   kmsg.ConfigSource
	readOnly bool
	// defaultValue is the default value of a config that has been overridden, and nil otherwise.
	defaultValue *string
	// note is set if another value applies. It is reported as the documentation.
	note string
}

// configChange describes the changes to one resource in an AlterConfigs or IncrementalAlterConfigs request.
type configChange struct {
	kind kmsg.ConfigResourceType
	name string
	ops  []kmsg.IncrementalAlterConfigsRequestResourceConfig
	// replace is set for AlterConfigs, which removes every config that ops does not set.
	replace      bool
	validateOnly bool
}

// newReplaceChange converts a resource of an AlterConfigs request to a configChange.
func newReplaceChange(r *kmsg.AlterConfigsRequestResource, validateOnly bool) *configChange {
	change := &configChange{kind: r.ResourceType, name: r.ResourceName, replace: true, validateOnly: validateOnly}
	for _, config := range r.Configs {
		change.ops = append(change.ops, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: config.Name, Value: config.Value})
	}
	return change
}

// describeResourceConfigs returns the part of a DescribeConfigs response for a resource that is not a topic.
func (c *requestContext) describeResourceConfigs(
	ctx context.Context, r *kmsg.DescribeConfigsRequest, requested *kmsg.DescribeConfigsRequestResource,
) kmsg.DescribeConfigsResponseResource {
	var entries []configEntry
	var err error
	switch name := requested.ResourceName; requested.ResourceType {
	case kmsg.ConfigResourceTypeBroker:
		entries, err = c.describeBrokerConfigs(ctx, name)
	case kmsg.ConfigResourceTypeBrokerLogger:
		entries, err = c.describeLoggers(ctx, name)
	case kmsg.ConfigResourceTypeGroupConfig:
		entries, err = c.describeGroupConfigs(ctx, name)
	case kmsg.ConfigResourceTypeClientMetrics:
		if err = c.auth.Authorize(ctx, access.DescribeConfigs, access.Cluster); err == nil && name == "" {
			err = reason.Invalid("resource", "the name of the client metrics subscription is empty")
		}
	default:
		err = unknownResourceType(requested.ResourceType)
	}
	out := kmsg.NewDescribeConfigsResponseResource()
	out.ResourceType, out.ResourceName = requested.ResourceType, requested.ResourceName
	out.ErrorCode, out.ErrorMessage = c.clusterError(ctx, err)
	for i := range entries {
		if len(requested.ConfigNames) == 0 || slices.Contains(requested.ConfigNames, entries[i].name) {
			out.Configs = append(out.Configs, entries[i].describe(r))
		}
	}
	return out
}

func (e *configEntry) describe(r *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	out := kmsg.NewDescribeConfigsResponseResourceConfig()
	out.Name, out.Value, out.ConfigType, out.Source, out.ReadOnly = e.name, e.value, e.kind, e.source, e.readOnly
	out.IsDefault = e.source == kmsg.ConfigSourceDefaultConfig
	if r.IncludeDocumentation && e.note != "" {
		out.Documentation = &e.note
	}
	if r.IncludeSynonyms && e.value != nil && e.source != kmsg.ConfigSourceDynamicBrokerLoggerConfig {
		out.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: e.name, Value: e.value, Source: e.source}}
		if e.defaultValue != nil {
			out.ConfigSynonyms = append(out.ConfigSynonyms,
				kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: e.name, Value: e.defaultValue, Source: kmsg.ConfigSourceDefaultConfig})
		}
	}
	return out
}

// alterResourceConfigs changes the configs of a resource that is not a topic, and returns the code and the message for
// the response.
func (c *requestContext) alterResourceConfigs(ctx context.Context, change *configChange) (int16, *string) {
	err := change.validate()
	if err != nil {
		return c.clusterError(ctx, err)
	}
	switch change.kind {
	case kmsg.ConfigResourceTypeBroker:
		err = c.alterBrokerConfigs(ctx, change)
	case kmsg.ConfigResourceTypeBrokerLogger:
		err = c.alterLoggers(ctx, change)
	case kmsg.ConfigResourceTypeGroupConfig:
		err = c.alterGroupConfigs(ctx, change)
	case kmsg.ConfigResourceTypeClientMetrics:
		if err = c.auth.Authorize(ctx, access.AlterConfigs, access.Cluster); err == nil {
			err = reason.Invalid("resource", "client metrics subscriptions are not supported")
		}
	default:
		err = unknownResourceType(change.kind)
	}
	if err != nil && reason.Of(err).Reason == reason.FeatureLevelTooLow {
		return codeUnsupportedVersion, c.message(ctx, err)
	}
	return c.clusterError(ctx, err)
}

// validate checks that keys are unique, that operations are known, and that every operation except a deletion has a
// value.
func (change *configChange) validate() error {
	seen := make(map[string]bool, len(change.ops))
	for _, op := range change.ops {
		switch {
		case seen[op.Name]:
			return reason.Invalid("configs", "%.64q appears twice", op.Name)
		case op.Op < kmsg.IncrementalAlterConfigOpSet || op.Op > kmsg.IncrementalAlterConfigOpSubtract:
			return reason.Invalid("operation", "got %d for %.64q; must be from 0 to 3", op.Op, op.Name)
		case op.Value == nil && op.Op != kmsg.IncrementalAlterConfigOpDelete:
			return reason.Invalid("configs", "the value of %.64q is null", op.Name)
		}
		seen[op.Name] = true
	}
	return nil
}

func unknownResourceType(kind kmsg.ConfigResourceType) error {
	return reason.Invalid("resource", "unsupported resource type %d: must be one of %d", kind, configResourceTypes)
}

// configResourceTypes are the types of resources that have configs.
var configResourceTypes = []kmsg.ConfigResourceType{
	kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker, kmsg.ConfigResourceTypeBrokerLogger, kmsg.ConfigResourceTypeClientMetrics,
	kmsg.ConfigResourceTypeGroupConfig,
}
