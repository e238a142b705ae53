package main

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

const listDeletedCommand = `"streamhouse topic list --deleted"`

// deletedTopicJSON is part of the output of -o json. Its field names are stable.
type deletedTopicJSON struct {
	Name       string            `json:"name"`
	UUID       string            `json:"uuid"`
	Config     map[string]string `json:"config"`
	Partitions int32             `json:"partitions"`
	Deleted    string            `json:"deleted"`
	DeletedBy  string            `json:"deleted_by"`
	Expires    string            `json:"expires"`
	// SizeBytes is null if it is unknown.
	SizeBytes   *int64 `json:"size_bytes"`
	BucketBytes int64  `json:"bucket_bytes"`
}

func newDeletedTopicJSON(t client.DeletedTopic) deletedTopicJSON {
	if t.Config == nil {
		t.Config = map[string]string{}
	}
	return deletedTopicJSON{
		Name: t.Name, UUID: t.ID.String(), Config: t.Config, Partitions: t.Partitions, Deleted: output.Time(t.Deleted),
		DeletedBy: t.DeletedBy, Expires: output.Time(t.Expires), SizeBytes: t.SizeBytes, BucketBytes: t.BucketBytes,
	}
}

func (a *app) listDeletedTopics(ctx context.Context, admin *client.Admin, format output.Format) error {
	trash, err := admin.ListDeletedTopics(ctx, "")
	if err != nil {
		return err
	}
	list, names := make([]deletedTopicJSON, 0, len(trash.Topics)), []string(nil)
	rows := a.newTable("TOPIC", "ID", "DELETED", "BY", "PARTITIONS", "SIZE", "EXPIRES")
	for _, t := range trash.Topics {
		list, names = append(list, newDeletedTopicJSON(t)), append(names, t.Name)
		expires := "now"
		if left := time.Until(t.Expires); left > 0 {
			expires = "in " + units.FormatAge(left)
		}
		rows.Add(t.Name, shortID(t.ID), shortTime(t.Deleted), t.DeletedBy, t.Partitions, topicSizeText(t.SizeBytes), expires)
	}
	if err := output.Write(a.stdout, format, list, rows, names); err != nil {
		return err
	}
	if trash.Total > len(list) {
		a.incomplete("only the newest %d of %d deleted topics are listed", len(list), trash.Total)
	}
	switch {
	case trash.Outdated: // The rules report that.
	case trash.Window == 0:
		a.logf("deletions are permanent, because --undelete-window is 0 or the cluster is below feature level 19")
	case len(list) == 0:
		a.logf("the trash is empty; a deleted topic stays there for %s", units.FormatDuration(trash.Window))
	}
	return nil
}

var topicIDPattern = regexp.MustCompile(`^[0-9a-f]{4,32}$`)

// checkTopicID validates --id. It rejects an empty value, with which a script's unset variable would select another
// topic.
func checkTopicID(cmd *cobra.Command, id string) error {
	if cmd.Flags().Changed("id") && !topicIDPattern.MatchString(hexDigits(id)) {
		return usagef("--id %q: must be at least the first four digits of an ID from %s", id, listDeletedCommand)
	}
	return nil
}

func hexDigits(id string) string { return strings.ToLower(strings.ReplaceAll(id, "-", "")) }

func shortID(id uuid.UUID) string { return id.String()[:8] }

// shortTime formats a time within a month of the present, in the user's time zone.
func shortTime(t time.Time) string { return t.Format("Jan 2 15:04 MST") }
