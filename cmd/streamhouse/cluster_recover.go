package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/units"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/object"
)

// recoverJSON is the output of -o json. Its field names, and those of the nested types, are stable.
type recoverJSON struct {
	ClusterID      string             `json:"cluster_id"`
	ClusterName    string             `json:"cluster_name"`
	Recovery       string             `json:"recovery"`
	Checkpoint     string             `json:"checkpoint,omitempty"`
	CheckpointTime string             `json:"checkpoint_time,omitempty"`
	Damaged        []string           `json:"damaged_checkpoints"`
	Objects        int                `json:"objects"`
	Records        int64              `json:"records"`
	LostRecords    int64              `json:"lost_records"`
	Topics         []recoverTopicJSON `json:"topics"`
	Replaced       []string           `json:"replaced_topics"`
	Trashed        []string           `json:"deleted_topics,omitempty"`
	Skipped        []recoverSkipJSON  `json:"skipped_objects"`
	Executed       bool               `json:"executed"`
	// LostRecordsIsLowerBound is always true: LostRecords counts only gaps, and records that were never uploaded leave no trace.
	LostRecordsIsLowerBound bool   `json:"lost_records_is_lower_bound"`
	LastUploadTime          string `json:"last_upload_time,omitempty"`
	// UsersWithoutPassword lists all users, including those who never had a password. A metadata backup does not record
	// which users had one.
	UsersWithoutPassword []string            `json:"users_without_password"`
	Registry             recoverRegistryJSON `json:"schema_registry"`
	// PausedMirrors lists the mirrors that copy nothing until an operator resumes them.
	PausedMirrors []string `json:"paused_mirrors"`
	// UnauditedSegments is an upper limit for the sealed segments whose objects were not looked for. Records includes
	// their records, but Objects does not include their objects.
	UnauditedSegments int64 `json:"unaudited_segments"`
	// FurtherMissingSegments counts the sealed segments whose objects are missing, but that were too many to become gaps.
	// Records includes their records.
	FurtherMissingSegments int `json:"further_missing_segments"`
	// SealedSegments is the number of all retained segments in pages.
	SealedSegments int64 `json:"sealed_segments"`
	// Trash describes the topics that Trashed names. LostRecords includes their gaps, but Records omits their records.
	Trash []recoverTopicJSON `json:"trash,omitempty"`
	// Restored lists the topics that leave the trash, because their objects show that they had been restored.
	Restored []string `json:"restored_topics,omitempty"`
	// BackupOutdated means that later metadata backups have failed, or are corrupt or missing.
	BackupOutdated bool `json:"backup_outdated,omitempty"`
	// RetentionPauseMs is how long retention by time would pause if the nodes started now.
	RetentionPauseMs int64 `json:"retention_pause_ms,omitempty"`
}

type recoverRegistryJSON struct {
	Schemas  int `json:"schemas"`
	Versions int `json:"versions"`
	// LostChanges counts the changes that were saved to the object store, but cannot be read.
	LostChanges int64    `json:"lost_changes"`
	Problems    []string `json:"problems"`
}

type recoverTopicJSON struct {
	Topic         string                 `json:"topic"`
	TopicUUID     string                 `json:"topic_uuid"`
	ConfigUnknown bool                   `json:"config_unknown"`
	Partitions    []recoverPartitionJSON `json:"partitions"`
	// LiftedLimits holds the retention limits of an outdated backup. The topic has unlimited retention instead.
	LiftedLimits map[string]string `json:"lifted_limits,omitempty"`
}

type recoverPartitionJSON struct {
	Partition int32            `json:"partition"`
	LogStart  int64            `json:"log_start"`
	End       int64            `json:"end"`
	Records   int64            `json:"records"`
	Gaps      []recoverGapJSON `json:"gaps"`
	// NextOffset is where the partition continues. The offsets from End up to it are never assigned.
	NextOffset int64 `json:"next_offset"`
	// Compacted means that compaction may have removed records, so that Records is an upper bound.
	Compacted bool `json:"compacted,omitempty"`
	// NewestRecordTime is the highest timestamp of the recovered records.
	NewestRecordTime string `json:"newest_record_time,omitempty"`
	// AbortedTransactions lists the transactions without an uploaded outcome, which the recovery aborts.
	AbortedTransactions []recoverTransactionJSON `json:"aborted_transactions,omitempty"`
}

