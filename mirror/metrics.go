package mirror

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

var (
	topicsDesc = prometheus.NewDesc("streamhouse_mirror_topics",
		"Number of topics of a mirror in each state.", []string{"mirror", "state"}, nil)
	lagRecordsDesc = prometheus.NewDesc("streamhouse_mirror_lag_records",
		"Number of offsets that remain to be copied in the topics that are not promoted.", []string{"mirror"}, nil)
	lagSecondsDesc = prometheus.NewDesc("streamhouse_mirror_lag_seconds",
		"Highest lag of the topics that are not promoted. It keeps growing while the source is unreachable.", []string{"mirror"}, nil)
	sourceUpDesc = prometheus.NewDesc("streamhouse_mirror_source_up",
		"Whether the source responds (1 or 0). It is 1 for a mirror that is paused or promoted.", []string{"mirror"}, nil)
	syncFailingDesc = prometheus.NewDesc("streamhouse_mirror_sync_failing",
		"Whether the last attempt to copy the topics, groups, ACLs or schemas failed (1 or 0).", []string{"mirror", "part"}, nil)
	incompleteDesc = prometheus.NewDesc("streamhouse_mirror_incomplete",
		"Number of notices about something that is missing here, does not work here, or could not be compared.", []string{"mirror"}, nil)
	groupsWaitingDesc = prometheus.NewDesc("streamhouse_mirror_groups_waiting",
		"Number of consumer groups whose consumers here wait for the takeover.", []string{"mirror"}, nil)
	strayRecordsDesc = prometheus.NewDesc("streamhouse_mirror_stray_records",
		"Number of offsets that only the source has, in the topics that were promoted within the last day.", []string{"mirror"}, nil)
)

// topicStates lists the results of fsm.View.MirrorState.
var topicStates = []string{stateMirroring, statePaused, statePromoting, statePromoted, "diverged", "gap", "stale", "orphaned", "bad_batch"}

// collector computes the metrics at each scrape, so that they exist only on the node that supervises a mirror.
type collector struct{ *Controller }

// Describe implements prometheus.Collector.
func (collector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{
		topicsDesc, lagRecordsDesc, lagSecondsDesc, sourceUpDesc, syncFailingDesc, incompleteDesc, groupsWaitingDesc, strayRecordsDesc,
	} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	view := c.meta.View()
	for _, m := range view.Mirrors() {
		if s := c.supervisorOf(m); s != nil {
			for _, metric := range s.metrics(view, m) {
				out <- metric
			}
		}
	}
}

func (s *supervisor) metrics(view *fsm.View, m *fsm.Mirror) (out []prometheus.Metric) {
	gauge := func(desc *prometheus.Desc, value float64, labels ...string) {
		out = append(out, prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, append([]string{m.Name}, labels...)...))
	}
	status := s.offsets.Status()
	s.mu.Lock()
	defer s.mu.Unlock()
	var total progress
	var strays int64
	counts := make(map[string]float64)
	for t := range view.MirrorTopics(m.Name) {
		counts[view.MirrorState(t)]++
		if strays += s.straysOf(t); t.Mirrored() {
			total.add(s.lagOf(view, t))
		}
	}
	for _, state := range topicStates {
		gauge(topicsDesc, counts[state], state)
	}
	for _, p := range parts {
		gauge(syncFailingDesc, oneIf(s.isFailing(m, p)), p.name)
	}
	gauge(syncFailingDesc, oneIf(isActive(m) && s.sourceErr == nil && status.Err != nil), "groups")
	// The lag of some topics is a useful lower limit, but 0 would claim that the mirror has caught up.
	if !total.recordsUnknown || total.lagRecords > 0 {
		gauge(lagRecordsDesc, float64(total.lagRecords))
	}
	if !total.secondsUnknown || total.lagMs > 0 {
		gauge(lagSecondsDesc, float64(total.lagMs)/1000)
	}
	gauge(sourceUpDesc, oneIf(!isActive(m) || s.sourceErr == nil))
	incomplete := len(gaps(s.notices(selectAll(view, m), false)))
	if !m.Finished {
		incomplete += len(gaps(status.Notices))
	}
	gauge(incompleteDesc, float64(incomplete))
	gauge(groupsWaitingDesc, float64(status.Waiting))
	gauge(strayRecordsDesc, float64(strays))
	return out
}

// lagOf returns what a failover would lose of an unpromoted topic. If its offsets can no longer be compared, that is
// everything since the copy last caught up, unless the source has no such topic.
func (o *observations) lagOf(view *fsm.View, t *fsm.Topic) progress {
	switch {
	case hasComparableOffsets(t):
		return o.progressOf(view, t)
	case wasDeletedAtSource(t):
		return progress{}
	default:
		return progress{recordsUnknown: true, lagMs: max(0, clustertime.Now().UnixMilli()-t.Mirror.GetCaughtUpMs())}
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
