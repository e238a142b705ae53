package httpapi

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/listener/httpapi/browse"
)

// TailOpen is the first event of a tail. Every record that is acknowledged after it is sent or counted as skipped.
type TailOpen struct{}

// RecordsEvent holds records that a tail has found.
type RecordsEvent struct {
	Records []Record `json:"records" doc:"The records. Those of one partition are in order."`
	Skipped int64    `json:"skipped,omitzero" doc:"How many records a tail has passed over because of max_per_second, or because they were deleted first or lost. They may not match the filter."`

	Unread []OffsetRange `json:"unread,omitzero" doc:"The offsets among the skipped ones that max_per_second has left out. A page or a search can still read them."`
}

// OffsetRange is a range of offsets in one partition.
type OffsetRange struct {
	Partition int32  `json:"partition" doc:"The partition number."`
	From      Offset `json:"from" doc:"The first offset."`
	To        Offset `json:"to" doc:"The offset after the last one."`
}

// SearchProgress describes how far a search has come.
type SearchProgress struct {
	ScannedRecords        int64   `json:"scanned_records" doc:"How many offsets have been scanned, including those of records that compaction has removed. Transaction markers and hidden aborted records count only in a compacted topic."`
	ScannedBytes          int64   `json:"scanned_bytes" doc:"How many stored bytes have been read. They count against the caller's consume quota."`
	TotalRecords          int64   `json:"total_records" doc:"How many offsets the search covers. It decreases as the search passes offsets that scanned_records does not count."`
	ExaminedRecords       int64   `json:"examined_records" doc:"How many records before the cursor have been compared with the filter. It adds up over the requests of a search."`
	Matches               int     `json:"matches" doc:"How many records have been sent."`
	Skipped               int64   `json:"skipped,omitzero" doc:"How many offsets before the cursor could not be searched, because their records were deleted first, or lost before a recovery of the cluster."`
	UnavailablePartitions []int32 `json:"unavailable_partitions,omitzero" doc:"The partitions whose leaders did not respond. Their newest records may not be scanned."`
	EndedEarlyPartitions  []int32 `json:"ended_early_partitions,omitzero" doc:"The partitions that are not scanned to their end, because the rest was uploaded long after until_ms. Records that arrived more than an hour after their timestamps may be missing."`
}

// SearchMatches holds the next matches of a search.
type SearchMatches struct {
	Records []Record `json:"records" doc:"The matches, in the order of the search."`
	SearchProgress
}

// SearchDone is the last event of a search.
type SearchDone struct {
	SearchProgress

	Reason     string `json:"reason" enum:"end,limit" doc:"Whether the search has scanned everything, or has found as many matches as its limit."`
	NextCursor string `json:"next_cursor,omitzero" doc:"The cursor that continues the search, if the reason is limit."`
}

// FilterParams select the records that meet all given conditions.
type FilterParams struct {
	Key       string `query:"key" doc:"The exact key. With decode, it may also be the JSON of a key, or the content of a key that decodes to a string."`
	KeyBase64 string `query:"key_base64" doc:"The exact key as base64, instead of key."`
	Header    string `query:"header" doc:"The name of a header that the record must have, optionally followed by = and its exact value."`
	Text      string `query:"text" doc:"A substring of the key, the value or a header, or of their JSON with decode. Case, JSON escapes and the whitespace between JSON tokens are ignored. Binary data also matches in hexadecimal, as in ca fe."`
	Field     string `query:"field" doc:"A condition on a JSON or decoded value: a path such as items.0.price, optionally followed by =, !=, <, <=, > or >= and a value."`
}

func (p FilterParams) filter() (f browse.Filter, err error) {
	switch {
	case p.Key != "" && p.KeyBase64 != "":
		return f, reason.Invalid("key_base64", "must not be set together with key")
	case p.Key != "":
		f.Key = []byte(p.Key)
	case p.KeyBase64 != "":
		if f.Key, err = base64.StdEncoding.DecodeString(p.KeyBase64); err != nil {
			return f, reason.Invalid("key_base64", "%s", err)
		}
	}
	name, value, hasValue := strings.Cut(p.Header, "=")
	if hasValue && name == "" {
		return f, reason.Invalid("header", "got %.64q; expected NAME or NAME=VALUE", p.Header)
	}
	if hasValue {
		f.HeaderValue = []byte(value)
	}
	f.HeaderKey, f.Text = name, p.Text
	if p.Field != "" {
		f.Field, err = browse.ParseField(p.Field)
	}
	return f, err
}

type tailInput struct {
	SourceParams
	FilterParams

	Partition    Optional[int32] `query:"partition" minimum:"0" doc:"The partition to follow. The default is all partitions, up to 2,000."`
	MaxPerSecond int             `query:"max_per_second" minimum:"0" doc:"If more records arrive, the node sends the newest and counts the others as skipped. 0 means that nothing is skipped."`
	Cursor       string          `query:"cursor" doc:"Starts after the event with this id, or after the forward page with this next_cursor. The Last-Event-ID header takes precedence."`
}

type searchInput struct {
	SourceParams
	PositionParams
	FilterParams

	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The number of matches after which the search stops."`
	Cursor string `query:"cursor" doc:"Continues after the event with this id, which needs the same filter, decoding and isolation. It determines the partitions, the direction, the time range and the position. The Last-Event-ID header takes precedence."`
}