type recoverTransactionJSON struct {
	ProducerID  int64 `json:"producer_id"`
	FirstOffset int64 `json:"first_offset"`
}

type recoverGapJSON struct {
	From   int64  `json:"from"`
	To     int64  `json:"to"`
	Object string `json:"object,omitempty"`
	Reason string `json:"reason"`
	// UndecidedFrom is the first offset before the gap that may belong to a transaction whose outcome is in the gap.
	UndecidedFrom *int64 `json:"undecided_from,omitempty"`
}

type recoverSkipJSON struct {
	Object string `json:"object"`
	Reason string `json:"reason"`
}

// recoverOptions holds the flags of cluster recover.
type recoverOptions struct {
	store                          string
	execute, acceptLoss, verifyAll bool
	quietPeriod, undeleteWindow    time.Duration
	offsetGap                      int64
	format                         output.Format
}

func (a *app) clusterRecover() *cobra.Command {
	var (
		opts    recoverOptions
		timeout time.Duration
	)
	opts.format = output.Table
	cmd := &cobra.Command{
		Use:   "recover --object-store URL",
		Short: "Recover a cluster from its object store after losing all nodes",
		Long: `Recover a cluster from its object store after all nodes and their disks are permanently
lost.

Recovery restores uploaded records with their offsets, topics with their configs, the
committed offsets of consumer groups, and the schema registry. Users are restored without
their passwords, and mirrors are paused. Records that were not uploaded are lost, and their
number is unknown. Consumers may have read them, so new records get offsets after a gap.

By default the command only shows the plan. Add --execute to prepare the recovery. This
fails if a node of the cluster is still running, if objects listed in the newest metadata
backup are missing, or if saved changes to the schema registry are lost. In the last two
cases, first check that the object store lists all of its objects, and add --accept-loss
only if they are permanently lost.

In a long history, the command looks only for the newest few million objects, and assumes
that the older ones exist. The plan says how many segments that leaves unchecked. Add
--verify-all to look for all of them, which can take hours and may need a higher --timeout.

Then start new nodes with empty data directories, the same --object-store and
--cluster-name, and --bootstrap-expect. They bootstrap the cluster from the prepared
metadata.`,
		Example: `  streamhouse cluster recover --object-store 's3://logs/prod?region=eu-central-1'
  streamhouse cluster recover --object-store 's3://logs/prod?region=eu-central-1' --execute`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, _ []string) error {
			if opts.store == "" {
				return usagef("--object-store is required")
			}
			if opts.offsetGap < 0 || opts.offsetGap > fsm.OffsetGap {
				return usagef("--offset-gap is %d; it must be between 0 and %d", opts.offsetGap, fsm.OffsetGap)
			}
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return a.recoverCluster(ctx, opts)
		}),
	}
	cmd.Flags().StringVar(&opts.store, "object-store", "", "`URL` of the object store that the cluster used and that the new nodes will use")
	cmd.Flags().BoolVar(&opts.execute, "execute", false, "prepare the recovery instead of only showing the plan")
	cmd.Flags().BoolVar(&opts.acceptLoss, "accept-loss", false, "with --execute, continue even if objects or changes to the schema registry are missing")
	cmd.Flags().BoolVar(&opts.verifyAll, "verify-all", false, "look for the objects of all sealed segments, not only for the newest few million objects")
	cmd.Flags().Int64Var(&opts.offsetGap, "offset-gap", fsm.OffsetGap,
		"`number` of offsets that each partition skips; consumers miss new records unless it exceeds the lost ones")
	durationFlag(cmd.Flags(), &opts.quietPeriod, "settle", 10*time.Second, "with --execute, wait this long and fail if the cluster writes to the object store in that time")
	durationFlag(cmd.Flags(), &opts.undeleteWindow, "undelete-window", 24*time.Hour,
		"how long a topic that was deleted and recreated after the metadata backup stays in the trash; 0 leaves only its objects")
	durationFlag(cmd.Flags(), &timeout, "timeout", 4*time.Hour, "maximum time to wait for the command to complete")
	cmd.Flags().VarP(&opts.format, "output", "o", "output format: table, json or value")
	return cmd
}

