package groupconfig

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

const (
	minLockDuration   = time.Second
	maxLockDuration   = time.Hour
	defaultDeliveries = 5
	maxDeliveries     = 1000
	maxLocks          = 100_000
	// A share partition may use a quarter of its shard's capacity for unsettled records, or all of it on request.
	defaultMaxUnsettled = 250_000
	maxUnsettled        = 1_000_000
	// maxAge precedes every record, and keeps a duration from overflowing.
	maxAge = 200 * 365 * 24 * time.Hour
)

// Share holds the effective configs of a share group.
type Share struct {
	ReadCommitted bool
	LockDuration  time.Duration
	DeliveryLimit int
	// MaxLocks limits the locked records of one share partition.
	MaxLocks int
	// MaxUnsettled limits the records of one share partition that have been read but not settled.
	MaxUnsettled int
	Renew        bool
	// Heartbeat is at most half of Session.
	Session, Heartbeat time.Duration
	// AssignAll gives every member every partition.
	AssignAll bool
	// Backoff is the wait after the first delivery. It doubles with each further one, up to BackoffMax, which is at least
	// Backoff.
	Backoff, BackoffMax time.Duration
	// Delay enables the header that gives a record a due time.
	Delay      bool
	OrderByKey bool
	// RetainBacklog makes retention by time keep all unsettled records, and not only those that wait; see Waits.
	RetainBacklog bool
	// DeadLetterTopic is the topic that the group names, if any. It need not pass CheckUsable. CopyRecord adds the key and
	// the value to the letters in that topic.
	DeadLetterTopic string
	CopyRecord      bool
	// DropFailed drops dead records if the group names no topic. RetainLetters keeps the letters in the automatic
	// dead-letter topics until their redrive, instead of letting them expire with their originals.
	DropFailed, RetainLetters bool
}

// ShareOf interprets the configs of a share group.
func ShareOf(config map[string]string) Share {
	v := values(config)
	session, backoff := v.duration(ShareSessionTimeoutMs), v.duration(BackoffMs)
	return Share{
		ReadCommitted:   v.text(IsolationLevel) == "read_committed",
		LockDuration:    v.duration(LockDurationMs),
		DeliveryLimit:   v.integer(DeliveryLimit),
		MaxLocks:        v.integer(MaxLocks),
		MaxUnsettled:    v.integer(MaxUnsettled),
		Renew:           v.text(RenewEnable) == "true",
		Session:         session,
		Heartbeat:       min(v.duration(ShareHeartbeatIntervalMs), session/2),
		AssignAll:       v.text(Assignor) == "all",
		Backoff:         backoff,
		BackoffMax:      max(v.duration(BackoffMaxMs), backoff),
		Delay:           v.text(DelayEnable) == "true",
		OrderByKey:      v.text(Ordering) == "key",
		RetainBacklog:   v.text(BacklogRetain) == "true",
		DeadLetterTopic: v.text(DeadLetterTopic),
		CopyRecord:      v.text(DeadLetterCopy) == "true",
		DropFailed:      v.text(DeadLetterEnable) == "false",
		RetainLetters:   v.text(DeadLetterRetain) == "true",
	}
}

// Waits reports whether the configs make records wait for a due time, a backoff or a dead letter. Retention keeps such
// records. Automatic letters do not count, because they must not change what the consumers of a Kafka share group see.
func (s *Share) Waits() bool { return s.Delay || s.Backoff > 0 || s.DeadLetterTopic != "" }

// Plain reports whether records are delivered and retried as with Kafka's defaults.
func (s *Share) Plain() bool {
	return !s.Waits() && !s.OrderByKey && s.DeliveryLimit == defaultDeliveries
}

// LockDurationOf returns Share.LockDuration, which each response to a consumer needs, without interpreting the other configs.
func LockDurationOf(config map[string]string) time.Duration {
	return values(config).duration(LockDurationMs)
}

// AffectsQueues reports whether a config has an effect on share groups.
func AffectsQueues(name string) bool {
	_, known := definitions[name]
	return known && name != "share.assignment.interval.ms" && (strings.HasPrefix(name, "share.") || strings.HasPrefix(name, "errors."))
}

func checkDeadLetterTopic(name string) error {
	switch {
	case name == "":
		return nil
	case strings.HasPrefix(name, "__"):
		return errors.New("must not start with two underscores")
	}
	return fsm.ValidateName(name)
}

// keepDeadLetterTopic keeps an unusable name, because without a name the queue would drop its dead records.
func keepDeadLetterTopic(name string) string { return name }

// Start says where a share group starts in a new topic. If neither flag is set, that is the first record that is no older
// than Age.
type Start struct {
	Earliest, Latest bool
	Age              time.Duration
}

// StartOf interprets the config AutoOffsetReset.
func StartOf(config map[string]string) Start {
	start, _ := parseStart(values(config).text(AutoOffsetReset))
	return start
}

func checkAutoOffsetReset(value string) error {
	if _, ok := parseStart(value); !ok {
		return errors.New("must be earliest, latest, or an ISO 8601 duration as in by_duration:PT1H")
	}
	return nil
}

// nearestStart corrects the letter case of a start position, because the default would skip the existing records.
func nearestStart(value string) string {
	if lower := strings.ToLower(value); checkAutoOffsetReset(lower) == nil {
		return lower
	}
	return "latest"
}

// byDuration matches the durations of ISO 8601 that Java accepts, which have no unit above days.
var byDuration = regexp.MustCompile(`^by_duration:(?i)\+?P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:[.,]\d{0,9})?)S)?)?$`)

func parseStart(value string) (Start, bool) {
	if value == "earliest" || value == "latest" {
		return Start{Earliest: value == "earliest", Latest: value == "latest"}, true
	}
	parts := byDuration.FindStringSubmatch(value)
	if parts == nil || strings.ContainsAny(value[len(value)-1:], "PTpt") {
		return Start{}, false
	}
	var age float64
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.ParseFloat(strings.Replace(parts[i+1], ",", ".", 1), 64) // An omitted part counts as 0.
		age += n * float64(unit)
	}
	return Start{Age: time.Duration(min(age, float64(maxAge)))}, true
}