// SearchCursor is the position at which a search continues.
type SearchCursor struct {
	Cursor string `json:"cursor" minLength:"1" doc:"The id of an event of a search with the same filter, decoding and isolation, or its next_cursor."`
}

type continueSearchInput struct {
	SourceParams
	FilterParams

	Limit int `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The number of matches after which the search stops."`
	Body  SearchCursor
}

func (s *Server) registerRecordStreams() {
	handleStream(s, route{
		ID: "TailRecords", Method: http.MethodGet, Path: "/topics/{topic}/tail", Tag: "Records", Summary: "Follow new records", ReturnsRecords: true,
		Description: "Without max_per_second, every event has an id. A client that reconnects with the last id, to any node, misses " +
			"and repeats nothing. While a filter matches nothing, an event without records advances the id every few seconds.",
	}, map[string]any{"open": TailOpen{}, "records": RecordsEvent{}}, s.tailRecords)
	searchEvents := map[string]any{"records": SearchMatches{}, "progress": SearchProgress{}, "done": SearchDone{}}
	handleStream(s, route{
		ID: "SearchRecords", Method: http.MethodGet, Path: "/topics/{topic}/search", Tag: "Records", Summary: "Search records", ReturnsRecords: true,
		Description: "The node scans the records that exist when the search starts. Matches are merged by time, in groups of " +
			"2,000 partitions. Every event has an id, which is a cursor for any node. Closing the connection stops the search.",
	}, searchEvents, s.searchRecords)
	handleStream(s, route{
		ID: "ContinueSearch", Method: http.MethodPost, Path: "/topics/{topic}/search/next", Tag: "Records", ReturnsRecords: true,
		Summary: "Continue a search", Description: "This route takes the cursor in the body, because the cursor of many partitions can " +
			"exceed the limit for URLs. It changes nothing, and is safe to retry.",
	}, searchEvents, s.continueSearch)
}

func (s *Server) tailRecords(ctx context.Context, in *tailInput, events *eventStream) error {
	filter, err := in.filter()
	if err != nil {
		return err
	}
	cursor := cmp.Or(exchangeOf(ctx).r.Header.Get("Last-Event-ID"), in.Cursor)
	tail, err := s.browser.Tail(ctx, browse.TailRequest{Source: in.source(in.Partition), Filter: filter, Cursor: cursor, MaxPerSecond: in.MaxPerSecond})
	if err != nil {
		return err
	}
	send := func(name string, data any) error {
		if in.MaxPerSecond > 0 {
			return events.send(name, data)
		}
		return events.sendWithID(name, tail.Cursor(), data)
	}
	err = send("open", TailOpen{})
	for err == nil {
		var event browse.TailEvent
		if event, err = tail.Next(ctx); err == nil {
			err = send("records", tailEventOf(event))
		}
	}
	return err
}

func tailEventOf(event browse.TailEvent) RecordsEvent {
	out := RecordsEvent{Records: recordsOf(event.Records), Skipped: event.Skipped}
	for _, r := range event.Unread {
		out.Unread = append(out.Unread, OffsetRange{r.Partition, Offset(r.From), Offset(r.To)})
	}
	return out
}

func (s *Server) searchRecords(ctx context.Context, in *searchInput, events *eventStream) error {
	filter, err := in.filter()
	if err != nil {
		return err
	}
	search, err := s.browser.Search(ctx, browse.SearchRequest{
		Source: in.source(in.Partition), Position: in.position(), Filter: filter, Limit: in.Limit,
		Cursor: cmp.Or(exchangeOf(ctx).r.Header.Get("Last-Event-ID"), in.Cursor),
	})
	if err != nil {
		return err
	}
	defer search.Close()
	err = search.Run(ctx, func(records []browse.Record, p browse.Progress) error {
		if len(records) == 0 {
			return events.sendWithID("progress", p.Cursor, searchProgressOf(p))
		}
		return events.sendWithID("records", p.Cursor, SearchMatches{recordsOf(records), searchProgressOf(p)})
	})
	if err != nil {
		return err
	}
	p := search.Progress()
	done := SearchDone{SearchProgress: searchProgressOf(p), Reason: "end"}
	if p.More || p.Matches == in.Limit {
		done.Reason, done.NextCursor = "limit", p.Cursor
	}
	return events.sendWithID("done", p.Cursor, done)
}

func (s *Server) continueSearch(ctx context.Context, in *continueSearchInput, events *eventStream) error {
	search := &searchInput{SourceParams: in.SourceParams, FilterParams: in.FilterParams, Limit: in.Limit, Cursor: in.Body.Cursor}
	return s.searchRecords(ctx, search, events)
}

func searchProgressOf(p browse.Progress) SearchProgress {
	return SearchProgress{
		ScannedRecords: p.Scanned, ScannedBytes: p.Bytes, TotalRecords: p.Total, Matches: p.Matches, Skipped: p.Skipped,
		ExaminedRecords: p.Examined, UnavailablePartitions: p.Unconfirmed, EndedEarlyPartitions: p.EndedEarly,
	}
}