func (a *app) recoverCluster(ctx context.Context, opts recoverOptions) error {
	bucket, err := openStore(ctx, opts.store)
	if err != nil {
		return err
	}
	cluster, err := bootstrap.RecoverableCluster(ctx, bucket, opts.store)
	if err != nil {
		return err
	}
	if opts.verifyAll {
		cluster.AuditRequests, cluster.LostPageObjects = math.MaxInt, math.MaxInt
	}
	cluster.ReplacedWindow = opts.undeleteWindow
	cluster.OffsetGap, cluster.ParseGroups = opts.offsetGap, shard.ParseGroupBackup
	plan, err := recovery.NewPlan(ctx, bucket, cluster)
	if err != nil {
		return fmt.Errorf("cluster %s: %w", cluster.ID, err)
	}
	if opts.execute && !opts.acceptLoss {
		if err = plan.CheckComplete(); err != nil {
			err = fmt.Errorf("%w; use --accept-loss to continue without them", err)
		}
	}
	if opts.execute && err == nil {
		err = a.executeRecovery(ctx, bucket, plan, opts.quietPeriod)
	}
	j := newRecoverJSON(cluster, plan, opts.execute && err == nil)
	if writeErr := a.writeRecovery(opts.format, j); writeErr != nil {
		return errors.Join(err, writeErr)
	}
	if err != nil {
		return fmt.Errorf("failed to prepare the recovery: %w", err)
	}
	if !opts.execute {
		a.logf("nothing was changed; add --execute to apply this plan")
		return nil
	}
	if !plan.View.HasSecurityMode() {
		a.logf("no metadata backup contains users and ACLs; like a new cluster, this one will start in the mode set by --initial-security")
	}
	a.logf("recovery %s is prepared: start new nodes with empty data directories, --cluster-name %s and --bootstrap-expect", j.Recovery, j.ClusterName)
	return nil
}

// openStore opens an object store that must already exist.
func openStore(ctx context.Context, store string) (object.Bucket, error) {
	if dir, ok := cutScheme(store, "file://"); ok {
		if _, err := os.Stat(dir); err != nil { // Open would create the directory
			return nil, fmt.Errorf("--object-store: %w", err)
		}
	}
	bucket, err := object.Open(ctx, store)
	if err != nil {
		return nil, fmt.Errorf("--object-store %s: %w", object.Redact(store), err)
	}
	return object.WithRetry(bucket, object.RetryConfig{}), nil
}

func (a *app) executeRecovery(ctx context.Context, bucket object.Bucket, plan *recovery.Plan, quietPeriod time.Duration) error {
	if err := plan.CheckNodesStopped(ctx); err != nil {
		return err
	}
	if err := pause.For(ctx, quietPeriod); err != nil {
		return err
	}
	if err := plan.CheckBucketUnchanged(ctx, bucket); err != nil {
		return err
	}
	return plan.Execute(ctx, bucket)
}

