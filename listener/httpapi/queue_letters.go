package httpapi

import (
	"context"
	"maps"
	"net/http"
	"slices"
)

// RedrivenLetters says which dead letters of a queue no longer wait for a redrive.
type RedrivenLetters struct {
	Ranges []LetterRange `json:"ranges" doc:"The offsets that redrives have covered, sorted by topic, partition and offset. The queue's letters at all other offsets are waiting."`
}

// LetterRange is a range of offsets in a dead-letter topic.
type LetterRange struct {
	Topic string `json:"topic" example:"emails-dead" doc:"The dead-letter topic."`
	OffsetRange
}

func (s *Server) registerLetters() {
	handle(s, route{
		ID: "ListRedriven", Method: http.MethodGet, Path: "/queues/{queue}/redriven", Tag: "Queues",
		Summary:     "List the dead letters that redrives have covered",
		Description: "The response omits the dead-letter topics that the caller may not describe.",
	}, s.listRedriven)
}

func (s *Server) listRedriven(ctx context.Context, in *QueuePath) (*RedrivenLetters, error) {
	covered, err := s.admin.CoveredLetters(ctx, in.Queue)
	out := &RedrivenLetters{}
	for _, topic := range slices.Sorted(maps.Keys(covered)) {
		for partition, set := range covered[topic] {
			for _, r := range set {
				out.Ranges = append(out.Ranges, LetterRange{topic, OffsetRange{int32(partition), Offset(r.From), Offset(r.To)}})
			}
		}
	}
	return out, err
}
