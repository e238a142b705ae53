// Package merge rewrites uploaded records. It merges small segments, purges deleted records from the objects that they
// share with live ones, removes expired records around waiting jobs, and compacts partitions by key.
//
// All four are the same job: read runs of adjacent segments of one shard, write them to one new object, and replace the
// runs in the manifest with one compare-and-swap command. A job keeps no durable state. If a node fails during a job, it
// leaves at most an unlisted object, which the janitor deletes, and the next plan contains the work that is left. The
// janitor also deletes the objects that a job has replaced.
//
// The package has two halves:
//
//   - The planner is pure. [Policy.Survey] computes from the metadata what each shard stores and what is due, and
//     [Shard.Job] selects the runs of the next job. Between two surveys, the Merger refreshes the last one without
//     reading the settled history, as refresh.go describes.
//   - The [Merger] executes the jobs of the shards that its node leads in turn, but their uploads may overlap. Leadership
//     only avoids duplicate work. Safety comes from the checks of the MergeSegments command.
//
// docs/internals/adr/0040-merges.md gives the reasons for the policy.
package merge
