package httpapi

import (
	"context"
	"net/http"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// UnsettledRecord is a record that a queue has read but not settled.
type UnsettledRecord struct {
	Topic         string `json:"topic" example:"emails" doc:"The record's topic."`
	Partition     int32  `json:"partition" doc:"The record's partition."`
	Offset        Offset `json:"offset" doc:"The record's offset."`
	State         string `json:"state" enum:"ready,locked,delayed,blocked,dead" doc:"The state, as in the counts of the queue."`
	DeliveryCount int32  `json:"delivery_count" doc:"How often the record has been delivered."`
	Holder        string `json:"holder,omitzero" example:"mailer-1" doc:"The member id or the name of the worker that holds a locked record."`
	DueMs         int64  `json:"due_ms,omitzero" doc:"When a delayed record is due, or when a lock expires."`
}

// UnsettledList is one page of unsettled records.
type UnsettledList struct {
	Records    []UnsettledRecord `json:"records" doc:"The records, sorted by topic, partition and offset."`
	NextCursor string            `json:"next_cursor,omitzero" doc:"The cursor of the next page. It is absent on the last page."`
}

type listUnsettledInput struct {
	QueuePath
	Paging

	Topic     string          `query:"topic" doc:"Selects the records of this topic."`
	Partition Optional[int32] `query:"partition" minimum:"0" doc:"Selects the records of this partition. It requires a topic."`
	State     string          `query:"state" enum:"ready,locked,delayed,blocked,dead" doc:"Selects the records in this state."`
}

func (s *Server) registerUnsettled() {
	handle(s, route{
		ID: "ListUnsettled", Method: http.MethodGet, Path: "/queues/{queue}/unsettled", Tag: "Queues", Summary: "List unsettled records",
		Description: "The list omits the records that the queue has not read yet, although they count as ready.",
	}, s.listUnsettled)
}

func (s *Server) listUnsettled(ctx context.Context, in *listUnsettledInput) (*UnsettledList, error) {
	const prefix = "UNSETTLED_STATE_"
	res, err := s.admin.ListUnsettled(ctx, &streamhousev1.ListUnsettledRequest{
		Name: in.Queue, Topic: in.Topic, Partition: in.Partition.Pointer(), PageSize: int32(in.Limit), PageToken: in.Cursor,
		State: streamhousev1.UnsettledState(streamhousev1.UnsettledState_value[prefix+strings.ToUpper(in.State)]),
	})
	out := &UnsettledList{NextCursor: res.GetNextPageToken()}
	for _, r := range res.GetRecords() {
		out.Records = append(out.Records, UnsettledRecord{
			Topic: r.GetTopic(), Partition: r.GetPartition(), Offset: Offset(r.GetOffset()),
			State:         strings.ToLower(strings.TrimPrefix(r.GetState().String(), prefix)),
			DeliveryCount: r.GetDeliveryCount(), Holder: r.GetHolder(), DueMs: r.GetDueMs(),
		})
	}
	return out, asCursorError(err)
}