func newRecoverJSON(c recovery.Cluster, p *recovery.Plan, executed bool) *recoverJSON {
	r := p.Report
	j := &recoverJSON{
		ClusterID: c.ID, ClusterName: c.Name, Recovery: r.RecoveryID, Checkpoint: p.Checkpoint, Damaged: append([]string{}, p.Corrupt...),
		Objects: p.Objects, Records: r.Records(), LostRecords: r.LostRecords(), Topics: []recoverTopicJSON{},
		Replaced: append([]string{}, r.Replaced...), Restored: r.Restored, Skipped: []recoverSkipJSON{}, Executed: executed,
		LostRecordsIsLowerBound: true, UsersWithoutPassword: []string{}, PausedMirrors: append([]string{}, r.PausedMirrors...),
		Registry: recoverRegistryJSON{
			Schemas: p.View.Schemas().NumSchemas(), Versions: p.View.Schemas().NumVersions(),
			LostChanges: p.LostSchemaChanges, Problems: append([]string{}, p.SchemaProblems...),
		},
	}
	j.UnauditedSegments, j.FurtherMissingSegments = p.Unaudited, p.FurtherMissing
	j.BackupOutdated, j.RetentionPauseMs = r.BackupOutdated, r.RetentionPauseMs
	for ref := range p.View.References() {
		if ref.DeletedMs == 0 {
			j.SealedSegments += ref.Page.Segments
		}
	}
	if !p.LastUpload.IsZero() {
		j.LastUploadTime = output.Time(p.LastUpload)
	}
	for u := range p.View.Access().Users() {
		if len(u.Scram) == 0 {
			j.UsersWithoutPassword = append(j.UsersWithoutPassword, u.Name)
		}
	}
	if !p.CheckpointTime.IsZero() {
		j.CheckpointTime = output.Time(p.CheckpointTime)
	}
	for _, t := range r.Topics {
		j.Topics = append(j.Topics, newRecoverTopicJSON(p, t))
	}
	for _, t := range r.Trash {
		j.Trashed, j.Trash = append(j.Trashed, t.Name), append(j.Trash, newRecoverTopicJSON(p, t))
	}
	for _, s := range r.Skipped {
		j.Skipped = append(j.Skipped, recoverSkipJSON{Object: s.Name, Reason: s.Reason})
	}
	return j
}

func newRecoverTopicJSON(plan *recovery.Plan, t fsm.RecoveredTopic) recoverTopicJSON {
	tj := recoverTopicJSON{Topic: t.Name, TopicUUID: uuid.UUID(t.UUID).String(), ConfigUnknown: t.ConfigUnknown, Partitions: []recoverPartitionJSON{}}
	tj.LiftedLimits = t.LiftedLimits
	for _, p := range t.Partitions {
		pj := recoverPartitionJSON{Partition: p.Number, LogStart: p.LogStart, End: p.End, Records: p.Records, Gaps: []recoverGapJSON{}}
		pj.NextOffset, pj.Compacted, pj.NewestRecordTime = p.End+p.OffsetGap, p.Compacted, newestRecordTime(plan.View, p.ID)
		for _, part := range plan.Unfinished[p.ID] {
			pj.AbortedTransactions = append(pj.AbortedTransactions, recoverTransactionJSON{ProducerID: part.ProducerID, FirstOffset: part.First})
		}
		for _, g := range p.Gaps {
			gj := recoverGapJSON{From: g.From, To: g.To, Object: g.Object, Reason: g.Reason}
			if g.Undecided > 0 {
				gj.UndecidedFrom = new(g.From - g.Undecided)
			}
			pj.Gaps = append(pj.Gaps, gj)
		}
		tj.Partitions = append(tj.Partitions, pj)
	}
	return tj
}

// newestRecordTime returns the highest record timestamp in a partition, or "" if the partition has no records.
func newestRecordTime(v *fsm.View, partitionID uint64) string {
	var newestMs int64
	if p, ok := v.Partition(partitionID); ok {
		for i := range p.Segments {
			if s := &p.Segments[i]; !fsm.IsLost(s.Object) {
				newestMs = max(newestMs, s.MaxTimestampMs)
			}
		}
	}
	if newestMs == 0 {
		return ""
	}
	return output.Time(time.UnixMilli(newestMs))
}

// lossText describes the lost records. It never claims that nothing was lost, because records that were not uploaded
// leave no trace in the object store.
func lossText(j *recoverJSON) string {
	text := "Records that were not uploaded are lost, and their number is unknown. "
	if j.LastUploadTime == "" {
		text += "Nothing was ever uploaded to the object store.\n"
	} else {
		text += "That includes all records after the last\nupload at " + j.LastUploadTime + ". A partition may end earlier; see the NEWEST RECORD column.\n"
	}
	text += "No end offset can be verified: if the object store has lost a partition's last objects, and no metadata backup\n" +
		"lists them, they leave no trace either. A transaction may then be incomplete although its input offsets are restored.\n"
	if j.LostRecords > 0 {
		text += fmt.Sprintf("In addition, gaps in the log account for %d lost %s.\n", j.LostRecords, output.Plural(j.LostRecords, "record"))
	}
	return text
}

