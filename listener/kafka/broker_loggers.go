package kafka

import (
	"context"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// rootLogger is the only logger that a node reports (KIP-412), because a node has a single log level.
const rootLogger = "root"

// logLevels maps Kafka's log levels to slog levels.
var logLevels = map[string]slog.Level{
	"TRACE": slog.LevelDebug - 4, "DEBUG": slog.LevelDebug, "INFO": slog.LevelInfo, "WARN": slog.LevelWarn, "ERROR": slog.LevelError,
	"FATAL": slog.LevelError + 4,
}

func (c *requestContext) describeLoggers(ctx context.Context, name string) ([]configEntry, error) {
	if err := c.auth.Authorize(ctx, access.DescribeConfigs, access.Cluster); err != nil {
		return nil, err
	}
	if err := c.checkThisBroker(name); err != nil || c.cfg.LogLevel == nil {
		return nil, err
	}
	current := c.cfg.LogLevel.Level()
	value := current.String()
	for text, level := range logLevels {
		if level == current {
			value = text
		}
	}
	return []configEntry{{name: rootLogger, value: &value, source: kmsg.ConfigSourceDynamicBrokerLoggerConfig}}, nil
}

// alterLoggers sets this node's log level. The change lasts until the node restarts.
func (c *requestContext) alterLoggers(ctx context.Context, change *configChange) error {
	if err := c.auth.Authorize(ctx, access.AlterConfigs, access.Cluster); err != nil {
		return err
	}
	if change.replace {
		return reason.Invalid("resource", "AlterConfigs cannot change loggers; use IncrementalAlterConfigs")
	}
	if err := c.checkThisBroker(change.name); err != nil || len(change.ops) == 0 {
		return err
	}
	for _, op := range change.ops {
		if op.Name != rootLogger || c.cfg.LogLevel == nil {
			return reason.Invalid("config", "the logger %.64q does not exist; the only logger is %s", op.Name, rootLogger)
		}
	}
	op := change.ops[0] // there is exactly one operation, because validate rejects duplicate keys
	if op.Op != kmsg.IncrementalAlterConfigOpSet {
		return reason.Invalid("operation", "got %s; the level of the logger %s can only be set", op.Op, rootLogger)
	}
	level, known := logLevels[*op.Value]
	if !known {
		return reason.Invalid("config", "invalid log level %.64q: must be one of %s", *op.Value, sortedKeys(logLevels))
	}
	if change.validateOnly {
		return nil
	}
	c.log.Warn("a client changed the log level", "new_level", *op.Value, "from", c.host)
	c.cfg.LogLevel.Set(level)
	return c.auth.AuditChange(ctx, nil, "set the log level of node %s to %s", c.cfg.NodeID, *op.Value)
}
