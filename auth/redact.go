package auth

import (
	"context"
	"maps"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// redactedMessages holds the replacements for error messages that may contain bucket names, file paths or internal
// addresses.
var redactedMessages = map[reason.Reason]string{
	reason.Internal:               "the node failed to handle the request",
	reason.CorruptData:            "stored data is corrupt or missing",
	reason.ObjectStoreUnavailable: "the object store is unavailable",
	reason.NoLeader:               "no leader is available; nothing was written",
	reason.OutcomeUnknown:         "the write may or may not have happened",
	reason.DiskFull:               "a disk in the cluster is full; nothing was written",
	reason.LogFull:                "a local log in the cluster is full, or the audit log is blocked; nothing was written",
}

// Redact removes internal details from a server-side error, unless the caller may describe the cluster.
func (a *Authorizer) Redact(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	e := reason.Of(err)
	text, sensitive := redactedMessages[e.Reason]
	if !sensitive || a.Allows(ctx, access.Describe, access.Cluster) {
		return err
	}
	metadata := maps.Clone(e.Metadata)
	delete(metadata, "object")
	delete(metadata, "file")
	return &reason.Error{Reason: e.Reason, Message: text, Metadata: metadata, Cause: err}
}