// contentsText describes what the recovery has found. It calls records readable only if all of them are known to be.
func contentsText(j *recoverJSON) string {
	objects, records := output.Count(j.Objects, "object"), output.Plural(j.Records, "record")
	var doubts string
	if j.FurtherMissingSegments > 0 {
		doubts = fmt.Sprintf("Also missing: the objects of %s, which are too many to list as gaps. Reads of their records will fail.\n",
			output.Count(j.FurtherMissingSegments, "sealed segment"))
	}
	if j.UnauditedSegments > 0 {
		doubts += fmt.Sprintf("Not checked: the objects of up to %s, which are assumed to exist. Add --verify-all to look for them.\n",
			output.Count(j.UnauditedSegments, "sealed segment"))
	}
	if doubts != "" {
		return fmt.Sprintf("%s found, %d %s in the manifest\n%s", objects, j.Records, records, doubts)
	}
	text := fmt.Sprintf("%s, %d readable %s\n", objects, j.Records, records)
	if j.SealedSegments > 0 {
		text += "The audit has looked for the objects of all sealed segments (" + strconv.FormatInt(j.SealedSegments, 10) + ").\n"
	}
	return text
}

// text returns a line about the schema registry, or "" if the cluster did not use it.
func (r recoverRegistryJSON) text() string {
	if r.Schemas == 0 && r.LostChanges == 0 {
		return ""
	}
	text := "Schema registry: " + output.Count(r.Schemas, "schema") + ", " + output.Count(r.Versions, "version")
	if r.LostChanges > 0 {
		text += ", " + output.Count(r.LostChanges, "lost change") + ". Records that use a lost schema cannot be decoded."
	}
	return text + "\n"
}

func (a *app) writeRecovery(format output.Format, j *recoverJSON) error {
	rows := a.newTable("TOPIC", "PARTITION", "OFFSETS", "RECORDS", "NEWEST RECORD", "NEXT OFFSET", "STATE")
	var values []string
	for i, t := range slices.Concat(j.Topics, j.Trash) {
		name := t.Topic
		if i < len(j.Topics) {
			values = append(values, name)
		} else {
			name += " (deleted)"
		}
		for _, p := range t.Partitions {
			offsets := fmt.Sprintf("%d to %d", p.LogStart, p.End)
			rows.Add(name, p.Partition, offsets, p.Records, p.NewestRecordTime, p.NextOffset, a.recoveredState(t, p))
		}
	}
	if format == output.Table {
		backupText := "no metadata backup: topic configs, topic deletions and empty topics are unknown"
		if j.Checkpoint != "" {
			backupText = "metadata backup from " + j.CheckpointTime
		}
		_, err := fmt.Fprintf(a.stdout, "Cluster %s (%s), %s\n%s%s%s\n",
			j.ClusterID, j.ClusterName, backupText, contentsText(j), j.Registry.text(), lossText(j))
		if err != nil {
			return err
		}
	}
	if err := output.Write(a.stdout, format, j, rows, values); err != nil {
		return err
	}
	a.printRecoveryWarnings(j)
	return nil
}

// recoveredState describes the gaps in a recovered partition. It never rules one out at the end; see lossText.
func (a *app) recoveredState(t recoverTopicJSON, p recoverPartitionJSON) string {
	var parts []string
	for _, g := range p.Gaps {
		parts = append(parts, strings.TrimSpace(fmt.Sprintf("lost %d to %d: %s %s", g.From, g.To, g.Reason, g.Object)))
	}
	if len(parts) > 0 {
		return a.style.Bad(strings.Join(parts, "; "))
	}
	if t.ConfigUnknown || t.LiftedLimits != nil {
		return a.style.Warn("config unknown, retention unlimited")
	}
	return "contiguous, end unverified"
}

// printRecoveryWarnings writes the warnings that do not fit in the table.
func (a *app) printRecoveryWarnings(j *recoverJSON) {
	for _, d := range j.Damaged {
		a.logf("a newer metadata backup is unreadable: %s", d)
	}
	a.printRetentionWarnings(j)
	for _, problem := range j.Registry.Problems {
		a.logf("schema registry: %s", problem)
	}
	for _, name := range j.Replaced {
		a.logf("topic %s was deleted and recreated; only the newer topic is recovered", name)
	}
	for _, name := range j.Restored {
		a.logf("topic %s is recovered as a live topic, because it has received records since its deletion", name)
	}
	if len(j.Trashed) > 0 {
		a.logf(`the trash has %s, which "streamhouse topic list --deleted" shows; repeat any restore that the recovery has missed`,
			output.Count(len(j.Trashed), "deleted topic"))
	}
	for _, t := range j.Topics {
		reusesOffsets := func(p recoverPartitionJSON) bool { return p.NextOffset == p.End }
		if strings.HasSuffix(t.Topic, "-changelog") && slices.ContainsFunc(t.Partitions, reusesOffsets) {
			a.logf("topic %s gets no offset gap, as Kafka Streams needs for a changelog; move any other consumer back to its recovered end",
				t.Topic)
		}
		if slices.ContainsFunc(t.Partitions, func(p recoverPartitionJSON) bool { return p.Compacted }) {
			a.logf("the record counts of topic %s are upper bounds, because they include the records that compaction or retention removed", t.Topic)
		}
		for _, p := range t.Partitions {
			for _, txn := range p.AbortedTransactions {
				a.logf("topic %s, partition %d: the recovery aborts the transaction of producer id %d from offset %d, because no recovered object has its marker",
					t.Topic, p.Partition, txn.ProducerID, txn.FirstOffset)
			}
			for _, g := range p.Gaps {
				if g.UndecidedFrom != nil {
					a.logf("topic %s, partition %d: the outcome of transactions from offset %d is in the gap at offset %d; committed reads of "+
						"their records fail for as long as the gap exists", t.Topic, p.Partition, *g.UndecidedFrom, g.From)
				}
			}
		}
	}
	for _, s := range j.Skipped {
		a.logf("skipped object %s: %s", s.Object, s.Reason)
	}
	for _, name := range j.PausedMirrors {
		a.logf("the recovery pauses mirror %s, because the metadata backup may have missed a promotion; repeat any promotion that "+
			"\"streamhouse mirror status %[1]s\" does not show, with --force, and then run \"streamhouse mirror resume %[1]s\"", name)
	}
	if users := j.UsersWithoutPassword; len(users) > 0 {
		a.logf("users, tokens and ACLs are those of the metadata backup from %s; access that was revoked later is valid again, "+
			"so revoke it again before clients can reach the nodes", j.CheckpointTime)
		a.logf("passwords are not recovered; tokens and certificates stay valid. Run \"streamhouse user password NAME\" for each of "+
			"these users that logs in with a password: %s", strings.Join(users, ", "))
	}
}

// printRetentionWarnings says where the recovery keeps records for longer than their topics' configs did.
func (a *app) printRetentionWarnings(j *recoverJSON) {
	if j.BackupOutdated {
		a.logf("the metadata backup is outdated, and may lack a raised retention; the topics get unlimited retention until you set their limits")
	}
	for _, t := range j.Topics {
		if limits := t.LiftedLimits; limits != nil && !fsm.IsLetterTopic(t.Topic) { // Dead letters follow the limits of their topic.
			a.logf("to return to the limits in the backup, run: streamhouse topic alter %s --config %s=%s --config %s=%s", t.Topic,
				fsm.ConfigRetentionMs, limits[fsm.ConfigRetentionMs], fsm.ConfigRetentionBytes, limits[fsm.ConfigRetentionBytes])
		}
	}
	if j.RetentionPauseMs > 0 {
		a.logf("once the nodes start, retention by time pauses for as long as the outage has lasted, and for at most a day; so far that is %s",
			units.FormatDuration((time.Duration(j.RetentionPauseMs) * time.Millisecond).Round(time.Second)))
	}
}
